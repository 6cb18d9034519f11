package model

import (
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// badness orders how holds end: of several names the next holder hears the worst.
var badness = []locktable.How{
	locktable.NotEnded, locktable.Released, locktable.HandedOn, locktable.Closed, locktable.Broken, locktable.Expired, locktable.Forgotten,
}

// grant makes a hold.
func (m *Model) grant(h *hold, leaseTTL time.Duration) locktable.Reply {
	m.counter++
	h.token, h.index, h.levels = m.counter, m.index, 1
	m.holds[h.token] = h
	r := locktable.Reply{Code: locktable.Granted, Index: m.index, Token: h.token}
	if leaseTTL > 0 {
		if h.client != nil {
			h.account = h.client.account
		}
		h.client = nil
		m.endsAt(h, sum(m.clock, leaseTTL))
		r.Deadline = h.until
	} else {
		h.client.holds[h.token] = h
	}
	for _, name := range h.names {
		l := m.locks[name]
		m.number(h, l)
		l.holders = append(l.holders, h)
		if slices.Index(badness, l.last.How) > slices.Index(badness, r.Previous.How) {
			r.Previous = l.last
		}
		m.setFloor(l)
		if m.version > 1 {
			l.floor = l.holders[0].token
		} else if h.mode == locktable.Exclusive {
			l.floor = h.token
		}
		r.Behind = max(r.Behind, m.queued(l))
	}
	r.Floor, r.Slot = m.floor(h, h.names[0]), h.slot()
	m.changed(h.names)
	return r
}

// floor returns the floor to report with a grant that was requested through name.
func (m *Model) floor(h *hold, name string) uint64 {
	floor := m.locks[name].floor
	if m.version >= locktable.VersionMinHold {
		for _, other := range h.names {
			floor = max(floor, m.locks[other].floor)
		}
	}
	return floor
}

func (m *Model) grantWait(w *wait) {
	m.leaveQueues(w)
	w.outcome.Code = locktable.Granted
	m.decide(w, m.grant(m.holdOf(w.client, w.ask), w.ask.LeaseTTL))
}

// holdOf returns what a request asks for.
func (m *Model) holdOf(s *client, a *locktable.Acquire) *hold {
	h := &hold{
		client: s, owner: a.Owner, names: a.Names, mode: a.Mode, delay: a.Delay, lease: a.LeaseID, value: a.Value, count: countOf(a), parent: a.Parent,
	}
	m.extendMinimum(h, a.MinHold)
	return h
}

// decide ends a wait. How many wait behind a hold is told with the grant only, and not kept, as is its slot.
func (m *Model) decide(w *wait, r locktable.Reply) {
	m.effect(locktable.Effect{Kind: locktable.WaitOver, Session: w.client.Life, Seq: w.seq, Reply: r})
	r.Behind, r.Slot = 0, 0
	w.outcome = r
}

// changed tells the watchers of the names.
func (m *Model) changed(names []string) {
	for _, name := range names {
		m.effect(locktable.Effect{Kind: locktable.Changed, Name: name, Token: m.newest(m.locks[name])})
	}
}

// newest returns the newest token that somebody holds the lock by, 0 if nobody does.
func (m *Model) newest(l *lock) uint64 {
	for _, h := range slices.Backward(l.holders) {
		if m.valid(h) {
			return h.token
		}
	}
	return 0
}

// end ends a hold as of the cluster time at. If it ended badly, it stays as nobody's until its lock-delay is over.
func (m *Model) end(h *hold, how locktable.How, at time.Duration) {
	if m.retain(h, how, at) {
		return
	}
	if h.broken != nil && !bad(how) {
		how, h.delay = locktable.Broken, 0 // its own side ended it, as the operator asked
	}
	nobodys := h.nobody != locktable.NotEnded
	if h.client == nil && !nobodys {
		m.revoked(h, how)
	}
	for _, name := range h.names {
		m.locks[name].last = locktable.Ending{How: how, Token: h.token}
	}
	if h.client != nil {
		delete(h.client.holds, h.token)
	}
	if until := sum(at, h.delay); !nobodys && bad(how) && h.delay > 0 && m.now < until {
		h.client, h.nobody, h.value, h.broken = nil, how, nil, nil
		h.retainedAs = locktable.NotEnded
		m.endsAt(h, until)
	} else {
		for _, name := range h.names {
			m.free(m.locks[name])
		}
		m.remove(h)
	}
	if !nobodys {
		m.changed(h.names)
	}
}

func (m *Model) remove(h *hold) {
	delete(m.holds, h.token)
	for _, name := range h.names {
		l := m.locks[name]
		l.holders = without(l.holders, h)
	}
}

func (m *Model) revoked(h *hold, how locktable.How) {
	for _, name := range h.names {
		m.effect(locktable.Effect{Kind: locktable.Revoked, Session: h.life(), Name: name, Token: h.token, How: how})
	}
}

// giveUp ends a wait without a grant.
func (m *Model) giveUp(w *wait, code locktable.Code) {
	m.withdraw(w)
	m.decide(w, locktable.Reply{Code: code, Index: m.index})
}

// drop forgets a wait: its outcome was seen, or its session is dead.
func (m *Model) drop(w *wait) {
	if w.outcome.Code == 0 {
		m.withdraw(w)
	}
	delete(w.client.waits, w.seq)
}

func (m *Model) withdraw(w *wait) {
	for _, name := range w.ask.Names {
		m.free(m.locks[name])
	}
	m.leaveQueues(w)
}

func (m *Model) leaveQueues(w *wait) {
	for _, name := range w.ask.Names {
		l := m.locks[name]
		l.queue = without(l.queue, w)
	}
}
