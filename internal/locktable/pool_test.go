package locktable_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// poolName is also one of the names that commandGen uses.
const poolName = "n0"

// A poolEnv plays the members of one pool. It fails the test if a shard starts while its item has
// another owner, or if an entry exceeds its bounds.
type poolEnv struct {
	t       testing.TB
	table   *locktable.Table
	index   uint64
	clock   time.Duration
	seqs    map[session.Ref]uint64
	members []*poolMember
	owners  map[string]*ownedShard // by item
	starts  int
	// onEntry, if not nil, is called for every entry.
	onEntry func(data []byte, applied locktable.Applied)
}

type poolMember struct {
	session  session.Ref
	token    uint64
	hasLeft  bool
	isDead   bool // the member does nothing
	account  *locktable.Account
	isStuck  bool            // the member does not release its moving shards
	requests map[uint64]bool // by sequence number
	seen     []uint64
	shards   []*ownedShard
}

type ownedShard struct {
	member   *poolMember
	item     string
	token    uint64
	count    uint32
	isMoving bool
}

func newPoolEnv(t testing.TB) *poolEnv {
	env := &poolEnv{
		t: t, table: locktable.NewTable(), seqs: map[session.Ref]uint64{}, owners: map[string]*ownedShard{},
	}
	env.apply(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	return env
}

func (env *poolEnv) apply(cmd locktable.Command) locktable.Reply {
	return env.applyData(locktable.Encode(cmd)).Reply
}

func (env *poolEnv) applyData(data []byte) locktable.Applied {
	env.index++
	locktable.SetStamp(data, env.clock)
	applied, err := env.table.Apply(env.index, 1, data)
	if err != nil {
		env.t.Fatal(err)
	}
	if c := env.table.Cost(); c.Records > locktable.MaxEntryRecords || c.Bytes > locktable.MaxEntryBytes ||
		c.Steps > locktable.MaxEntrySteps {
		env.t.Fatalf("entry %d has the cost %+v", env.index, c)
	}
	if env.onEntry != nil {
		env.onEntry(data, applied)
	}
	for _, e := range applied.Effects {
		env.handleEffect(e)
	}
	for _, e := range applied.Events {
		item, isItem := strings.CutPrefix(e.Name, poolName+"/")
		if s := env.owners[item]; isItem && s != nil && e.Kind == locktable.HoldStarted && e.Token > s.token {
			env.t.Fatalf("entry %d grants %s while the shard %d runs", env.index, e.Name, s.token)
		}
	}
	return applied
}

func (env *poolEnv) handleEffect(e locktable.Effect) {
	for _, m := range env.members {
		switch {
		case m.session != e.Session:
		case e.Kind == locktable.Ended:
			m.hasLeft = true
			for len(m.shards) > 0 {
				env.stopShard(m.shards[0])
			}
		case e.Kind == locktable.Revoked:
			m.hasLeft = m.hasLeft || e.Token == m.token
			if s := m.shard(e.Token); s != nil {
				env.stopShard(s)
			}
		case e.Kind == locktable.WaitEnded && m.requests[e.Seq]:
			delete(m.requests, e.Seq)
			m.seen = append(m.seen, e.Seq)
			env.follow(m, e.Reply)
		}
	}
}

func (m *poolMember) shard(token uint64) *ownedShard {
	if i := slices.IndexFunc(m.shards, func(s *ownedShard) bool { return s.token == token }); i >= 0 {
		return m.shards[i]
	}
	return nil
}

// follow handles the outcome of a member's request.
func (env *poolEnv) follow(m *poolMember, r locktable.Reply) {
	switch r.Code {
	case locktable.Granted:
		if other := env.owners[r.Item]; other != nil || r.Item == "" {
			env.t.Fatalf("entry %d grants the item %q, whose owner is %+v", env.index, r.Item, other)
		}
		for _, other := range env.members {
			if len(other.shards) > 0 && other.shards[0].count != r.PoolCount {
				env.t.Fatalf("entry %d grants a shard of %d while %+v runs", env.index, r.PoolCount, other.shards[0])
			}
		}
		s := &ownedShard{member: m, item: r.Item, token: r.Token, count: r.PoolCount}
		m.shards, env.owners[r.Item] = append(m.shards, s), s
		env.starts++
	case locktable.Move:
		if r.Token == 0 {
			return
		}
		s := m.shard(r.Token)
		if s == nil || s.isMoving {
			env.t.Fatalf("entry %d moves the token %d, which is %+v", env.index, r.Token, s)
		}
		s.isMoving = true
	case locktable.NoPool, locktable.NotHeld:
		m.hasLeft = true
	default:
		env.t.Fatalf("entry %d ends a member's request as %v", env.index, r.Code)
	}
}

func (env *poolEnv) stopShard(s *ownedShard) {
	delete(env.owners, s.item)
	s.member.shards = slices.DeleteFunc(s.member.shards, func(other *ownedShard) bool { return other == s })
}

func (env *poolEnv) request(ref session.Ref) locktable.Request {
	env.seqs[ref]++
	return locktable.Request{Session: ref, Seq: env.seqs[ref], Acked: env.seqs[ref] - 1}
}

func (env *poolEnv) open() session.Ref {
	id := idFromName(fmt.Sprint("member", env.index))
	return session.Ref{ID: id, Index: env.apply(&locktable.Open{ID: id, TTL: time.Minute}).Index}
}

func (env *poolEnv) acquire(ref session.Ref, o locktable.Options) *locktable.Acquire {
	a := &locktable.Acquire{
		Options: &o, Request: env.request(ref), Names: []string{poolName}, Mode: locktable.Exclusive,
		Wait: locktable.Forever, Owner: env.index,
	}
	if o.Join {
		a.Mode = locktable.Shared
	}
	return a
}

func (env *poolEnv) setCount(count uint32) {
	env.apply(&locktable.SetPool{Name: poolName, Config: locktable.PoolConfig{Count: count}})
}

// join returns a new member, or nil if the table rejects it.
func (env *poolEnv) join() *poolMember {
	ref := env.open()
	r := env.apply(env.acquire(ref, locktable.Options{Join: true}))
	if r.Code != locktable.Granted {
		return nil
	}
	m := &poolMember{session: ref, token: r.Token, requests: map[uint64]bool{}}
	env.members = append(env.members, m)
	return m
}

func (env *poolEnv) release(s *ownedShard, outcome locktypes.Outcome) {
	env.stopShard(s)
	env.apply(&locktable.Release{
		Options: &locktable.Options{Result: locktable.Result{Outcome: outcome}},
		Request: env.request(s.member.session), Name: poolName + "/" + s.item, Token: s.token,
	})
}

// step performs the next action of a member, and reports whether it had one.
func (env *poolEnv) step(m *poolMember) bool {
	i := slices.IndexFunc(m.shards, func(s *ownedShard) bool { return s.isMoving || m.hasLeft })
	switch {
	case m.isDead:
		return false
	case m.hasLeft && m.token != 0:
		env.apply(&locktable.Release{Request: env.request(m.session), Name: poolName, Token: m.token})
		m.token = 0
	case i >= 0 && !m.isStuck:
		env.release(m.shards[i], locktypes.Interrupted)
	case !m.hasLeft && len(m.requests) < 8:
		a := env.acquire(m.session, locktable.Options{Member: m.token})
		a.Seen, m.seen = m.seen, nil
		a.For, m.requests[a.Seq] = m.account, true
		r := env.apply(a)
		if r.Code != locktable.Queued {
			delete(m.requests, a.Seq)
		}
		if r.Code == locktable.HoldQuota || r.Code == locktable.WaitQuota {
			return false
		} else if r.Code != locktable.Queued {
			env.follow(m, r)
		}
	default:
		return false
	}
	return true
}

// run lets the members act and the leader tick for the given cluster time.
func (env *poolEnv) run(d time.Duration) {
	for end := env.clock + d; ; {
		hasActed := false
		for _, m := range env.members {
			hasActed = env.step(m) || hasActed
		}
		work := env.table.Work()
		switch {
		case hasActed:
		case work.Left || (work.Pending && work.Next <= end):
			env.clock = max(env.clock, min(work.Next, end))
			env.apply(&locktable.Tick{Term: 1})
		default:
			env.clock = end
			return
		}
	}
}

// checkBalance checks that every item runs, that the members' shares are even, and that the table
// needs no more entries. It returns the number of starts since the previous call.
func (env *poolEnv) checkBalance() (starts int) {
	env.t.Helper()
	var counts []int
	for _, m := range env.members {
		if !m.hasLeft {
			counts = append(counts, len(m.shards))
		}
	}
	status, _ := env.table.Pool(poolName)
	for item := range env.table.Items(poolName, 0) {
		if s := env.owners[item.Name]; s == nil || s.token != item.Token || item.State != locktypes.ItemHeld {
			env.t.Fatalf("the item %+v of %+v has the owner %+v", item, status, s)
		}
	}
	if len(env.owners) != int(status.Size) || slices.Max(counts)-slices.Min(counts) > 1 {
		env.t.Fatalf("the members of %+v have %v shards", status, counts)
	}
	if _, waits := env.table.Totals(); waits != 0 {
		env.t.Fatalf("the requests of members count as %d waiters", waits)
	}
	if env.table.PoolTimers() > 0 {
		env.t.Fatalf("a balanced pool has the work %+v", env.table.Work())
	}
	starts, env.starts = env.starts, 0
	return starts
}

func startPool(t testing.TB, shards uint32, members int) *poolEnv {
	env := newPoolEnv(t)
	env.setCount(shards)
	for range members {
		env.join()
	}
	env.run(time.Minute)
	if starts := env.checkBalance(); starts != int(shards) {
		t.Fatalf("the first assignment has %d starts", starts)
	}
	return env
}

func TestJoinMovesOneShare(t *testing.T) {
	env := startPool(t, 1000, 10)
	m := env.join()
	env.run(locktypes.DefaultSettle - 1)
	if len(m.shards) != 0 {
		t.Fatalf("%d shards moved within the settle time", len(m.shards))
	}
	env.onEntry = func([]byte, locktable.Applied) {
		if status, _ := env.table.Pool(poolName); status.Free > 1 {
			t.Fatalf("%d shards are unowned during the moves", status.Free)
		}
	}
	env.run(1 + locktypes.DefaultSettle/10)
	if moves := env.checkBalance(); moves != 90 {
		t.Errorf("got %d moves, want 90", moves)
	}
}

func TestSurgeRolloutMovesEachShardOnce(t *testing.T) {
	for _, surge := range []int{1, 5} {
		env := startPool(t, 1000, 20)
		for old := range slices.Chunk(slices.Clone(env.members), surge) {
			for range old {
				env.join()
			}
			env.run(5 * time.Second)
			for _, m := range old {
				m.hasLeft = true
			}
			env.run(time.Second)
		}
		env.run(time.Minute)
		if moves := env.checkBalance(); moves != 1000 {
			t.Errorf("a surge of %d: got %d moves, want 1000", surge, moves)
		}
	}
}

func TestStuckMemberKeepsOverdueShards(t *testing.T) {
	env := startPool(t, 12, 2)
	stuck := env.members[0]
	stuck.isStuck = true
	joiner := env.join()
	env.run(time.Hour)
	status, _ := env.table.Pool(poolName)
	if len(stuck.shards) != 6 || len(joiner.shards) != 2 || status.Overdue != 2 {
		t.Fatalf("the stuck member has %d shards and the new one %d, in %+v",
			len(stuck.shards), len(joiner.shards), status)
	}
	stuck.isStuck = false
	env.run(0)
	env.checkBalance()
}

func TestOverdueMovesDoNotBlockOthers(t *testing.T) {
	env := startPool(t, 60, 2)
	env.members[0].isStuck = true
	joiner := env.join()
	env.run(time.Hour)
	if len(joiner.shards) != 10 {
		t.Errorf("the new member has %d shards, want the excess of the working member", len(joiner.shards))
	}
}

// A replica that crashes within its settle time leaves a membership behind until its session expires.
func TestCrashingReplicaGetsNoShards(t *testing.T) {
	env := startPool(t, 24, 3)
	healthy := env.members[0]
	for i := range 60 {
		m := env.join()
		env.run(time.Second)
		m.isDead = true
		if i >= 15 {
			env.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{env.members[3+i-15].session}})
		}
		switch {
		case i == 30:
			env.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{env.members[1].session}})
		case i%2 == 0:
			env.release(healthy.shards[0], locktypes.Succeeded)
		}
		env.run(0)
		if running := len(healthy.shards) + len(env.members[1].shards) + len(env.members[2].shards); running != 24 {
			t.Fatalf("after %d crashes, the healthy members run %d shards", i+1, running)
		}
	}
}

