package checker

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// anomaly describes an error to plant in correct histories, and the checks that must detect it.
type anomaly struct {
	name string
	// plant adds the anomaly to a run. It reports false if the run offers no opportunity for the
	// anomaly.
	plant func(run *recordedRun, r *rand.Rand) bool
	// minPlanted is the minimum number of histories, out of 200, in which plant must succeed.
	minPlanted int
	// minDetection maps a check to the percentage of planted histories in which it must report a
	// violation.
	minDetection map[string]int
}

// TestAnomalies plants one anomaly in each of many correct histories. Every planted anomaly must be
// detected by at least one check, and the checks designed for it must reach their detection rates.
// Some rates are below 100% because a single check cannot always prove an error. For example, if a
// lock is granted twice, its first holder may already have lost it. A history may also be too long
// for the linearizability search.
func TestAnomalies(t *testing.T) {
	tier.Full(t)
	for _, a := range anomalies() {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			planted, caught, byCheck := 0, 0, map[string]int{}
			for seed := range uint64(numHistories(200)) {
				run := newGenerator(t, seed, 6, 3).run(numOperations)
				if !a.plant(run, rand.New(rand.NewPCG(seed, 3))) {
					continue
				}
				planted++
				run.history.sort()
				result, err := Check(run.history, run.appliedLogs, Options{SearchTimeout: 5 * time.Second})
				if err != nil {
					t.Fatal(err)
				}
				if result.ViolationCount > 0 {
					caught++
				} else {
					t.Errorf("seed %d: anomaly was not detected", seed)
				}
				found := map[string]bool{}
				for _, x := range result.Violations {
					found[x.Check] = true
				}
				for check := range found {
					byCheck[check]++
				}
			}
			t.Logf("%d planted, %d caught, by %v", planted, caught, byCheck)
			minPlanted := numHistories(a.minPlanted)
			if testing.Short() {
				minPlanted /= 2 // the count varies more with fewer histories
			}
			if planted < minPlanted {
				t.Errorf("anomaly was planted in %d histories, want at least %d", planted, minPlanted)
			}
			for _, check := range slices.Sorted(maps.Keys(a.minDetection)) {
				if byCheck[check]*100 < a.minDetection[check]*planted {
					t.Errorf("check %q detected %d of %d anomalies, want at least %d%%",
						check, byCheck[check], planted, a.minDetection[check])
				}
			}
		})
	}
}

func anomalies() []anomaly {
	return []anomaly{
		{
			"double grant, same token",
			func(run *recordedRun, r *rand.Rand) bool { return run.grantRejectedTry(r, Exclusive, 0) },
			140,
			map[string]int{"tokens": 100, "model": 100},
		},
		{
			"double grant, next token",
			func(run *recordedRun, r *rand.Rand) bool { return run.grantRejectedTry(r, Exclusive, 1<<20) },
			140,
			map[string]int{"model": 100, "validity": 100, "search": 80},
		},
		{
			"one slot too many",
			func(run *recordedRun, r *rand.Rand) bool { return run.grantRejectedTry(r, Slot, 1<<20) },
			25,
			map[string]int{"model": 100, "validity": 80},
		},
		{"token decreases", (*recordedRun).decreaseToken, 190, map[string]int{"tokens": 100, "model": 100}},
		{"release missing from the log", (*recordedRun).dropRelease, 190, map[string]int{"lost": 100}},
		{"acknowledged log tail is lost", (*recordedRun).dropLogTail, 190, map[string]int{"lost": 100}},
		{"read returns a wrong holder", (*recordedRun).falsifyRead, 190, map[string]int{"model": 100}},
		{"stale read", (*recordedRun).makeReadStale, 150, map[string]int{"real time": 100}},
		{"waiter is overtaken", (*recordedRun).overtakeWaiter, 190, map[string]int{"order": 100, "model": 100}},
		{"early expiry", (*recordedRun).expireEarly, 100, map[string]int{"expiry": 100}},
		{
			"validity overlaps the next grant",
			(*recordedRun).overlapHolds,
			160,
			map[string]int{"validity": 100, "search": 80},
		},
		{"request takes effect twice", (*recordedRun).skipToken, 190, map[string]int{"model": 100}},
		{
			"request has two outcomes",
			(*recordedRun).addSecondOutcome,
			190,
			map[string]int{"single outcome": 100, "model": 100},
		},
		{"states differ", (*recordedRun).corruptHash, 200, map[string]int{"applied logs": 100}},
		{"entries differ", (*recordedRun).replaceEntry, 200, map[string]int{"applied logs": 100}},
		{"entry missing from all applied logs", (*recordedRun).dropEntry, 200, map[string]int{"applied logs": 100}},
		{"lost increment", (*recordedRun).loseIncrement, 190, map[string]int{"fencing": 100}},
		{"resource accepts a stale token", (*recordedRun).makeWriteStale, 190, map[string]int{"fencing": 100}},
		{"rejected request is applied", (*recordedRun).rejectAppliedRequest, 80, map[string]int{"rejected": 100}},
		{"ended session is renewed", (*recordedRun).renewEndedSession, 100, map[string]int{"model": 100}},
		{"log order contradicts real time", (*recordedRun).shiftReleaseEarlier, 180, map[string]int{"real time": 100}},
		{"session end is reported too early", (*recordedRun).reportEndEarly, 100, map[string]int{"model": 100}},
	}
}

