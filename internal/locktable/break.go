package locktable

import (
	"cmp"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// Break forcibly ends the hold with the given token, at an operator's request. It requires cluster
// version 3. It does not need a session and is safe to retry.
//
// If the hold belongs to a session, the holder is notified immediately and has the grace period to
// release the lock. When that period ends, the leader proposes an [EndBroken]. If the hold is a
// lease, it cannot be renewed beyond the grace period, and ends when it expires.
type Break struct {
	Header
	Name string
	// Token is the token of the hold that the operator inspected. It prevents a later hold from
	// being broken by mistake.
	Token uint64
	// By is the name of the operator, at most MaxOperatorLen bytes long.
	By string
	// Reason explains the break in at most MaxReasonLen bytes.
	Reason string
	// Grace is how long the holder has to release the lock, at most MaxBreakGrace.
	Grace time.Duration
	// Now makes the break immediate. The hold ends in this entry, even though the holder may still
	// assume that it holds the lock.
	Now bool
}

// EndBroken ends a hold that was marked by a [Break]. The leader proposes it once the holder can no
// longer assume that it holds the lock. It requires cluster version 3, and it is ignored if Term is
// not the term of its entry.
type EndBroken struct {
	Header
	Term  uint64
	Name  string
	Token uint64
}

const kindBreak kind = 16

func (*Break) kind() kind             { return kindBreak }
func (c *Break) apply(t *Table) Reply { return t.breakHold(c) }

func (c *Break) appendTo(b []byte) []byte {
	b = session.AppendBytes(b, c.Name)
	b = binary.AppendUvarint(b, c.Token)
	b = session.AppendBytes(session.AppendBytes(b, c.By), c.Reason)
	return session.AppendBool(session.AppendDuration(b, c.Grace), c.Now)
}

func (c *Break) read(r *reader) {
	c.Name = r.name()
	c.Token = r.Uint64()
	c.By = string(r.bytes())
	c.Reason = string(r.bytes())
	c.Grace, c.Now = r.Duration(), r.Bool()
}

const kindEndBroken kind = 17

func (*EndBroken) kind() kind             { return kindEndBroken }
func (c *EndBroken) apply(t *Table) Reply { return t.finishBreak(c) }

func (c *EndBroken) appendTo(b []byte) []byte {
	return binary.AppendUvarint(session.AppendBytes(binary.AppendUvarint(b, c.Term), c.Name), c.Token)
}

func (c *EndBroken) read(r *reader) {
	c.Term = r.Uint64()
	c.Name = r.name()
	c.Token = r.Uint64()
}

// BreakMark describes an operator's request to break a hold. By, Reason and Grace are copied from
// the [Break] command.
type BreakMark struct {
	By, Reason string
	Grace      time.Duration
	At         time.Duration // cluster time of the request
	// Account is the operator's authenticated identity, whereas By is self-reported. It is empty if
	// the command has no account or the cluster version is below 5.
	Account string
}

// newBreakMark returns the mark that cmd places on h. An operator who repeats a break to speed it
// up need not repeat the reason.
func (t *Table) newBreakMark(cmd *Break, h *hold) *BreakMark {
	b := &BreakMark{By: cmd.By, Reason: cmd.Reason, Grace: cmd.Grace, At: t.clock}
	if !t.breakKeepsAccountAndReason() {
		return b
	}
	if cmd.For != nil {
		b.Account = cmd.For.Name
	}
	if earlier := h.details().breakMark; earlier != nil && earlier.By == b.By && earlier.Account == b.Account {
		b.Reason = cmp.Or(b.Reason, earlier.Reason)
	}
	return b
}

// BrokenHold describes a session hold that was marked by a [Break] and awaits an [EndBroken].
type BrokenHold struct {
	Name    string // first name of the hold
	Token   uint64
	Session session.Ref
	TTL     time.Duration // TTL of the session
	BreakMark
}

// Breaking iterates over the holds that await an [EndBroken], in token order.
func (t *Table) Breaking() iter.Seq[BrokenHold] {
	return func(yield func(BrokenHold) bool) {
		for _, token := range slices.Sorted(maps.Keys(t.holds.broken)) {
			if !yield(t.holds.broken[token].brokenView()) {
				return
			}
		}
	}
}

func (h *hold) brokenView() BrokenHold {
	return BrokenHold{
		Name:      h.lock.name,
		Token:     h.token,
		Session:   h.session.Ref(),
		TTL:       h.session.Params().TTL,
		BreakMark: *h.details().breakMark,
	}
}

// BrokenHold returns the hold with the given token. If that hold does not await an [EndBroken], ok
// is false.
func (t *Table) BrokenHold(token uint64) (b BrokenHold, ok bool) {
	if h := t.holds.broken[token]; h != nil {
		return h.brokenView(), true
	}
	return BrokenHold{}, false
}

// BreakOf returns the pending break of the hold with the given name and token. If there is none, ok
// is false.
func (t *Table) BreakOf(name string, token uint64) (b BreakMark, ok bool) {
	l := t.locks.byName[name]
	if l == nil {
		return BreakMark{}, false
	}
	h := l.holder(token)
	if h == nil || h.details().breakMark == nil {
		return BreakMark{}, false
	}
	return *h.details().breakMark, true
}

// BrokenOf iterates over the holds of a live session that await an [EndBroken]. Servers call it for
// every new connection, so it scans either the session's holds or all broken holds, whichever are
// fewer.
func (t *Table) BrokenOf(id session.ID) iter.Seq[BrokenHold] {
	return func(yield func(BrokenHold) bool) {
		c := t.sessions.FindByID(id)
		if c == nil || len(t.holds.broken) == 0 {
			return
		}
		if c.Held.holds > len(t.holds.broken) {
			for b := range t.Breaking() {
				if b.Session == c.Ref() && !yield(b) {
					return
				}
			}
			return
		}
		for h := c.Held.firstHold; h != nil; h = h.next {
			if t.holds.broken[h.token] != nil && !yield(h.brokenView()) {
				return
			}
		}
	}
}

func (t *Table) breakHold(cmd *Break) Reply {
	h := t.findValidHold(cmd.Name, cmd.Token)
	if h == nil {
		r := Reply{Code: Gone}
		if l := t.locks.byName[cmd.Name]; l != nil {
			r.Token = t.newestHolder(l)
		}
		return r
	}
	if cmd.Now && h.extra != nil {
		h.extra.delay = 0
	}
	mark := t.newBreakMark(cmd, h)
	// A hold that is retained only for its minimum hold time has no holder, so no grace period
	// applies.
	if cmd.Now || h.isRetained() {
		mark.Grace = 0
		t.endBroken(h, mark)
		return Reply{Code: OK, Token: cmd.Token}
	}
	s := h.mutableDetails()
	if s.breakMark != nil && s.breakMark.At+s.breakMark.Grace <= t.clock+cmd.Grace {
		return Reply{Code: OK, Token: cmd.Token} // An earlier break ends the hold at least as soon.
	}
	s.breakMark = mark
	t.holds.indexBroken(h)
	t.touch(h)
	t.addDirtyBytes(len(mark.By) + len(mark.Reason) + len(mark.Account))
	for l := range h.locks {
		t.out.addEffect(Effect{Kind: Breaking, Session: h.sessionRef(), Name: l.name, Token: h.token})
	}
	t.out.emitHoldEvent(BreakStarted, h, NotEnded, t.now, nil)
	if h.isShard() {
		t.stopBrokenShard(h)
	}
	return Reply{Code: OK, Token: cmd.Token}
}

// findValidHold returns the valid hold with the given name and token, or nil.
func (t *Table) findValidHold(name string, token uint64) *hold {
	l := t.findLock(name)
	if l == nil {
		return nil
	}
	if h := l.holder(token); h != nil && t.isValid(h) {
		return h
	}
	return nil
}

func (t *Table) finishBreak(cmd *EndBroken) Reply {
	h := t.findValidHold(cmd.Name, cmd.Token)
	if h == nil || t.holds.broken[h.token] == nil {
		return Reply{Code: Gone}
	}
	t.endBroken(h, h.details().breakMark)
	return Reply{Code: OK, Token: cmd.Token}
}

// endBroken ends a broken hold that its holder has not released.
func (t *Table) endBroken(h *hold, mark *BreakMark) {
	if h.session != nil {
		t.out.notifyRevoked(h, Broken)
		t.recordRevocation(h, mark)
	}
	first := len(t.out.events)
	t.endHold(h, Broken, t.clock)
	// An immediate break adds its mark only to the events. Storing it in the hold would change the
	// cost of the entry, which must be the same in older builds.
	t.out.setBroken(first, mark)
	t.processFreed()
}

// renewalExceedsGrace reports whether the lease is being broken and a renewal for ttl would extend
// it beyond the grace period.
func (t *Table) renewalExceedsGrace(h *hold, ttl time.Duration) bool {
	b := h.details().breakMark
	return b != nil && addSaturating(t.clock, ttl) > addSaturating(b.At, b.Grace)
}
