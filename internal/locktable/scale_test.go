package locktable_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// fixture drives a Table directly, for tests that do not use scripts.
type fixture struct {
	t     testing.TB
	table *locktable.Table
	index uint64
	clock time.Duration
	seqs  map[session.Ref]uint64
}

// newFixture returns a fixture at the newest cluster version.
func newFixture(t testing.TB) *fixture {
	t.Helper()
	fx := newV1Fixture(t)
	fx.apply(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	return fx
}

// newV1Fixture returns a fixture at cluster version 1.
func newV1Fixture(t testing.TB) *fixture {
	t.Helper()
	return &fixture{t: t, table: locktable.NewTable(), seqs: make(map[session.Ref]uint64)}
}

func (fx *fixture) apply(cmd locktable.Command) locktable.Applied {
	fx.t.Helper()
	fx.index++
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, fx.clock)
	applied, err := fx.table.Apply(fx.index, 1, data)
	if err != nil {
		fx.t.Fatal(err)
	}
	return applied
}

func (fx *fixture) open() session.Ref {
	fx.t.Helper()
	var id session.ID
	copy(id[:], fmt.Sprintf("%016d", fx.index))
	reply := fx.apply(&locktable.Open{ID: id, TTL: 15 * time.Second}).Reply
	return session.Ref{ID: id, Index: reply.Index}
}

func (fx *fixture) request(ref session.Ref) locktable.Request {
	fx.seqs[ref]++
	return locktable.Request{Session: ref, Seq: fx.seqs[ref], Acked: fx.seqs[ref] - 1}
}

func (fx *fixture) acquire(ref session.Ref, mode locktable.Mode, wait time.Duration, names ...string) locktable.Reply {
	fx.t.Helper()
	req := fx.request(ref)
	return fx.apply(&locktable.Acquire{Request: req, Names: names, Mode: mode, Wait: wait, Owner: req.Seq}).Reply
}

func (fx *fixture) expect(got, want locktable.Code) {
	fx.t.Helper()
	if got != want {
		fx.t.Fatalf("entry %d: got %s, want %s", fx.index, got, want)
	}
}

// checkEntryLimits calls Table.Cut, checks the changes against the limits for one entry, and
// returns the number of changed records.
func (fx *fixture) checkEntryLimits() int {
	fx.t.Helper()
	records, bytes := fx.table.Cut().Records, 0
	for _, record := range records {
		bytes += len(record.Key) + len(record.Value)
	}
	cost := fx.table.Cost()
	if len(records) > locktable.MaxEntryRecords || bytes > locktable.MaxEntryBytes ||
		fx.table.Version() > 1 && cost.Steps > locktable.MaxEntrySteps {
		fx.t.Fatalf("entry %d exceeds the limits: %d records, %d bytes, cost %+v", fx.index, len(records), bytes, cost)
	}
	return len(records)
}

// tickAll applies ticks until no deferred work remains, and returns their number.
func (fx *fixture) tickAll() (n int) {
	fx.t.Helper()
	for ; fx.table.Work().Left; n++ {
		fx.apply(&locktable.Tick{Term: 1})
		fx.checkEntryLimits()
	}
	return n
}

func finishedWaits(effects []locktable.Effect) (finished []locktable.Effect) {
	for _, e := range effects {
		if e.Kind == locktable.WaitEnded {
			finished = append(finished, e)
		}
	}
	return finished
}

// A release grants exactly one waiter, and its cost does not depend on the length of the queue.
func TestReleaseGrantsOneOfManyWaiters(t *testing.T) {
	tier.Full(t)
	const waiters = 100_000
	fx := newFixture(t)
	holder := fx.open()
	fx.expect(fx.acquire(holder, locktable.Exclusive, 0, "x").Code, locktable.Granted)
	var ref session.Ref
	var queue []session.Ref
	for i := range waiters {
		if i%locktable.MaxRecordsPerName == 0 {
			ref = fx.open()
		}
		fx.expect(fx.acquire(ref, locktable.Exclusive, locktable.Forever, "x").Code, locktable.Queued)
		queue = append(queue, ref)
	}
	fx.table.Cut()
	fx.expect(fx.acquire(ref, locktable.Exclusive, 0, "x").Code, locktable.Held)
	fx.checkEntryLimits()
	for i := range 1000 {
		applied := fx.apply(&locktable.Release{Request: fx.request(holder), Name: "x", Token: uint64(i + 1)})
		fx.expect(applied.Reply.Code, locktable.OK)
		finished := finishedWaits(applied.Effects)
		if len(finished) != 1 || finished[0].Session != queue[i] || len(applied.Effects) != 3 {
			t.Fatalf("release %d: got effects %+v, want 3 with one grant to the next waiter", i, applied.Effects)
		}
		// The changed records are the old hold, the new hold, the waiter, the lock and the
		// releasing session. The old hold is included only if it existed at the previous cut.
		if n := fx.checkEntryLimits(); n > 5 {
			t.Fatalf("release %d changed %d records, want at most 5", i, n)
		}
		holder = finished[0].Session
	}
}

