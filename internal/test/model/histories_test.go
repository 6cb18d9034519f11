package model_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/model"
	"github.com/lockd/lockd/session"
)

// TestHistories applies random commands to both the lock table and the model, and compares the
// reply, the effects and the state after every entry. LOCKD_HISTORIES sets the number of random
// histories (default 2,500).
func TestHistories(t *testing.T) {
	configureRapid(t, "2500")
	// In short mode rapid runs only a fifth of the checks, which may not cover every outcome.
	if err := flag.Set("test.short", "false"); err != nil {
		t.Fatal(err)
	}
	counts := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		h := newHistory(t)
		h.counts = counts
		if randomInt(t, "long queue", 40) == 39 {
			h.queueInOneSession(t)
		}
		if h.model.Version() >= locktable.VersionPeriods && randomInt(t, "full ledger", 10) == 9 {
			h.fillLedger(t)
		}
		if h.usesRuns && h.model.Version() >= locktable.VersionJobs && randomInt(t, "old run", 2) == 1 {
			h.startOldRun(t)
		}
		for range 1 + randomInt(t, "entries", 120) {
			h.step(t)
		}
	})
	entries := 0
	for code := locktable.OK; code < locktable.JobTableFull; code++ {
		entries += counts[code.String()]
		// Short histories cannot reach the per-session and per-lock limits, which have their own
		// tests.
		if counts[code.String()] == 0 && (code < locktable.TooManyHolds || code >= locktable.Ignored) {
			t.Errorf("result code %q never occurred", code)
		}
	}
	for _, effect := range []string{"opened", "ended", "wait ended", "revoked", "changed"} {
		if counts[effect] == 0 {
			t.Errorf("effect %q never occurred", effect)
		}
	}
	for name := range allScenarios {
		if counts[name] == 0 {
			t.Errorf("scenario %q never occurred", name)
		}
	}
	t.Logf("%d entries: %v", entries, counts)
}