func TestCrashOnFirstShardCostsOneShard(t *testing.T) {
	env := startPool(t, 24, 3)
	m := env.join()
	env.onEntry = func([]byte, locktable.Applied) { m.isDead = len(m.shards) > 0 }
	env.run(time.Minute)
	env.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{env.members[0].session}})
	env.run(0)
	if len(m.shards) != 1 {
		t.Errorf("the dead member has %d shards, want 1", len(m.shards))
	}
}

func TestFailureGivesNewMemberNoPriority(t *testing.T) {
	env := newPoolEnv(t)
	env.setCount(8)
	failing, healthy := env.join(), env.join()
	env.run(locktypes.DefaultSettle / 2)
	env.release(failing.shards[0], locktypes.Failed)
	for range len(healthy.shards) {
		env.release(healthy.shards[0], locktypes.Succeeded)
	}
	env.run(time.Second)
	if len(healthy.shards) < 4 {
		t.Errorf("the healthy member has %d shards, want its share", len(healthy.shards))
	}
}

func TestPausedMemberGetsNoRestartingShard(t *testing.T) {
	env := startPool(t, 4, 2)
	healthy, broken := env.members[0], env.members[1]
	for len(broken.shards) > 0 {
		env.release(broken.shards[0], locktypes.Failed)
	}
	env.run(time.Second)
	env.release(healthy.shards[0], locktypes.Succeeded)
	env.run(time.Second)
	if len(healthy.shards) != 4 {
		t.Errorf("the healthy member has %d shards, want all", len(healthy.shards))
	}
}