// The expiry of a session stays within the entry limits regardless of the number of its holds.
func TestHugeSessionExpiresIncrementally(t *testing.T) {
	tier.System(t)
	const holds = 200_000
	fx := newFixture(t)
	bigSession, otherSession := fx.open(), fx.open()
	for i := range holds {
		fx.expect(fx.acquire(bigSession, locktable.Exclusive, 0, fmt.Sprint("big/", i)).Code, locktable.Granted)
		if fx.table.Full() {
			fx.table.Cut()
		}
	}
	fx.table.Cut()
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{bigSession}})
	fx.checkEntryLimits()
	ticks := 0
	for ; fx.table.Work().Left; ticks++ {
		fx.apply(&locktable.Tick{Term: 1})
		fx.checkEntryLimits()
		// Between ticks, other sessions can acquire the locks of the expired session.
		name := fmt.Sprint("big/", holds-1-ticks)
		reply := fx.acquire(otherSession, locktable.Exclusive, 0, name)
		fx.expect(reply.Code, locktable.Granted)
		if reply.Previous.How != locktable.Expired {
			t.Fatalf("%s: previous hold ended as %s, want expired", name, reply.Previous.How)
		}
		if n := fx.checkEntryLimits(); n > 8 {
			t.Fatalf("an acquire between ticks changed %d records, want at most 8", n)
		}
	}
	locks, live, expired := fx.table.Len()
	if locks != ticks || live != 1 || expired != 0 {
		t.Fatalf("after %d ticks: got %d locks, %d live and %d ended sessions; want one lock per tick, 1 and 0",
			ticks, locks, live, expired)
	}
	if ticks < holds/locktable.MaxEntryRecords {
		t.Fatalf("the expiry took only %d ticks, too few to respect the entry limits", ticks)
	}
}

// When one release admits many readers, they are granted in queue order over several entries.
func TestManyReadersAreGrantedIncrementallyInOrder(t *testing.T) {
	const readers = 5000
	fx := newFixture(t)
	writer, lateReader := fx.open(), fx.open()
	fx.expect(fx.acquire(writer, locktable.Exclusive, 0, "x").Code, locktable.Granted)
	var order []session.Ref
	var ref session.Ref
	for i := range readers {
		if i%locktable.MaxRecordsPerName == 0 {
			ref = fx.open()
		}
		fx.expect(fx.acquire(ref, locktable.Shared, locktable.Forever, "x").Code, locktable.Queued)
		order = append(order, ref)
	}
	store := newMemStore()
	all := fx.table.All()
	fx.table.Cut()
	for _, record := range all.Records {
		store.records[string(record.Key)] = record.Value
	}
	store.lastChanges = all
	var granted []session.Ref
	collect := func(effects []locktable.Effect) {
		for _, e := range finishedWaits(effects) {
			granted = append(granted, e.Session)
		}
		store.storeChanges(t, fx.table)
	}
	collect(fx.apply(&locktable.Release{Request: fx.request(writer), Name: "x", Token: 1}).Effects)
	// A new request must not overtake the waiters whose grants are deferred.
	req := fx.request(lateReader)
	applied := fx.apply(&locktable.Acquire{Request: req, Names: []string{"x"}, Mode: locktable.Shared})
	fx.expect(applied.Reply.Code, locktable.Held)
	collect(applied.Effects)
	for fx.table.Work().Left {
		fx.table = store.load(t) // Deferred work must survive a restart.
		collect(fx.apply(&locktable.Tick{Term: 1}).Effects)
	}
	if !slices.Equal(granted, order) {
		t.Fatalf("got %d grants, want %d in queue order", len(granted), len(order))
	}
}

