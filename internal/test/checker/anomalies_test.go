package checker

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// anomaly describes an error to plant in correct histories, and the checks that must detect it.
type anomaly struct {
	name string
	// plant modifies s. It reports false if the history offers no opportunity for the anomaly.
	plant func(s *sample, r *rand.Rand) bool
	// minPlanted is the minimum number of histories, out of 200, in which plant must succeed.
	minPlanted int
	// minDetection maps a check to the percentage of planted histories in which it must report a
	// violation.
	minDetection map[string]int
}

// TestAnomalies plants one anomaly in each of many correct histories. Every planted anomaly must be
// detected by at least one check, and the checks designed for it must reach their detection rates.
// Some rates are below 100% because a single check cannot always prove an error: the earlier holder
// of a doubly granted lock may have lost it, or the history may be too long to search.
func TestAnomalies(t *testing.T) {
	for _, a := range anomalies() {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			planted, caught, byCheck := 0, 0, map[string]int{}
			for seed := range uint64(numHistories(200)) {
				s := newGenerator(t, seed, 6, 3).run(numOperations)
				if !a.plant(s, rand.New(rand.NewPCG(seed, 3))) {
					continue
				}
				planted++
				s.h.sort()
				result, err := Check(s.h, s.appliedLogs, Options{SearchTimeout: 5 * time.Second})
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
				minPlanted /= 2 // a small sample varies more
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
			func(s *sample, r *rand.Rand) bool { return s.grantRejectedTry(r, Exclusive, 0) },
			140,
			map[string]int{"tokens": 100, "model": 100},
		},
		{
			"double grant, next token",
			func(s *sample, r *rand.Rand) bool { return s.grantRejectedTry(r, Exclusive, 1<<20) },
			140,
			map[string]int{"model": 100, "validity": 100, "search": 80},
		},
		{
			"one slot too many",
			func(s *sample, r *rand.Rand) bool { return s.grantRejectedTry(r, Slot, 1<<20) },
			25,
			map[string]int{"model": 100, "validity": 80},
		},
		{"token decreases", (*sample).decreaseToken, 190, map[string]int{"tokens": 100, "model": 100}},
		{"release missing from the log", (*sample).dropRelease, 190, map[string]int{"lost": 100}},
		{"acknowledged log tail is lost", (*sample).dropLogTail, 190, map[string]int{"lost": 100}},
		{"read returns a wrong holder", (*sample).falsifyRead, 190, map[string]int{"model": 100}},
		{"stale read", (*sample).makeReadStale, 150, map[string]int{"real time": 100}},
		{"waiter is overtaken", (*sample).overtakeWaiter, 190, map[string]int{"order": 100, "model": 100}},
		{"early expiry", (*sample).expireEarly, 100, map[string]int{"expiry": 100}},
		{
			"validity overlaps the next grant",
			(*sample).overlapHolds,
			160,
			map[string]int{"validity": 100, "search": 80},
		},
		{"request takes effect twice", (*sample).skipToken, 190, map[string]int{"model": 100}},
		{
			"request has two outcomes",
			(*sample).addSecondOutcome,
			190,
			map[string]int{"single outcome": 100, "model": 100},
		},
		{"states differ", (*sample).corruptHash, 200, map[string]int{"applied logs": 100}},
		{"entries differ", (*sample).replaceEntry, 200, map[string]int{"applied logs": 100}},
		{"entry missing from all applied logs", (*sample).dropEntry, 200, map[string]int{"applied logs": 100}},
		{"lost increment", (*sample).loseIncrement, 190, map[string]int{"fencing": 100}},
		{"resource accepts a stale token", (*sample).makeWriteStale, 190, map[string]int{"fencing": 100}},
		{"rejected request is applied", (*sample).rejectAppliedRequest, 80, map[string]int{"rejected": 100}},
		{"ended session is renewed", (*sample).renewEndedSession, 100, map[string]int{"model": 100}},
		{"log order contradicts real time", (*sample).shiftReleaseEarlier, 180, map[string]int{"real time": 100}},
		{"session end is reported too early", (*sample).reportEndEarly, 100, map[string]int{"model": 100}},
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
func (s *sample) reply(o *Operation) *wire.Reply {
	for i := range s.h.Frames {
		if f := &s.h.Frames[i]; f.Process == o.Process && f.Time == o.Return && !f.Outbound {
			if m, ok := f.Message.(*wire.Reply); ok {
				return m
			}
		}
	}
	return nil
}

// grantRejectedTry turns a rejected try-lock into a grant. If tokenOffset is 0, the grant reuses
// the current holder's token. Otherwise it receives a new token.
func (s *sample) grantRejectedTry(r *rand.Rand, mode Mode, tokenOffset uint64) bool {
	i := randomIndex(r, s.h.Operations, func(o *Operation) bool {
		return o.Kind == Acquire && o.Outcome == Rejected && o.Mode == mode && len(o.Keys) == 1 &&
			!o.Lease && o.Keys[0] != "shared" && s.holder(o) != nil
	})
	if i < 0 {
		return false
	}
	o := &s.h.Operations[i]
	h := s.holder(o)
	o.Outcome, o.Reason, o.Token, o.ValidUntil = OK, "", h.Token, o.Return+int64(500*time.Millisecond)
	if tokenOffset > 0 {
		// Use a token above all existing ones.
		for j := range s.h.Operations {
			o.Token = max(o.Token, s.h.Operations[j].Token+1)
		}
	}
	m := s.reply(o)
	m.Outcome = wire.Outcome{Code: wire.Granted, Token: o.Token, Floor: o.Token}
	return true
}

// holder returns the acquire operation of a process that holds o's lock for the whole duration of
// o, or nil.
func (s *sample) holder(o *Operation) *Operation {
	for i := range s.h.Operations {
		h := &s.h.Operations[i]
		if h.Kind != Acquire || h.Outcome != OK || !slices.Equal(h.Keys, o.Keys) ||
			h.Return > o.Call || h.ValidUntil < o.Return {
			continue
		}
		ended := slices.ContainsFunc(s.h.Operations,
			func(x Operation) bool { return x.Kind == Release && x.Token == h.Token && x.Call < o.Return })
		if !ended {
			return h
		}
	}
	return nil
}

// immediateGrant returns a random session acquire that was granted without waiting, or nil.
func (s *sample) immediateGrant(r *rand.Rand) *Operation {
	i := randomIndex(r, s.h.Operations, func(o *Operation) bool {
		m := s.reply(o)
		return o.Kind == Acquire && o.Outcome == OK && !o.Lease && m != nil &&
			m.Outcome.Code == wire.Granted && o.Token > 5020
	})
	if i < 0 {
		return nil
	}
	return &s.h.Operations[i]
}

func (s *sample) decreaseToken(r *rand.Rand) bool {
	o := s.immediateGrant(r)
	if o == nil {
		return false
	}
	m := s.reply(o)
	o.Token -= 20
	m.Outcome.Token = o.Token
	return true
}

// forEachCopy calls f for each applied log's copy of the entry at index.
func (s *sample) forEachCopy(index uint64, f func(e *Entry)) {
	for _, a := range s.appliedLogs {
		for i := range a.Entries {
			if a.Entries[i].Index == index {
				f(&a.Entries[i])
			}
		}
	}
}

func (s *sample) dropRelease(r *rand.Rand) bool {
	i := randomIndex(r, s.h.Operations,
		func(o *Operation) bool { return o.Kind == Release && o.Outcome == OK && !o.Lease })
	if i < 0 {
		return false
	}
	s.forEachCopy(s.reply(&s.h.Operations[i]).Index, func(e *Entry) { e.Command = nil })
	return true
}

func (s *sample) dropLogTail(*rand.Rand) bool {
	last := s.appliedLogs[0].Entries[len(s.appliedLogs[0].Entries)-1].Index
	for _, a := range s.appliedLogs {
		a.Entries = slices.DeleteFunc(a.Entries, func(e Entry) bool { return e.Index > last-8 })
	}
	return true
}

func (s *sample) lockReply(r *rand.Rand, f func(*wire.LockReply) bool) *wire.LockReply {
	i := randomIndex(r, s.h.Frames, func(x *Frame) bool {
		m, ok := x.Message.(*wire.LockReply)
		return ok && f(m)
	})
	if i < 0 {
		return nil
	}
	m, _ := s.h.Frames[i].Message.(*wire.LockReply)
	return m
}

func (s *sample) falsifyRead(r *rand.Rand) bool {
	m := s.lockReply(r, func(m *wire.LockReply) bool { return m.Found && len(m.Lock.Holders) == 1 })
	if m != nil {
		m.Lock.Holders[0].Token -= 3
	}
	return m != nil
}

// makeReadStale makes a read report an outdated log index. Operations with higher indexes had
// completed before the read started.
func (s *sample) makeReadStale(r *rand.Rand) bool {
	m := s.lockReply(r, func(m *wire.LockReply) bool { return !m.Found && m.Index > 20 })
	if m != nil {
		m.Index = 3 // no lock is held at this index
	}
	return m != nil
}

// overtakeWaiter swaps the grants of two waiters for the same lock.
func (s *sample) overtakeWaiter(*rand.Rand) bool {
	t := buildTraffic(s.h.Frames)
	for _, first := range t.commands {
		for _, second := range t.commands {
			a, ok1 := first.message.(*wire.Acquire)
			b, ok2 := second.message.(*wire.Acquire)
			if !ok1 || !ok2 || first == second || len(first.responses) != 2 ||
				len(second.responses) != 2 || len(a.Names) != 1 || !slices.Equal(a.Names, b.Names) ||
				a.Mode != b.Mode || first.responses[0].received > second.call {
				continue
			}
			s.swapGrants(first, second)
			return true
		}
	}
	return false
}

func (s *sample) swapGrants(a, b *request) {
	var events []*wire.WaitOver
	for i := range s.h.Frames {
		m, ok := s.h.Frames[i].Message.(*wire.WaitOver)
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
func (s *sample) expiryEntry(r *rand.Rand) (index uint64, last renewal) {
	t := buildTraffic(s.h.Frames)
	i := randomIndex(r, s.appliedLogs[0].Entries, func(e *Entry) bool {
		cmd, err := locktable.Decode(e.Command)
		x, ok := cmd.(*locktable.Expire)
		return err == nil && ok && len(t.renewals[x.Lives[0]]) > 0
	})
	if i < 0 {
		return 0, renewal{}
	}
	e := &s.appliedLogs[0].Entries[i]
	cmd, _ := locktable.Decode(e.Command)
	x, _ := cmd.(*locktable.Expire)
	list := t.renewals[x.Lives[0]]
	return e.Index, list[len(list)-1]
}

func (s *sample) expireEarly(r *rand.Rand) bool {
	index, last := s.expiryEntry(r)
	s.forEachCopy(index, func(e *Entry) { e.At = last.sent + int64(simTTL)*9/10 })
	return index > 0
}

// overlapHolds extends a holder's validity deadline past the start of the next hold.
func (s *sample) overlapHolds(r *rand.Rand) bool {
	ends := map[uint64]int64{}
	for _, o := range s.h.Operations {
		switch o.Kind {
		case Release:
			ends[o.Token] = o.Call
		case HandOver:
			ends[o.Previous] = o.Call
		default:
		}
	}
	i := randomIndex(r, s.h.Operations, func(o *Operation) bool {
		return o.Kind == Acquire && o.Outcome == OK && o.Mode == Exclusive && ends[o.Token] == 0 &&
			s.nextGrant(o, ends) != nil
	})
	if i < 0 {
		return false
	}
	o := s.h.Operations[i]
	at := o.Return + 1
	s.h.Operations = append(s.h.Operations, Operation{
		Process: o.Process, ID: 1 << 40, Kind: Held, Keys: o.Keys, Token: o.Token,
		ValidUntil: s.nextGrant(&o, ends).Return + 1, Call: at, Return: at, Outcome: OK,
	})
	return true
}

// nextGrant returns the next grant of o's lock that was held for a nonzero time, or nil.
func (s *sample) nextGrant(o *Operation, ends map[uint64]int64) *Operation {
	for i := range s.h.Operations {
		x := &s.h.Operations[i]
		end, ended := ends[x.Token]
		if x.Kind == Acquire && x.Outcome == OK && x.Token > o.Token && slices.Equal(x.Keys, o.Keys) &&
			x.ValidUntil > x.Return+2 && (!ended || end > x.Return+2) {
			return x
		}
	}
	return nil
}

// skipToken makes the nodes' token counter advance twice at one entry.
func (s *sample) skipToken(r *rand.Rand) bool {
	from := s.appliedLogs[0].Entries[10+r.IntN(len(s.appliedLogs[0].Entries)-10)].Index
	for _, a := range s.appliedLogs {
		for i := range a.Entries {
			if a.Entries[i].Index >= from {
				a.Entries[i].Token++
			}
		}
	}
	return true
}

func (s *sample) addSecondOutcome(r *rand.Rand) bool {
	o := s.immediateGrant(r)
	if o == nil {
		return false
	}
	m := *s.reply(o)
	m.Index++
	m.Outcome.Token++
	s.h.Frames = append(s.h.Frames, Frame{Process: o.Process, Conn: 1, Time: o.Return + 1, Message: &m})
	return true
}

func (s *sample) randomEntry(r *rand.Rand) *Entry {
	a := s.appliedLogs[0] // the first applied log is complete
	return &a.Entries[5+r.IntN(len(a.Entries)/4)]
}

func (s *sample) corruptHash(r *rand.Rand) bool {
	s.randomEntry(r).Hash[r.IntN(16)] ^= 1
	return true
}

func (s *sample) replaceEntry(r *rand.Rand) bool {
	e := s.randomEntry(r)
	e.Command = locktable.Encode(&locktable.Tick{Term: 1})
	return true
}

func (s *sample) dropEntry(r *rand.Rand) bool {
	index := s.randomEntry(r).Index
	for _, a := range s.appliedLogs {
		a.Entries = slices.DeleteFunc(a.Entries, func(e Entry) bool { return e.Index == index })
	}
	return true
}

func (s *sample) loseIncrement(r *rand.Rand) bool {
	i := randomIndex(r, s.h.Operations,
		func(o *Operation) bool { return o.Kind == Write && o.Outcome == OK && o.Previous > 0 })
	if i >= 0 {
		s.h.Operations[i].Previous--
	}
	return i >= 0
}

func (s *sample) makeWriteStale(r *rand.Rand) bool {
	i := randomIndex(r, s.h.Operations,
		func(o *Operation) bool { return o.Kind == Write && o.Outcome == OK && o.WriteSeq > 1 })
	if i >= 0 {
		s.h.Operations[i].Token -= 5000
	}
	return i >= 0
}

func (s *sample) rejectAppliedRequest(r *rand.Rand) bool {
	t := buildTraffic(s.h.Frames)
	i := randomIndex(r, t.commands, func(q **request) bool {
		return len((*q).responses) == 0 && slices.ContainsFunc(s.appliedLogs[0].Entries, func(e Entry) bool {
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
	s.h.Frames = append(s.h.Frames, Frame{
		Process: q.process,
		Conn:    1,
		Time:    q.call + int64(time.Millisecond),
		Message: &wire.Failure{ID: requestID, Code: wire.DiskFull, NoEffect: true},
	})
	return true
}

func (s *sample) renewEndedSession(r *rand.Rand) bool {
	index, last := s.expiryEntry(r)
	for i := range s.h.Frames {
		if m, ok := s.h.Frames[i].Message.(*wire.KeepAliveResponse); ok && s.h.Frames[i].Time == last.received {
			m.Index = index
		}
	}
	return index > 0
}

// shiftReleaseEarlier moves a release request and its response back in time, before entries that
// precede it in the log.
func (s *sample) shiftReleaseEarlier(r *rand.Rand) bool {
	i := randomIndex(r, s.h.Frames, func(f *Frame) bool {
		_, ok := f.Message.(*wire.Release)
		return ok && f.Time > int64(time.Hour+time.Second)
	})
	if i < 0 {
		return false
	}
	f := &s.h.Frames[i]
	m, _ := f.Message.(*wire.Release)
	for j := range s.h.Frames {
		if a, ok := s.h.Frames[j].Message.(*wire.Reply); ok && a.ID == m.ID {
			s.h.Frames[j].Time -= int64(500 * time.Millisecond)
		}
	}
	f.Time -= int64(500 * time.Millisecond)
	return true
}

func (s *sample) reportEndEarly(r *rand.Rand) bool {
	index, _ := s.expiryEntry(r)
	if index == 0 {
		return false
	}
	cmd := locktable.Command(nil)
	s.forEachCopy(index, func(e *Entry) { cmd, _ = locktable.Decode(e.Command) })
	x, _ := cmd.(*locktable.Expire)
	s.h.Frames = append(s.h.Frames, Frame{
		Process: "c1",
		Conn:    1,
		Time:    s.h.Frames[len(s.h.Frames)-1].Time,
		Message: &wire.SessionEnded{Session: wireRef(x.Lives[0]), EndReason: locktypes.Expired, Index: index - 1},
	})
	return true
}
