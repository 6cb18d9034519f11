package model

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// request judges a request before it runs: it takes effect once, whatever arrives how often.
func (m *Model) request(q *locktable.Request, asked ...any) (s *client, reply locktable.Reply, run bool) {
	if m.asked = ""; m.version > 1 {
		m.asked = fmt.Sprint(asked...)
	}
	if s = m.alive(q.Session); s == nil {
		return nil, locktable.Reply{Code: locktable.SessionUnknown}, false
	}
	for seq := s.acked + 1; seq <= min(q.Acked, s.acked+session.WindowMax); seq++ {
		delete(s.results, seq)
	}
	s.acked = max(s.acked, q.Acked)
	for _, seq := range q.Seen {
		if w := s.waits[seq]; w != nil && w.outcome.Code != 0 {
			m.drop(w)
		}
	}
	if before := s.results[q.Seq].asked; m.asked != "" && before != "" && before != m.asked {
		return s, locktable.Reply{Code: locktable.Invalid}, false // another request had this number
	}
	reply, run = m.judge(s, q.Seq)
	return s, reply, run
}

func (m *Model) judge(s *client, seq uint64) (reply locktable.Reply, run bool) {
	if w := s.waits[seq]; w != nil {
		return m.progress(w), false
	}
	result, repeat := s.results[seq]
	switch {
	case seq <= s.acked, result.reply.Code == locktable.Queued: // and the wait was seen
		return locktable.Reply{Code: locktable.Stale}, false
	case seq-s.acked > session.WindowMax:
		return locktable.Reply{Code: locktable.WindowFull}, false
	}
	return result.reply, !repeat
}

func (m *Model) progress(w *wait) locktable.Reply {
	for _, name := range w.ask.Names {
		if w.outcome.Code == 0 {
			m.settle(name)
		}
	}
	if w.outcome.Code != 0 {
		return w.outcome
	}
	r := locktable.Reply{Code: locktable.Queued, Index: w.index}
	for _, name := range w.ask.Names {
		r.Ahead = max(r.Ahead, m.wanted(m.locks[name], w.place))
	}
	return r
}

// keep stores the answer to a request. How many wait, and which slot it has, is read from the state when it is asked for, and so not kept.
func (m *Model) keep(s *client, seq uint64, r locktable.Reply) locktable.Reply {
	r.Index = m.index
	stored := r
	stored.Ahead, stored.Behind, stored.Slot = 0, 0, 0
	s.results[seq] = result{stored, m.asked}
	return r
}

func (m *Model) acquire(a *locktable.Acquire) locktable.Reply {
	if !wellFormed(a) || m.version > 1 && a.LeaseTTL == 0 && a.LeaseID != (session.ID{}) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	if a.Parent > m.counter {
		ask := *a
		ask.Parent = 0
		a = &ask
	}
	s, reply, run := m.request(&a.Request, "acquire", a.Mode, a.Names)
	if !run {
		if h := m.hold(a.Names[0], reply.Token); reply.Code == locktable.Granted && h != nil {
			reply.Slot = h.slot()
		}
		return reply
	}
	if !m.belongs(s, a.For) {
		return m.keep(s, a.Seq, locktable.Reply{Code: locktable.HoldQuota})
	}
	for _, name := range a.Names {
		m.settle(name)
	}
	if reply, refused := m.refused(s, a); refused {
		return m.keep(s, a.Seq, reply)
	}
	at := place{a.Priority, m.index}
	admitted := m.clock >= m.embargo
	for _, name := range a.Names {
		l := m.locks[name]
		admitted = admitted && (l == nil || m.grants(l, a, at))
	}
	if admitted && m.duplicate(a.Names, a.LeaseID) {
		return m.keep(s, a.Seq, locktable.Reply{Code: locktable.AlreadyHeld})
	}
	if !admitted && a.Wait == 0 {
		r := locktable.Reply{Code: locktable.Held}
		if l := m.locks[a.Names[0]]; m.clock < m.embargo {
			r.Code = locktable.Embargo
		} else if l != nil {
			r.Ahead = m.queued(l)
		}
		return m.keep(s, a.Seq, r)
	}
	if !admitted && a.For != nil && a.For.Waits > 0 && m.usage(s.account).Waits >= int(a.For.Waits) {
		return m.keep(s, a.Seq, locktable.Reply{Code: locktable.WaitQuota})
	}
	w := &wait{place: at, seq: a.Seq, client: s, ask: a, until: sum(m.clock, a.Wait)}
	if !admitted && m.stuck(w).onCycle(w) {
		return m.keep(s, a.Seq, locktable.Reply{Code: locktable.Deadlock})
	}
	for _, name := range a.Names {
		m.create(name, a.Limit)
	}
	if !admitted {
		return m.keep(s, a.Seq, m.enqueue(w))
	}
	return m.keep(s, a.Seq, m.grant(m.holdOf(s, a), a.LeaseTTL))
}