// Leases with the same deadline are removed over several entries.
func TestManyLeasesExpireTogether(t *testing.T) {
	const leases = 20_000
	fx := newFixture(t)
	s := fx.open()
	for i := range leases {
		req := fx.request(s)
		a := &locktable.Acquire{
			Request:  req,
			Names:    []string{fmt.Sprint("l/", i)},
			Mode:     locktable.Exclusive,
			Owner:    1,
			LeaseID:  session.ID{1},
			LeaseTTL: time.Minute,
		}
		fx.expect(fx.apply(a).Reply.Code, locktable.Granted)
	}
	fx.table.Cut()
	fx.clock = time.Minute
	// A lease is invalid after its deadline, even if the deadline has not fired yet.
	lastName := fmt.Sprint("l/", leases-1)
	renew := &locktable.RenewLease{Name: lastName, ID: session.ID{1}, Token: leases, TTL: time.Hour}
	fx.expect(fx.apply(renew).Reply.Code, locktable.Gone)
	fx.checkEntryLimits()
	if c := fx.table.CheckToken("l/9999", 10_000); c.Validity != locktable.Free {
		t.Fatalf("token of an expired lease is %s, want free", c.Validity)
	}
	fx.expect(fx.acquire(s, locktable.Exclusive, 0, "l/9999").Code, locktable.Granted)
	fx.checkEntryLimits()
	if n := fx.tickAll(); n < leases/locktable.MaxEntryRecords {
		t.Fatalf("the expiry took only %d ticks, too few to respect the entry limits", n)
	}
	if locks, _, _ := fx.table.Len(); locks != 1 {
		t.Fatalf("got %d locks, want 1", locks)
	}
}

func TestMultiLockRequestsNeverDeadlock(t *testing.T) {
	const names, clients = 10_000, 500
	fx := newFixture(t)
	rng := rand.New(rand.NewPCG(1, 2))
	type heldLock struct {
		ref  session.Ref
		name string
	}
	held := make(map[uint64]heldLock)
	firstName := make(map[session.Ref]string)
	for range clients {
		s := fx.open()
		var requested []string
		for _, n := range rng.Perm(names)[:locktable.MaxNames] {
			requested = append(requested, fmt.Sprint("n/", n))
		}
		firstName[s] = requested[0]
		reply := fx.acquire(s, locktable.Exclusive, locktable.Forever, requested...)
		if reply.Code == locktable.Granted {
			held[reply.Token] = heldLock{s, requested[0]}
		} else {
			fx.expect(reply.Code, locktable.Queued)
		}
	}
	fx.table.Cut()
	numReleased := 0
	for len(held) > 0 {
		tokens := make([]uint64, 0, len(held))
		for token := range held {
			tokens = append(tokens, token)
		}
		slices.Sort(tokens)
		token := tokens[rng.IntN(len(tokens))]
		h := held[token]
		delete(held, token)
		applied := fx.apply(&locktable.Release{Request: fx.request(h.ref), Name: h.name, Token: token})
		fx.expect(applied.Reply.Code, locktable.OK)
		numReleased++
		for _, e := range finishedWaits(applied.Effects) {
			held[e.Reply.Token] = heldLock{e.Session, firstName[e.Session]}
		}
		if fx.checkEntryLimits(); fx.table.Work().Left {
			t.Fatalf("entry %d deferred work, want none", fx.index)
		}
	}
	if locks, _, _ := fx.table.Len(); numReleased != clients || locks != 0 {
		t.Fatalf("%d of %d clients were granted and %d locks remain, want all granted and no locks",
			numReleased, clients, locks)
	}
}