// randomIndex returns the index of a random element that satisfies f, or -1 if there is none.
func randomIndex[T any](r *rand.Rand, list []T, f func(x *T) bool) int {
	var matches []int
	for i := range list {
		if f(&list[i]) {
			matches = append(matches, i)
		}
	}
	if len(matches) == 0 {
		return -1
	}
	return matches[r.IntN(len(matches))]
}

// reply returns the response that completed o, or nil.
func (run *recordedRun) reply(o *Operation) *wire.Reply {
	for i := range run.history.Frames {
		if f := &run.history.Frames[i]; f.Process == o.Process && f.Time == o.Return && !f.Outbound {
			if m, ok := f.Message.(*wire.Reply); ok {
				return m
			}
		}
	}
	return nil
}

// grantRejectedTry turns a rejected try-lock into a grant. If tokenOffset is 0, the grant reuses
// the current holder's token. Otherwise it receives a new token.
func (run *recordedRun) grantRejectedTry(r *rand.Rand, mode Mode, tokenOffset uint64) bool {
	i := randomIndex(r, run.history.Operations, func(o *Operation) bool {
		return o.Kind == Acquire && o.Outcome == Rejected && o.Mode == mode && len(o.Keys) == 1 &&
			!o.Lease && o.Keys[0] != "shared" && run.holder(o) != nil
	})
	if i < 0 {
		return false
	}
	o := &run.history.Operations[i]
	h := run.holder(o)
	o.Outcome, o.Reason, o.Token, o.ValidUntil = OK, "", h.Token, o.Return+int64(500*time.Millisecond)
	if tokenOffset > 0 {
		// Use a token above all existing ones.
		for j := range run.history.Operations {
			o.Token = max(o.Token, run.history.Operations[j].Token+1)
		}
	}
	m := run.reply(o)
	m.Outcome = wire.Outcome{Code: wire.Granted, Token: o.Token, Floor: o.Token}
	return true
}

// holder returns the acquire operation of a process that holds o's lock for the whole duration of
// o, or nil.
func (run *recordedRun) holder(o *Operation) *Operation {
	for i := range run.history.Operations {
		h := &run.history.Operations[i]
		if h.Kind != Acquire || h.Outcome != OK || !slices.Equal(h.Keys, o.Keys) ||
			h.Return > o.Call || h.ValidUntil < o.Return {
			continue
		}
		ended := slices.ContainsFunc(run.history.Operations,
			func(x Operation) bool { return x.Kind == Release && x.Token == h.Token && x.Call < o.Return })
		if !ended {
			return h
		}
	}
	return nil
}