func validName(name string) bool {
	return name != "" && len(name) <= locktable.NameMax && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

func wellFormed(a *locktable.Acquire) bool {
	for i, name := range a.Names {
		if !validName(name) || slices.Contains(a.Names[:i], name) {
			return false
		}
	}
	slots, lease := a.Mode == locktable.Slot, a.LeaseTTL != 0
	switch {
	case len(a.Names) == 0, a.Seq == 0, a.Wait > locktable.WaitMax && a.Wait != locktable.Forever, a.Delay > locktable.DelayMax:
		return false
	case a.Mode < locktable.Exclusive || a.Mode > locktable.Slot, slots != (a.Limit > 0), a.Limit > locktable.SlotsMax, a.Count > min(a.Limit, locktable.CountMax):
		return false
	case a.MinHold > locktable.MinHoldMax, lease && a.MinHold > 0:
		return false
	case lease && (!leaseTTL(a.LeaseTTL) || a.LeaseID == session.ID{}), a.Reentrant && (len(a.Names) > 1 || lease || slots):
		return false
	}
	return len(a.Value) <= locktable.ValueMax && len(a.Metadata) <= session.MetadataMax && a.Priority <= locktable.PriorityMax
}

// refused answers what neither a grant nor a wait can help.
func (m *Model) refused(s *client, a *locktable.Acquire) (locktable.Reply, bool) {
	for _, name := range a.Names {
		l := m.locks[name]
		if l == nil {
			continue
		}
		if l.limit != a.Limit && (!l.fixed && !l.lapses || a.Limit == 0) {
			return locktable.Reply{Code: locktable.WrongKind}, true
		}
		here := 0
		for _, h := range l.holders {
			if h.client != s {
				continue
			}
			if here++; h.owner != a.Owner || a.Mode == locktable.Slot {
				continue
			}
			if a.Reentrant && h.mode == a.Mode && len(h.names) == 1 {
				h.levels++
				m.extendMinimum(h, a.MinHold)
				return locktable.Reply{Code: locktable.Reentered, Token: h.token, Floor: l.floor}, true
			}
			return locktable.Reply{Code: locktable.AlreadyHeld, Token: h.token}, true
		}
		for _, w := range l.queue {
			if w.client != s {
				continue
			}
			if here++; w.ask.Owner == a.Owner && a.Mode != locktable.Slot {
				return locktable.Reply{Code: locktable.AlreadyHeld}, true
			}
		}
		if here >= locktable.RecordsPerNameMax {
			return locktable.Reply{Code: locktable.TooManyHere}, true
		}
	}
	if m.full(s.account, a.For) {
		return locktable.Reply{Code: locktable.HoldQuota}, true
	}
	return locktable.Reply{}, false
}

func (m *Model) enqueue(w *wait) locktable.Reply {
	r := locktable.Reply{Code: locktable.Queued, Index: m.index}
	for _, name := range w.ask.Names {
		l := m.locks[name]
		r.Ahead = max(r.Ahead, m.wanted(l, w.place))
		m.setFloor(l)
		if m.clock < m.embargo {
			m.free(l)
		}
	}
	for _, name := range w.ask.Names {
		l := m.locks[name]
		behind := slices.IndexFunc(l.queue, func(o *wait) bool { return w.before(o.place) })
		if behind < 0 {
			behind = len(l.queue)
		}
		l.queue = slices.Insert(l.queue, behind, w)
		if w.before(l.shut) {
			l.shut = w.place // it is as new to the lock as those that were not admitted
		}
	}
	w.client.waits[w.seq] = w
	m.timesOut(w)
	m.promoteFreed()
	return r
}

// hold returns the hold of this token if it is of this name.
func (m *Model) hold(name string, token uint64) *hold {
	if h := m.holds[token]; h != nil && slices.Contains(h.names, name) {
		return h
	}
	return nil
}

// had returns the session's hold of this name and token, or nil.
func (m *Model) had(s *client, name string, token uint64) *hold {
	m.settle(name)
	if h := m.hold(name, token); h != nil && h.client == s {
		return h
	}
	return nil
}

func (m *Model) release(q *locktable.Release) locktable.Reply {
	s, reply, run := m.request(&q.Request, "release", q.Token, q.Name)
	if !run {
		return reply
	}
	h := m.had(s, q.Name, q.Token)
	if h == nil {
		return m.keep(s, q.Seq, locktable.Reply{Code: locktable.NotHeld})
	}
	if h.levels > 1 || !m.handOver(h) {
		m.leave(h)
	}
	return m.keep(s, q.Seq, locktable.Reply{Code: locktable.OK, Token: q.Token})
}

// leave leaves a hold that was entered several times, or gives it back.
func (m *Model) leave(h *hold) {
	if h.levels--; h.levels == 0 {
		m.giveBack(h)
	}
}

func (m *Model) giveBack(h *hold) {
	m.end(h, locktable.Released, m.clock)
	m.promoteFreed()
}

func (m *Model) cancel(q *locktable.Cancel) locktable.Reply {
	if q.Target == 0 || q.Target == q.Seq {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, run := m.request(&q.Request, "cancel", q.Target, q.Name)
	if !run {
		return reply
	}
	if w := s.waits[q.Target]; w != nil {
		if m.version > 1 && w.outcome.Code == 0 && !slices.Contains(w.ask.Names, q.Name) {
			return m.keep(s, q.Seq, locktable.Reply{Code: locktable.Invalid})
		}
		if reply = m.progress(w); reply.Code == locktable.Queued {
			m.giveUp(w, locktable.Cancelled)
			m.promoteFreed()
			reply = w.outcome
		}
	} else if reply, run = m.judge(s, q.Target); run {
		reply = m.cancelled(s, q.Target, 0)
	}
	h := m.holds[reply.Token]
	made := reply.Code == locktable.Granted || reply.Code == locktable.Reentered
	if m.version > 1 && made && h != nil && h.client == s && !slices.Contains(h.names, q.Name) {
		return m.keep(s, q.Seq, locktable.Reply{Code: locktable.Invalid})
	}
	switch reply.Code { //nolint:exhaustive // every other outcome left nothing to end
	case locktable.Granted:
		m.settle(q.Name)
		if h := m.hold(q.Name, reply.Token); h != nil && m.valid(h) && (h.client == s || h.client == nil) {
			h.minUntil = 0
			m.giveBack(h)
		}
	case locktable.Reentered:
		if h := m.had(s, q.Name, reply.Token); h != nil {
			m.leave(h)
		}
		reply = m.cancelled(s, q.Target, reply.Token)
	}
	return m.keep(s, q.Seq, reply)
}

// cancelled makes a request end so, whatever it asks for.
func (m *Model) cancelled(s *client, seq, token uint64) locktable.Reply {
	r := locktable.Reply{Code: locktable.Cancelled, Index: m.index, Token: token}
	s.results[seq] = result{reply: r}
	return r
}

func (m *Model) setValue(q *locktable.SetValue) locktable.Reply {
	if len(q.Value) > locktable.ValueMax {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, run := m.request(&q.Request, "set a value", q.Token, q.Name)
	if !run {
		return reply
	}
	h := m.had(s, q.Name, q.Token)
	if h == nil {
		h = m.lease(q.Name, q.LeaseID, q.Token)
	}
	if h == nil {
		return m.keep(s, q.Seq, locktable.Reply{Code: locktable.NotHeld})
	}
	h.value = q.Value
	m.changed(h.names)
	return m.keep(s, q.Seq, locktable.Reply{Code: locktable.OK, Token: h.token})
}