// A session expires with far more records than one entry can remove. A request that arrives during
// the cleanup keeps its queue position and is granted as soon as it reaches the front.
func TestAcquireDuringSessionCleanup(t *testing.T) {
	fx := newFixture(t)
	expired, nextSession, lastSession := fx.open(), fx.open(), fx.open()
	lockNames := numberedNames("x/", 0, locktable.MaxNames)
	for i := range 20 {
		batch := numberedNames("dead/", i*locktable.MaxNames, locktable.MaxNames)
		fx.expect(fx.acquire(expired, locktable.Exclusive, 0, batch...).Code, locktable.Granted)
	}
	fx.expect(fx.acquire(expired, locktable.Exclusive, 0, lockNames...).Code, locktable.Granted)
	for range locktable.MaxRecordsPerName - 1 {
		fx.expect(fx.acquire(expired, locktable.Exclusive, locktable.Forever, lockNames...).Code, locktable.Queued)
	}
	fx.expect(fx.acquire(nextSession, locktable.Shared, locktable.Forever, lockNames...).Code, locktable.Queued)
	fx.table.Cut()
	var finished []locktable.Effect
	apply := func(cmd locktable.Command) {
		finished = append(finished, finishedWaits(fx.apply(cmd).Effects)...)
		fx.checkEntryLimits()
	}
	apply(&locktable.Expire{Term: 1, Lives: []session.Ref{expired}})
	apply(&locktable.Acquire{
		Request: fx.request(lastSession), Names: lockNames, Mode: locktable.Exclusive, Wait: locktable.Forever,
	})
	for fx.table.Work().Left {
		apply(&locktable.Tick{Term: 1})
	}
	if len(finished) != 1 || finished[0].Session != nextSession || finished[0].Reply.Code != locktable.Granted {
		t.Fatalf("got %d finished waits, want one grant to the first live waiter: %+v", len(finished), finished)
	}
	release := &locktable.Release{Request: fx.request(nextSession), Name: lockNames[0], Token: finished[0].Reply.Token}
	fx.expect(fx.apply(release).Reply.Code, locktable.OK)
	if held, waits := fx.table.Totals(); held != 1 || waits != 0 {
		t.Fatalf("got %d holds and %d waits, want 1 and 0", held, waits)
	}
}

// Many sessions that wait for one lock expire within a few entries. Cluster version 1 must skip
// their waiters while the lock remains in use.
func TestManyExpiredWaitersAreSkipped(t *testing.T) {
	fx := newV1Fixture(t)
	holder, nextSession := fx.open(), fx.open()
	fx.expect(fx.acquire(holder, locktable.Exclusive, 0, "x").Code, locktable.Granted)
	var expired []session.Ref
	for range 4 * locktable.MaxExpireSessions {
		s := fx.open()
		fx.expect(fx.acquire(s, locktable.Exclusive, locktable.Forever, "x").Code, locktable.Queued)
		expired = append(expired, s)
	}
	fx.expect(fx.acquire(nextSession, locktable.Exclusive, locktable.Forever, "x").Code, locktable.Queued)
	fx.table.Cut()
	for batch := range slices.Chunk(expired, locktable.MaxExpireSessions) {
		fx.apply(&locktable.Expire{Term: 1, Lives: batch})
		fx.checkEntryLimits()
	}
	if v, _ := fx.table.Lock("x", 10); v.Queue != 1 || len(v.Waiters) != 1 || v.Waiters[0].Session != nextSession {
		t.Fatalf("got %d waiters (%+v), want only the live one", v.Queue, v.Waiters)
	}
	finished := finishedWaits(fx.apply(&locktable.Release{Request: fx.request(holder), Name: "x", Token: 1}).Effects)
	if len(finished) != 1 || finished[0].Session != nextSession {
		t.Fatalf("release finished waits %+v, want only the live waiter", finished)
	}
	fx.checkEntryLimits()
	fx.tickAll()
	if _, live, expired := fx.table.Len(); live != 2 || expired != 0 {
		t.Fatalf("got %d live and %d ended sessions, want 2 and 0", live, expired)
	}
}

// A lock has more obsolete records than one entry can remove. Cluster version 1 must still allow it
// to be acquired as a different kind of lock.
func TestObsoleteLockCanChangeKind(t *testing.T) {
	fx := newV1Fixture(t)
	nextSession := fx.open()
	var expired []session.Ref
	for range 20 {
		s := fx.open()
		expired = append(expired, s)
		for range locktable.MaxRecordsPerName {
			req := fx.request(s)
			a := &locktable.Acquire{
				Request: req,
				Names:   []string{"x"},
				Mode:    locktable.Slot,
				Limit:   5000,
				Owner:   req.Seq,
			}
			fx.expect(fx.apply(a).Reply.Code, locktable.Granted)
		}
	}
	req := fx.request(expired[0])
	extraAcquire := &locktable.Acquire{
		Request: req, Names: []string{"x"}, Mode: locktable.Slot, Limit: 5000, Owner: req.Seq,
	}
	fx.expect(fx.apply(extraAcquire).Reply.Code, locktable.TooManyRecords)
	fx.expect(fx.acquire(nextSession, locktable.Exclusive, 0, "x").Code, locktable.WrongKind)
	fx.table.Cut()
	fx.apply(&locktable.Expire{Term: 1, Lives: expired})
	fx.checkEntryLimits()
	if _, ok := fx.table.Lock("x", 1); ok {
		t.Fatal("lock still exists after all its holders expired, want it to be reported as free")
	}
	fx.expect(fx.acquire(nextSession, locktable.Exclusive, 0, "x").Code, locktable.Granted)
	fx.checkEntryLimits()
	fx.expect(fx.acquire(nextSession, locktable.Shared, 0, "x").Code, locktable.Held)
	fx.tickAll()
	v, ok := fx.table.Lock("x", 5)
	if !ok || v.Held != 1 || v.Limit != 0 || v.Holders[0].Session != nextSession {
		t.Fatalf("got lock %+v, want a read-write lock with only the new holder", v)
	}
	store := newMemStore()
	all := fx.table.All()
	for _, record := range all.Records {
		store.records[string(record.Key)] = record.Value
	}
	store.lastChanges = all
	store.check(t, fx.table)
}