// immediateGrant returns a random session acquire that was granted without waiting, or nil.
func (run *recordedRun) immediateGrant(r *rand.Rand) *Operation {
	i := randomIndex(r, run.history.Operations, func(o *Operation) bool {
		m := run.reply(o)
		return o.Kind == Acquire && o.Outcome == OK && !o.Lease && m != nil &&
			m.Outcome.Code == wire.Granted && o.Token > 5020
	})
	if i < 0 {
		return nil
	}
	return &run.history.Operations[i]
}

func (run *recordedRun) decreaseToken(r *rand.Rand) bool {
	o := run.immediateGrant(r)
	if o == nil {
		return false
	}
	m := run.reply(o)
	o.Token -= 20
	m.Outcome.Token = o.Token
	return true
}

// forEachCopy calls f for each applied log's copy of the entry at index.
func (run *recordedRun) forEachCopy(index uint64, f func(e *Entry)) {
	for _, a := range run.appliedLogs {
		for i := range a.Entries {
			if a.Entries[i].Index == index {
				f(&a.Entries[i])
			}
		}
	}
}

func (run *recordedRun) dropRelease(r *rand.Rand) bool {
	i := randomIndex(r, run.history.Operations,
		func(o *Operation) bool { return o.Kind == Release && o.Outcome == OK && !o.Lease })
	if i < 0 {
		return false
	}
	run.forEachCopy(run.reply(&run.history.Operations[i]).Index, func(e *Entry) { e.Command = nil })
	return true
}

func (run *recordedRun) dropLogTail(*rand.Rand) bool {
	last := run.appliedLogs[0].Entries[len(run.appliedLogs[0].Entries)-1].Index
	for _, a := range run.appliedLogs {
		a.Entries = slices.DeleteFunc(a.Entries, func(e Entry) bool { return e.Index > last-8 })
	}
	return true
}

func (run *recordedRun) lockReply(r *rand.Rand, f func(*wire.LockReply) bool) *wire.LockReply {
	i := randomIndex(r, run.history.Frames, func(x *Frame) bool {
		m, ok := x.Message.(*wire.LockReply)
		return ok && f(m)
	})
	if i < 0 {
		return nil
	}
	m, _ := run.history.Frames[i].Message.(*wire.LockReply)
	return m
}

func (run *recordedRun) falsifyRead(r *rand.Rand) bool {
	m := run.lockReply(r, func(m *wire.LockReply) bool { return m.Found && len(m.Lock.Holders) == 1 })
	if m != nil {
		m.Lock.Holders[0].Token -= 3
	}
	return m != nil
}

// makeReadStale makes a read report an outdated log index. Operations with higher indexes had
// completed before the read started.
func (run *recordedRun) makeReadStale(r *rand.Rand) bool {
	m := run.lockReply(r, func(m *wire.LockReply) bool { return !m.Found && m.Index > 20 })
	if m != nil {
		m.Index = 3 // no lock is held at this index
	}
	return m != nil
}

// overtakeWaiter swaps the grants of two waiters for the same lock.
func (run *recordedRun) overtakeWaiter(*rand.Rand) bool {
	t := buildTraffic(run.history.Frames)
	for _, first := range t.commands {
		for _, second := range t.commands {
			a, ok1 := first.message.(*wire.Acquire)
			b, ok2 := second.message.(*wire.Acquire)
			if !ok1 || !ok2 || first == second || len(first.responses) != 2 ||
				len(second.responses) != 2 || len(a.Names) != 1 || !slices.Equal(a.Names, b.Names) ||
				a.Mode != b.Mode || first.responses[0].received > second.call {
				continue
			}
			run.swapGrants(first, second)
			return true
		}
	}
	return false
}

func (run *recordedRun) swapGrants(a, b *request) {
	var events []*wire.WaitOver
	for i := range run.history.Frames {
		m, ok := run.history.Frames[i].Message.(*wire.WaitOver)
		if ok &&
			(sessionRef(m.Session).ID == a.id && m.Seq == a.seq || sessionRef(m.Session).ID == b.id && m.Seq == b.seq) {
			events = append(events, m)
		}
	}
	events[0].Outcome, events[1].Outcome = events[1].Outcome, events[0].Outcome
	events[0].Index, events[1].Index = events[1].Index, events[0].Index
}