func TestOccasionalFailuresDoNotPreventScaling(t *testing.T) {
	env := startPool(t, 64, 1)
	first := env.members[0]
	env.join()
	env.join()
	for i := range 12 {
		env.release(first.shards[i], locktypes.Failed)
		env.run(time.Second)
		env.release(env.owners[fmt.Sprint(i)], locktypes.Failed)
		env.run(time.Second)
	}
	if len(first.shards) > 26 {
		t.Errorf("the first member still has %d shards", len(first.shards))
	}
}

func TestOccasionalFailuresKeepBatchesBalanced(t *testing.T) {
	env := startPool(t, 24, 3)
	for round := range 100 {
		for i, m := range env.members {
			if len(m.shards) < 6 {
				t.Fatalf("in round %d, member %d has %d shards", round, i, len(m.shards))
			}
			for len(m.shards) > 0 {
				outcome := locktypes.Succeeded
				if i == 0 && len(m.shards) == 1+round%8 {
					outcome = locktypes.Failed
				}
				env.release(m.shards[0], outcome)
			}
			env.run(time.Second / 3)
		}
		env.run(time.Second)
	}
}

func TestQuotaStrandsNoShards(t *testing.T) {
	for _, quota := range []locktable.Account{{Name: "a", Holds: 4}, {Name: "a", Waits: 1}} {
		env := newPoolEnv(t)
		env.setCount(16)
		env.join()
		env.join().account = &quota
		env.join().account = &quota
		for _, count := range []uint32{16, 12} {
			env.setCount(count)
			env.run(time.Minute)
			usage := slices.Collect(env.table.Accounts())[0]
			if len(env.owners) != int(count) || (quota.Holds > 0 && usage.Holds > int(quota.Holds)) {
				t.Fatalf("%+v: %d of %d shards run, with the usage %+v", quota, len(env.owners), count, usage)
			}
		}
	}
}