// Grants with large values are spread over several entries to respect the byte limit, even if they
// change few records.
func TestGrantsWithLargeValuesRespectByteLimit(t *testing.T) {
	fx := newFixture(t)
	writer, reader := fx.open(), fx.open()
	fx.expect(fx.acquire(writer, locktable.Exclusive, 0, "x").Code, locktable.Granted)
	const readers = 40
	for range readers {
		req := fx.request(reader)
		a := &locktable.Acquire{
			Request: req, Names: []string{"x"}, Mode: locktable.Shared, Wait: locktable.Forever, Owner: req.Seq,
			Value: make([]byte, locktable.MaxValueLen),
		}
		fx.expect(fx.apply(a).Reply.Code, locktable.Queued)
	}
	fx.table.Cut()
	fx.apply(&locktable.Release{Request: fx.request(writer), Name: "x", Token: 1})
	entries := 0
	for ; ; entries++ {
		bytes := 0
		for _, record := range fx.table.Cut().Records {
			bytes += len(record.Key) + len(record.Value)
		}
		if bytes > locktable.MaxEntryBytes {
			t.Fatalf("an entry wrote %d bytes, more than the maximum", bytes)
		}
		if !fx.table.Work().Left {
			break
		}
		fx.apply(&locktable.Tick{Term: 1})
	}
	if v, _ := fx.table.Lock("x", 1); v.Held != readers || entries < 2 {
		t.Fatalf("%d readers were granted in %d ticks, want all readers and at least 2 ticks", v.Held, entries)
	}
}

// A change set fits into one transaction of the checkpoint store if Cut is called as soon as the
// set is full.
func TestFullChangeSetFitsInOneTransaction(t *testing.T) {
	const maxTransactionBytes = 1_260_000
	fx := newFixture(t)
	rng := rand.New(rand.NewPCG(3, 3))
	var sessions []session.Ref
	for range 50 {
		sessions = append(sessions, fx.open())
	}
	seqs := make(map[session.Ref]uint64)
	cuts := 0
	for cuts < 40 {
		ref := sessions[rng.IntN(len(sessions))]
		seqs[ref] = seqs[ref]%session.MaxWindow + 1
		// Acknowledge nothing, so that results accumulate and are later replayed.
		req := locktable.Request{Session: ref, Seq: seqs[ref]}
		value := make([]byte, rng.IntN(2)*rng.IntN(locktable.MaxValueLen))
		name := fmt.Sprint("n/", rng.IntN(400))
		if rng.IntN(3) > 0 {
			fx.apply(&locktable.Acquire{
				Request: req,
				Names:   []string{name},
				Mode:    locktable.Exclusive,
				Value:   value,
				Owner:   req.Seq,
			})
		} else if v, ok := fx.table.Lock(name, 1); ok {
			req.Session = v.Holders[0].Session
			fx.apply(&locktable.SetValue{Request: req, Name: name, Token: v.Newest, Value: value})
		}
		if !fx.table.Full() {
			continue
		}
		cuts++
		bytes := 0
		for _, record := range fx.table.Cut().Records {
			bytes += len(record.Key) + len(record.Value)
		}
		if bytes > maxTransactionBytes {
			t.Fatalf("a full change set has %d bytes, more than fit into a transaction", bytes)
		}
		sessions[rng.IntN(len(sessions))] = fx.open()
	}
}