// configureRapid sets the number of histories, and a seed unless the caller has chosen one. The
// tests require every outcome to occur, and an arbitrary seed sometimes misses a rare one.
func configureRapid(t *testing.T, histories string) {
	t.Helper()
	err := flag.Set("rapid.checks", cmp.Or(os.Getenv("LOCKD_HISTORIES"), histories))
	if err == nil && flag.Lookup("rapid.seed").Value.String() == "0" {
		err = flag.Set("rapid.seed", "1")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// history generates a random log and applies it to both the lock table and the model. It tracks the
// sessions, tokens and commands that later entries can refer to.
type history struct {
	table *locktable.Table
	model *model.Model

	index, term uint64
	clock       time.Duration
	sessions    []session.Ref
	seqs        map[session.Ref]uint64
	tokens      []uint64 // granted tokens, preceded by 0
	commands    []locktable.Command
	counts      map[string]int // occurrences of each result code, effect and scenario
	// usesKeys enables keys, short leases and delayed releases, which require cluster version 6.
	usesKeys bool
	usesRuns bool                      // most commands come from runCommand
	before   map[string]locktable.View // the locks before the latest entry

	periodLength time.Duration                        // of most schedules and minimum hold times of runs
	outages      time.Duration                        // by which the wall clock has advanced more than the cluster time
	completed    map[string]map[locktable.Period]bool // the periods that must not run again, by name
}

var names = []string{"a", "b", "c"}

func newHistory(t *rapid.T) *history {
	h := &history{
		table: locktable.NewTable(), model: model.New(), term: 1,
		sessions: []session.Ref{{}}, seqs: map[session.Ref]uint64{}, tokens: []uint64{0},
		before: map[string]locktable.View{}, completed: map[string]map[locktable.Period]bool{},
	}
	h.apply(t, &locktable.Incarnate{Incarnation: [16]byte{1}, Seed: 1000})
	const newest = locktable.MaxVersion
	versions := []uint64{
		1, 1, locktable.VersionAccounts, locktable.VersionMinHold, locktable.VersionKeys,
		locktable.VersionOptions, locktable.VersionJobs, locktable.VersionJobs, newest, newest, newest, newest, newest,
	}
	if v := pick(t, "version", versions); v > 1 {
		h.apply(t, &locktable.Upgrade{Term: h.term, Version: v})
	}
	h.usesKeys = randomInt(t, "keys", 2) == 1
	h.usesRuns = h.model.Version() >= locktable.VersionOptions && randomInt(t, "runs", 2) == 1
	h.periodLength = pick(t, "period", periodLengths)
	for range 3 {
		h.apply(t, h.open(t))
	}
	return h
}

// queueInOneSession makes more requests for one lock than MaxRecordsPerName, which is also more
// than the table handles without its indexes.
func (h *history) queueInOneSession(t *rapid.T) {
	ref, name := h.randomSession(t), h.randomName(t)
	for owner := range uint64(2 * locktable.MaxRecordsPerName) {
		a := h.acquire(t, h.requestFor(t, ref))
		a.Names, a.Owner, a.Wait = []string{name}, owner, max(a.Wait, time.Second)
		if name == "c" && a.Mode != locktable.Slot {
			a.Mode, a.Limit = locktable.Slot, 2
		}
		if h.model.Version() < locktable.VersionMinHold {
			a.Parent = 0 // the search for a deadlock gives up in a long queue, unlike that of the model
		}
		h.apply(t, a)
	}
}

// randomInt returns a random number in [0, n). Unlike rapid's generators it is unbiased, but it
// still shrinks toward 0.
func randomInt(t *rapid.T, label string, n int) int {
	return int(rapid.Uint64().Draw(t, label) % uint64(n))
}

func pick[T any](t *rapid.T, label string, values []T) T {
	return values[randomInt(t, label, len(values))]
}

// step applies one random command. It sometimes first advances the clock, reloads the table from
// its records, or starts a new term.
func (h *history) step(t *rapid.T) {
	switch randomInt(t, "time", 16) {
	case 15:
		h.clock += 40 * time.Second
		if randomInt(t, "long", 8) == 7 {
			h.clock += locktable.RevocationRetention - time.Minute
		}
	case 11, 12, 13, 14:
		h.clock += time.Duration(randomInt(t, "ms", 2501)) * time.Millisecond
	}
	if randomInt(t, "restart", 16) == 15 {
		h.restart(t)
	}
	if randomInt(t, "election", 16) == 15 {
		h.term++
	}
	cmd := h.randomCommand(t)
	if randomInt(t, "repeat", 10) == 9 && len(h.commands) > 0 {
		cmd = pick(t, "duplicate", h.commands) // a delayed duplicate
	} else {
		h.maybeSetAccount(t, cmd)
		h.maybeSetOptions(t, cmd)
	}
	h.apply(t, cmd)
}

func (h *history) randomCommand(t *rapid.T) locktable.Command {
	if h.usesRuns && randomInt(t, "run command", 3) > 0 {
		return h.runCommand(t)
	}
	if h.useVersion6(t, "key command", 2) {
		return h.keyCommand(t)
	}
	if randomInt(t, "advanced", h.advancedOneIn()) == 1 {
		return h.advancedCommand(t)
	}
	switch n := randomInt(t, "command", 100); {
	case n < 4:
		return h.open(t)
	case n < 5:
		return &locktable.Close{Session: h.randomSession(t)}
	case n < 9:
		e := &locktable.Expire{Term: h.randomTerm(t), Waiters: randomInt(t, "waiters", 2) == 1}
		for range randomInt(t, "sessions", 3) * randomInt(t, "any", 2) {
			e.Lives = append(e.Lives, h.randomSession(t))
		}
		return e
	case n < 10:
		return &locktable.EndEmbargo{Term: h.randomTerm(t)}
	case n < 11:
		return &locktable.RaiseTokens{Seed: max(h.table.Counter(), 2) - 2 + uint64(randomInt(t, "raise", 5))}
	case n < 15:
		return &locktable.Tick{Term: h.randomTerm(t)}
	case n < 16 && randomInt(t, "upgrade", 4) == 0:
		return &locktable.Upgrade{
			Term:    h.randomTerm(t),
			Version: 1 + uint64(randomInt(t, "version", locktable.MaxVersion)),
		}
	case n < 16:
		embargo := pick(t, "pause", []time.Duration{-1, 0, time.Second})
		return &locktable.Incarnate{
			Incarnation: [16]byte{0: byte(randomInt(t, "incarnation", 9))}, Seed: 5000, Wait: embargo,
			Exact: randomInt(t, "exact", 2) == 1, ResetEmbargo: randomInt(t, "reset", 2) == 1,
		}
	case n < 35:
		return &locktable.Release{Request: h.request(t), Name: h.randomName(t), Token: h.randomToken(t)}
	case n < 46:
		c := &locktable.Cancel{Request: h.request(t), Name: h.randomName(t)}
		c.Target = c.Seq + 1 - min(c.Seq+1, uint64(randomInt(t, "back", 6)))
		return c
	case n < 50:
		return &locktable.SetValue{
			Request: h.request(t),
			Name:    h.randomName(t),
			Token:   h.randomToken(t),
			LeaseID: h.randomLeaseID(t),
			Value:   []byte{7},
		}
	case n < 53:
		return &locktable.RenewLease{
			Name:  h.randomName(t),
			ID:    h.randomLeaseID(t),
			Token: h.randomToken(t),
			TTL:   h.randomLeaseTTL(t),
		}
	case n < 56:
		return &locktable.ReleaseLease{Name: h.randomName(t), ID: h.randomLeaseID(t), Token: h.randomToken(t)}
	case n < 60:
		return &locktable.TakeLease{
			Name:  h.randomName(t),
			ID:    h.randomLeaseID(t),
			Token: h.randomToken(t),
			NewID: h.randomLeaseID(t),
			TTL:   h.randomLeaseTTL(t),
		}
	default:
		return h.acquire(t, h.request(t))
	}
}

var accounts = []string{"billing", "mail"}

// maybeSetAccount sometimes assigns cmd to an account, with quotas that are low enough to be
// reached.
func (h *history) maybeSetAccount(t *rapid.T, cmd locktable.Command) {
	if h.model.Version() < locktable.VersionAccounts && randomInt(t, "account before upgrade", 60) > 0 ||
		randomInt(t, "account", 3) == 0 {
		return
	}
	limit := func(label string, n int) uint32 { return uint32(max(randomInt(t, label, 3*n)-n, 0)) }
	locktable.SetAccount(cmd, &locktable.Account{
		Name:     pick(t, "account name", accounts),
		Sessions: limit("sessions", 4),
		Holds:    limit("holds", 9),
		Waits:    limit("waits", 4),
	})
}

func (h *history) open(t *rapid.T) locktable.Command {
	return &locktable.Open{
		ID:    session.ID{15: byte((1 + randomInt(t, "id", 31)) % 4)}, // includes the zero ID
		TTL:   pick(t, "ttl", []time.Duration{time.Second, 15 * time.Second, session.MaxTTL}),
		Grace: pick(t, "grace", []time.Duration{0, 0, time.Second}),
	}
}

func (h *history) acquire(t *rapid.T, req locktable.Request) *locktable.Acquire {
	a := &locktable.Acquire{
		Request: req, Owner: rapid.Uint64Range(1, 3).Draw(t, "owner"),
		Mode: pick(t, "mode", []locktable.Mode{locktable.Exclusive, locktable.Exclusive, locktable.Shared}),
		Wait: pick(t, "wait", []time.Duration{0, time.Second, 3 * time.Second, locktable.Forever, locktable.Forever}),
	}
	if randomInt(t, "several", 4) == 0 {
		a.Names = pick(t, "names",
			[][]string{{"a", "b"}, {"b", "a"}, {"b", "c"}, {"a", "b", "c"}, {"a", "c"}, {"a", "a"}, {}})
	} else {
		a.Names = []string{h.randomName(t)}
	}
	// Lock "c" is usually a semaphore, and the others usually are not.
	if (a.Names != nil && slices.Contains(a.Names, "c")) != (randomInt(t, "kind", 10) == 9) {
		a.Mode, a.Limit = locktable.Slot, uint32((1 + randomInt(t, "limit", 2)))
	}
	switch randomInt(t, "option", 9) {
	case 0, 5:
		a.Reentrant, a.Delay = true, time.Duration(randomInt(t, "re-entry delay", 3))*time.Second
		if last := len(h.commands); last > 0 && randomInt(t, "repeat last", 2) == 0 {
			// Repeat the previous request, possibly from the same session.
			if prev, ok := h.commands[last-1].(*locktable.Acquire); ok {
				a.Names, a.Mode, a.Limit, a.Owner = prev.Names, prev.Mode, prev.Limit, prev.Owner
			}
		}
	case 1, 2:
		a.Delay = time.Duration((1 + randomInt(t, "delay", 20))) * 100 * time.Millisecond
	case 3, 8:
		a.LeaseTTL = h.randomLeaseTTL(t)
		if a.LeaseTTL > 0 || h.table.Version() > 1 && randomInt(t, "lease without ttl", 4) == 0 {
			a.LeaseID = h.randomLeaseID(t)
		}
	case 4:
		a.Value = []byte{1, 2}
	}
	if randomInt(t, "advanced options", 30) > 0 == (h.model.Version() >= locktable.VersionBreak) {
		h.addAdvancedOptions(t, a)
	}
	h.addMinHold(t, a)
	h.copyLease(t, a)
	return a
}

// request returns a random request header. Most headers have the session's next sequence number,
// but some repeat or skip numbers.
func (h *history) request(t *rapid.T) locktable.Request { return h.requestFor(t, h.randomSession(t)) }

func (h *history) requestFor(t *rapid.T, ref session.Ref) locktable.Request {
	seq := h.seqs[ref] + 1
	if randomInt(t, "jump", 8) == 0 {
		seq = rapid.Uint64Range(max(seq, 4)-3, seq+2).Draw(t, "seq")
	}
	req := locktable.Request{Session: ref, Seq: seq}
	if rapid.Bool().Draw(t, "ack") {
		req.Acked = seq - min(seq, rapid.Uint64Range(1, 6).Draw(t, "behind"))
	}
	for range randomInt(t, "seen", 3) {
		req.Seen = append(req.Seen, seq-min(seq, rapid.Uint64Range(0, 6).Draw(t, "seen offset")))
	}
	if randomInt(t, "far", 61) == 60 {
		req.Seq += session.MaxWindow
	} else {
		h.seqs[ref] = max(h.seqs[ref], seq)
	}
	return req
}

// randomSession returns a random session, usually a live one.
func (h *history) randomSession(t *rapid.T) session.Ref {
	live := slices.Collect(h.model.LiveParams())
	if len(live) == 0 || randomInt(t, "any session", 12) == 11 {
		return pick(t, "session", h.sessions)
	}
	return pick(t, "live session", live).Life
}

func (h *history) randomToken(t *rapid.T) uint64 {
	last := len(h.tokens) - 1
	return h.tokens[last-randomInt(t, "token", min(last, 4)+1)]
}

func (h *history) randomName(t *rapid.T) string { return pick(t, "name", names) }

func (h *history) randomLeaseID(t *rapid.T) session.ID {
	return session.ID{0: byte(1+randomInt(t, "lease", 4)) % 4}
}

func (h *history) randomLeaseTTL(t *rapid.T) time.Duration {
	if h.useVersion6(t, "short lease", 2) {
		const ms = time.Millisecond
		return pick(t, "short ttl", []time.Duration{500 * ms, 500 * ms, 999 * ms, time.Second - 1, 50 * ms, ms, ms - 1})
	}
	return pick(t, "lease ttl", []time.Duration{time.Second, 3 * time.Second, 3 * time.Second, 30 * time.Second, 0})
}

func (h *history) randomTerm(t *rapid.T) uint64 {
	if randomInt(t, "other term", 10) == 0 {
		return h.term - 1
	}
	return h.term
}

// apply applies cmd to the table and the model and compares the results.
func (h *history) apply(t *rapid.T, cmd locktable.Command) {
	h.index++
	stamp := h.clock
	if randomInt(t, "old stamp", 10) == 9 {
		stamp = h.clock / 2
	}
	for _, name := range names {
		h.before[name], _ = h.model.Lock(name)
	}
	previousToken := h.table.Counter()
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, stamp)
	got, err := h.table.Apply(h.index, h.term, data)
	if err != nil {
		t.Fatal(err)
	}
	reply, effects := h.model.Apply(h.index, h.term, cmd, stamp)
	desc := entry{h, cmd}
	t.Logf("%v → %+v", desc, reply)
	if got.Reply != reply || !slices.Equal(got.Effects, effects) {
		t.Fatalf("%v: reply or effects differ (-model +table):\n%s",
			desc, cmp.Or(diff(reply, got.Reply), diff(effects, got.Effects)))
	}
	h.compareState(t, desc)
	h.checkOncePerPeriod(t, desc, previousToken)
	h.commands = append(h.commands, cmd)
	h.record(reply, effects)
	if h.counts != nil {
		for name, occurred := range allScenarios {
			if occurred(appliedEntry{h, cmd, reply, effects}) {
				h.counts[name]++
			}
		}
	}
}

// record counts the outcome of an entry and saves the tokens and sessions that it created.
func (h *history) record(reply locktable.Reply, effects []locktable.Effect) {
	h.recordToken(reply)
	if h.counts != nil {
		h.counts[reply.Code.String()]++
	}
	for _, e := range effects {
		if h.counts != nil {
			h.counts[effectNames[e.Kind]]++
		}
		h.recordToken(e.Reply)
		if e.Kind == locktable.Changed && !slices.Contains(h.tokens, e.Token) {
			h.tokens = append(h.tokens, e.Token) // a key
		}
		if e.Kind == locktable.Opened {
			h.sessions = append(h.sessions, e.Session)
		}
	}
}

var effectNames = map[locktable.EffectKind]string{
	locktable.Opened:         "opened",
	locktable.Ended:          "ended",
	locktable.WaitEnded:      "wait ended",
	locktable.Revoked:        "revoked",
	locktable.Changed:        "changed",
	locktable.Breaking:       "breaking",
	locktable.Nominated:      "nominated",
	locktable.SuccessorReady: "successor ready",
}

func (h *history) recordToken(r locktable.Reply) {
	if r.Code == locktable.Granted && !slices.Contains(h.tokens, r.Token) {
		h.tokens = append(h.tokens, r.Token)
	}
}

// entry describes the most recent entry in failure messages.
type entry struct {
	h   *history
	cmd locktable.Command
}

func (e entry) String() string {
	return fmt.Sprintf("at %v, term %d, entry %d, %T %+v, options %+v", e.h.model.Clock(), e.h.term, e.h.index,
		e.cmd, e.cmd, reflect.ValueOf(e.cmd).Elem().FieldByName("Options"))
}

// compareState checks that the table and the model are in the same state.
func (h *history) compareState(t *rapid.T, desc entry) {
	if got, want := slices.Collect(h.table.Accounts()), h.model.Usage(accounts...); !slices.Equal(got, want) {
		t.Fatalf("%v: accounts differ (-model +table):\n%s", desc, diff(want, got))
	}
	if h.table.Clock() != h.model.Clock() || h.table.Counter() != h.model.LastToken() {
		t.Fatalf("%v: got clock %v and counter %d, want %v and %d",
			desc, h.table.Clock(), h.table.Counter(), h.model.Clock(), h.model.LastToken())
	}
	got, want := slices.Collect(h.table.LiveSessions()), slices.Collect(h.model.LiveParams())
	if !slices.Equal(got, want) {
		t.Fatalf("%v: sessions differ (-model +table):\n%s", desc, diff(want, got))
	}
	for s := range h.model.LiveParams() {
		got, want := slices.Collect(h.table.Revocations(s.Life.ID)), h.model.Revocations(s.Life.ID)
		if !slices.Equal(got, want) {
			t.Fatalf("%v: revocations differ (-model +table):\n%s", desc, diff(want, got))
		}
	}
	h.compareJobs(t, desc)
	if got, want := h.table.Names(""), h.model.Names(); !slices.Equal(got, want) {
		t.Fatalf("%v: got names %v, want %v", desc, got, want)
	}
	for _, name := range names {
		got, exists := h.table.Lock(name, 1000)
		want, wantExists := h.model.Lock(name)
		if exists != wantExists || got.Limit != want.Limit || got.Fixed != want.Fixed ||
			got.Held != want.Held || got.Queue != want.Queue || got.Floor != want.Floor ||
			!slices.EqualFunc(got.Holders, want.Holders, sameHolder) ||
			!slices.EqualFunc(got.Waiters, want.Waiters, sameWaiter) {
			t.Fatalf("%v: lock %s differs (-model +table):\n%s", desc, name, diff(want, got))
		}
		for _, token := range h.tokens[max(0, len(h.tokens)-4):] {
			if got, want := h.table.CheckToken(name, token).Validity, h.model.CheckToken(name, token); got != want {
				t.Fatalf("%v: token %d of %s: got validity %d, want %d", desc, token, name, got, want)
			}
		}
	}
}

func sameHolder(a, b locktable.Holder) bool {
	return a.Token == b.Token && a.Session == b.Session && a.Owner == b.Owner &&
		a.Mode == b.Mode && a.Levels == b.Levels &&
		slices.Equal(a.Names, b.Names) && a.Lease == b.Lease && a.Until == b.Until &&
		a.Ended == b.Ended && slices.Equal(a.Value, b.Value) &&
		slices.Equal(a.Slots, b.Slots) && a.IsKey == b.IsKey &&
		(a.Broken == b.Broken || a.Broken != nil && b.Broken != nil && *a.Broken == *b.Broken)
}

func sameWaiter(a, b locktable.Waiter) bool {
	return a.Session == b.Session && a.Seq == b.Seq && a.Owner == b.Owner && a.Mode == b.Mode && a.Until == b.Until &&
		slices.Equal(a.Names, b.Names) && slices.Equal(a.Value, b.Value) && a.Priority == b.Priority &&
		a.Count == b.Count && a.Standby == b.Standby
}

// restart rebuilds the table from its records, as a restarted node does.
func (h *history) restart(t *rapid.T) {
	all := h.table.All()
	l, err := locktable.NewLoader(all.Index, all.Term, all.Meta)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all.Records {
		if err := l.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	if h.table, err = l.Done(all.Hash, all.Count); err != nil {
		t.Fatal(err)
	}
}

func diff[T any](want, got T) string { return gocmp.Diff(want, got) }