func TestBreakMovesShardAtOnce(t *testing.T) {
	env := startPool(t, 2, 1)
	s := env.owners["0"]
	env.apply(&locktable.Break{Name: poolName + "/0", Token: s.token, Grace: time.Hour})
	if !s.isMoving {
		t.Error("the owner was not asked to stop")
	}
}

func TestLargestPoolHasBoundedEntries(t *testing.T) {
	env := newPoolEnv(t)
	env.setCount(locktypes.MaxPoolItems)
	env.setCount(2000)
	for range locktypes.MaxPoolMembers {
		env.step(env.join())
	}
	if r := env.apply(env.acquire(env.open(), locktable.Options{Join: true})); r.Code != locktable.PoolFull {
		t.Fatalf("one more member: got %v", r.Code)
	}
	env.clock = locktypes.DefaultSettle / 2
	env.apply(&locktable.Tick{Term: 1})
	for env.table.Work().Left {
		env.apply(&locktable.Tick{Term: 1})
	}
	expire := &locktable.Expire{Term: 1}
	for _, m := range env.members[:locktable.MaxExpireSessions] {
		expire.Lives = append(expire.Lives, m.session)
	}
	env.apply(expire)
	for env.table.Work().Left {
		env.apply(&locktable.Tick{Term: 1})
	}
	if status, _ := env.table.Pool(poolName); status.Members != 750 || status.Free != 1250 {
		t.Errorf("got %+v", status)
	}
}