// expiryEntry returns the index of a random entry that expires a session, along with that session's
// last keepalive. The index is 0 if no session with keepalives expired.
func (run *recordedRun) expiryEntry(r *rand.Rand) (index uint64, last renewal) {
	t := buildTraffic(run.history.Frames)
	i := randomIndex(r, run.appliedLogs[0].Entries, func(e *Entry) bool {
		cmd, err := locktable.Decode(e.Command)
		x, ok := cmd.(*locktable.Expire)
		return err == nil && ok && len(t.renewals[x.Lives[0]]) > 0
	})
	if i < 0 {
		return 0, renewal{}
	}
	e := &run.appliedLogs[0].Entries[i]
	cmd, _ := locktable.Decode(e.Command)
	x, _ := cmd.(*locktable.Expire)
	list := t.renewals[x.Lives[0]]
	return e.Index, list[len(list)-1]
}

func (run *recordedRun) expireEarly(r *rand.Rand) bool {
	index, last := run.expiryEntry(r)
	run.forEachCopy(index, func(e *Entry) { e.At = last.sent + int64(simTTL)*9/10 })
	return index > 0
}

// overlapHolds extends a holder's validity deadline past the start of the next hold.
func (run *recordedRun) overlapHolds(r *rand.Rand) bool {
	ends := map[uint64]int64{}
	for _, o := range run.history.Operations {
		switch o.Kind {
		case Release:
			ends[o.Token] = o.Call
		case HandOver:
			ends[o.Previous] = o.Call
		default:
		}
	}
	i := randomIndex(r, run.history.Operations, func(o *Operation) bool {
		return o.Kind == Acquire && o.Outcome == OK && o.Mode == Exclusive && ends[o.Token] == 0 &&
			run.nextGrant(o, ends) != nil
	})
	if i < 0 {
		return false
	}
	o := run.history.Operations[i]
	at := o.Return + 1
	run.history.Operations = append(run.history.Operations, Operation{
		Process: o.Process, ID: 1 << 40, Kind: Held, Keys: o.Keys, Token: o.Token,
		ValidUntil: run.nextGrant(&o, ends).Return + 1, Call: at, Return: at, Outcome: OK,
	})
	return true
}

// nextGrant returns the next grant of o's lock that was held for a nonzero time, or nil.
func (run *recordedRun) nextGrant(o *Operation, ends map[uint64]int64) *Operation {
	for i := range run.history.Operations {
		x := &run.history.Operations[i]
		end, ended := ends[x.Token]
		if x.Kind == Acquire && x.Outcome == OK && x.Token > o.Token && slices.Equal(x.Keys, o.Keys) &&
			x.ValidUntil > x.Return+2 && (!ended || end > x.Return+2) {
			return x
		}
	}
	return nil
}

// skipToken makes the nodes' token counter advance twice at one entry.
func (run *recordedRun) skipToken(r *rand.Rand) bool {
	from := run.appliedLogs[0].Entries[10+r.IntN(len(run.appliedLogs[0].Entries)-10)].Index
	for _, a := range run.appliedLogs {
		for i := range a.Entries {
			if a.Entries[i].Index >= from {
				a.Entries[i].Token++
			}
		}
	}
	return true
}

func (run *recordedRun) addSecondOutcome(r *rand.Rand) bool {
	o := run.immediateGrant(r)
	if o == nil {
		return false
	}
	m := *run.reply(o)
	m.Index++
	m.Outcome.Token++
	run.history.Frames = append(run.history.Frames, Frame{Process: o.Process, Conn: 1, Time: o.Return + 1, Message: &m})
	return true
}

func (run *recordedRun) randomEntry(r *rand.Rand) *Entry {
	a := run.appliedLogs[0] // the first applied log is complete
	return &a.Entries[5+r.IntN(len(a.Entries)/4)]
}

