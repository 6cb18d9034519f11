package locktable

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// BreakMark says who breaks a hold.
type BreakMark struct {
	By, Reason string
	Grace      time.Duration
	At         time.Duration // cluster time at which it was asked for
}

// BrokenHold is a hold of a session that waits for its EndBroken.
type BrokenHold struct {
	Name    string // the first of its names
	Token   uint64
	Session session.Life
	TTL     time.Duration // of its session
	BreakMark
}

// Breaking iterates over the holds that wait for an EndBroken, in the order of their tokens.
func (t *Table) Breaking() iter.Seq[BrokenHold] {
	return func(yield func(BrokenHold) bool) {
		for _, token := range slices.Sorted(maps.Keys(t.broken)) {
			if !yield(t.broken[token].breaking()) {
				return
			}
		}
	}
}

func (h *hold) breaking() BrokenHold {
	return BrokenHold{Name: h.lock.name, Token: h.token, Session: h.client.Life(), TTL: h.client.Terms().TTL, BreakMark: *h.steered().broken}
}

// BrokenHold returns the hold of a token; ok is false if it does not wait for an EndBroken.
func (t *Table) BrokenHold(token uint64) (b BrokenHold, ok bool) {
	if h := t.broken[token]; h != nil {
		return h.breaking(), true
	}
	return BrokenHold{}, false
}

// BreakOf returns who breaks the hold of a name and token; ok is false if nobody does.
func (t *Table) BreakOf(name string, token uint64) (b BreakMark, ok bool) {
	l := t.locks[name]
	if l == nil {
		return BreakMark{}, false
	}
	h := l.holder(token)
	if h == nil || h.steered().broken == nil {
		return BreakMark{}, false
	}
	return *h.steered().broken, true
}

// BrokenOf iterates over the holds of a living session that wait for their EndBroken. It looks at those of the session, or at all that wait for one,
// whichever are fewer: it is asked for each new connection.
func (t *Table) BrokenOf(id session.ID) iter.Seq[BrokenHold] {
	return func(yield func(BrokenHold) bool) {
		c := t.sessions.Named(id)
		if c == nil || len(t.broken) == 0 {
			return
		}
		if c.Held.holds > len(t.broken) {
			for b := range t.Breaking() {
				if b.Session == c.Life() && !yield(b) {
					return
				}
			}
			return
		}
		for h := c.Held.firstHold; h != nil; h = h.next {
			if t.broken[h.token] != nil && !yield(h.breaking()) {
				return
			}
		}
	}
}

func (t *Table) breakHold(q *Break) Reply {
	h := t.holderOf(q.Name, q.Token)
	if h == nil {
		r := Reply{Code: Gone}
		if l := t.locks[q.Name]; l != nil {
			r.Token = t.newestHolder(l)
		}
		return r
	}
	if q.Now && h.extra != nil {
		h.extra.delay = 0
	}
	if h.retained() { // there is no holder to wait for
		h.steer().broken = &BreakMark{By: q.By, Reason: q.Reason, At: t.clock}
	}
	if q.Now || h.retained() {
		t.endBroken(h)
		return Reply{Code: OK, Token: q.Token}
	}
	s := h.steer()
	if s.broken != nil && s.broken.At+s.broken.Grace <= t.clock+q.Grace {
		return Reply{Code: OK, Token: q.Token} // it ends no sooner than it does anyway
	}
	s.broken = &BreakMark{By: q.By, Reason: q.Reason, Grace: q.Grace, At: t.clock}
	t.noteBroken(h)
	t.touch(h)
	t.grown(len(q.By) + len(q.Reason))
	for l := range h.locks {
		t.effect(Effect{Kind: Breaking, Session: h.life(), Name: l.name, Token: h.token})
	}
	t.tellHold(BreakBegan, h, NotEnded, t.now)
	return Reply{Code: OK, Token: q.Token}
}

// holderOf returns the valid hold of a name and token, or nil.
func (t *Table) holderOf(name string, token uint64) *hold {
	l := t.named(name)
	if l == nil {
		return nil
	}
	if h := l.holder(token); h != nil && t.valid(h) {
		return h
	}
	return nil
}

// noteBroken lets the leader find a hold whose end it has to propose. A lease ends by itself.
func (t *Table) noteBroken(h *hold) {
	if h.client == nil || h.steered().broken == nil {
		return
	}
	if t.broken == nil {
		t.broken = make(map[uint64]*hold)
	}
	t.broken[h.token] = h
}

func (t *Table) finishBreak(q *EndBroken) Reply {
	h := t.holderOf(q.Name, q.Token)
	if h == nil || t.broken[h.token] == nil {
		return Reply{Code: Gone}
	}
	t.endBroken(h)
	return Reply{Code: OK, Token: q.Token}
}

// endBroken ends a broken hold that its holder has not released.
func (t *Table) endBroken(h *hold) {
	if h.client != nil {
		t.revoked(h, Broken)
		t.recordRevocation(h)
	}
	t.end(h, Broken, t.clock)
	t.promoteFreed()
}

// refusesRenewal reports whether a lease may not be held for as long as this from now on, since somebody has broken it.
func (t *Table) refusesRenewal(h *hold, ttl time.Duration) bool {
	b := h.steered().broken
	return b != nil && addUntil(t.clock, ttl) > addUntil(b.At, b.Grace)
}