func TestCancelByPoolNameFreesItem(t *testing.T) {
	env := newPoolEnv(t)
	env.setCount(1)
	ref := env.open()
	for _, ttl := range []time.Duration{0, time.Hour} {
		a := env.acquire(ref, locktable.Options{Any: true})
		if a.LeaseTTL = ttl; ttl != 0 {
			a.LeaseID = idFromName("lease")
		}
		first, retry := env.apply(a), env.apply(a)
		if first.Item != "0" || first.PoolCount != 1 || retry != first {
			t.Fatalf("got %+v, and %+v for the retry", first, retry)
		}
		cancel := &locktable.Cancel{Request: env.request(ref), Target: a.Seq, Name: poolName}
		cancel.Acked = 0
		env.apply(cancel)
		if status, _ := env.table.Pool(poolName); status.Free != 1 {
			t.Fatalf("TTL %v: the item is not free after the cancellation", ttl)
		}
	}
}

func TestDirectRequestPrecedesPool(t *testing.T) {
	env := startPool(t, 1, 1)
	ref := env.open()
	direct := env.acquire(ref, locktable.Options{})
	direct.Names = []string{poolName + "/0"}
	env.apply(direct)
	env.release(env.owners["0"], locktypes.Failed)
	env.run(time.Hour)
	r, _ := env.table.Wait(ref, direct.Seq)
	if r.Code != locktable.Granted || r.PreviousResult.Outcome != locktypes.Failed {
		t.Fatalf("the direct request has the outcome %+v", r)
	}
	env.apply(&locktable.Close{Session: ref})
	env.checkBalance()
}

func TestPoolGrantsNothingDuringEmbargo(t *testing.T) {
	env := startPool(t, 2, 1)
	env.apply(&locktable.Incarnate{Incarnation: [16]byte{1}, Wait: time.Hour})
	env.run(time.Minute)
	ref := env.open()
	a := env.acquire(ref, locktable.Options{Any: true})
	env.apply(a)
	if r, _ := env.table.Wait(ref, a.Seq); r.Code != locktable.Queued || env.join() != nil || env.table.Work().Left {
		t.Fatalf("during the embargo: got %v with the work %+v", r.Code, env.table.Work())
	}
	env.apply(&locktable.EndEmbargo{Term: 1})
	if r, _ := env.table.Wait(ref, a.Seq); r.Code != locktable.Granted || r.Item == "" {
		t.Fatalf("after the embargo: got %+v", r)
	}
}