func (run *recordedRun) corruptHash(r *rand.Rand) bool {
	run.randomEntry(r).Hash[r.IntN(16)] ^= 1
	return true
}

func (run *recordedRun) replaceEntry(r *rand.Rand) bool {
	e := run.randomEntry(r)
	e.Command = locktable.Encode(&locktable.Tick{Term: 1})
	return true
}

func (run *recordedRun) dropEntry(r *rand.Rand) bool {
	index := run.randomEntry(r).Index
	for _, a := range run.appliedLogs {
		a.Entries = slices.DeleteFunc(a.Entries, func(e Entry) bool { return e.Index == index })
	}
	return true
}

func (run *recordedRun) loseIncrement(r *rand.Rand) bool {
	i := randomIndex(r, run.history.Operations,
		func(o *Operation) bool { return o.Kind == Write && o.Outcome == OK && o.Previous > 0 })
	if i >= 0 {
		run.history.Operations[i].Previous--
	}
	return i >= 0
}

func (run *recordedRun) makeWriteStale(r *rand.Rand) bool {
	i := randomIndex(r, run.history.Operations,
		func(o *Operation) bool { return o.Kind == Write && o.Outcome == OK && o.WriteSeq > 1 })
	if i >= 0 {
		run.history.Operations[i].Token -= 5000
	}
	return i >= 0
}

func (run *recordedRun) rejectAppliedRequest(r *rand.Rand) bool {
	t := buildTraffic(run.history.Frames)
	i := randomIndex(r, t.commands, func(q **request) bool {
		return len((*q).responses) == 0 && slices.ContainsFunc(run.appliedLogs[0].Entries, func(e Entry) bool {
			cmd, err := locktable.Decode(e.Command)
			if err != nil {
				return false
			}
			id, ok := logKey(cmd)
			return ok && id == (*q).commandKey
		})
	})
	if i < 0 {
		return false
	}
	q := t.commands[i]
	_, requestID, _ := messageKey(q.message)
	run.history.Frames = append(run.history.Frames, Frame{
		Process: q.process,
		Conn:    1,
		Time:    q.call + int64(time.Millisecond),
		Message: &wire.Failure{ID: requestID, Code: wire.DiskFull, NoEffect: true},
	})
	return true
}

func (run *recordedRun) renewEndedSession(r *rand.Rand) bool {
	index, last := run.expiryEntry(r)
	for i := range run.history.Frames {
		f := &run.history.Frames[i]
		if m, ok := f.Message.(*wire.KeepAliveResponse); ok && f.Time == last.received {
			m.Index = index
		}
	}
	return index > 0
}

// shiftReleaseEarlier moves a release request and its response back in time, before entries that
// precede it in the log.
func (run *recordedRun) shiftReleaseEarlier(r *rand.Rand) bool {
	i := randomIndex(r, run.history.Frames, func(f *Frame) bool {
		_, ok := f.Message.(*wire.Release)
		return ok && f.Time > int64(time.Hour+time.Second)
	})
	if i < 0 {
		return false
	}
	f := &run.history.Frames[i]
	m, _ := f.Message.(*wire.Release)
	for j := range run.history.Frames {
		if a, ok := run.history.Frames[j].Message.(*wire.Reply); ok && a.ID == m.ID {
			run.history.Frames[j].Time -= int64(500 * time.Millisecond)
		}
	}
	f.Time -= int64(500 * time.Millisecond)
	return true
}

func (run *recordedRun) reportEndEarly(r *rand.Rand) bool {
	index, _ := run.expiryEntry(r)
	if index == 0 {
		return false
	}
	cmd := locktable.Command(nil)
	run.forEachCopy(index, func(e *Entry) { cmd, _ = locktable.Decode(e.Command) })
	x, _ := cmd.(*locktable.Expire)
	run.history.Frames = append(run.history.Frames, Frame{
		Process: "c1",
		Conn:    1,
		Time:    run.history.Frames[len(run.history.Frames)-1].Time,
		Message: &wire.SessionEnded{Session: wireRef(x.Lives[0]), EndReason: locktypes.Expired, Index: index - 1},
	})
	return true
}
