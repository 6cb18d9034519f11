package clientcore

import (
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// pruneMin is the number of revocations below which none is pruned.
	pruneMin = 64

	// unmatchedMax is how many revocations of tokens that were never granted may remain after
	// pruning, beyond one per outstanding request. Dropping one could leave two holders, so the
	// session ends instead.
	unmatchedMax = 1 << 16
)

// revocation records that the cluster has ended a hold or will end it. It can arrive before the
// response that grants or re-enters the hold, so it is kept while a request could still be
// granted its token.
type revocation struct {
	Revoked
	until    time.Duration // when a pending revocation ends the hold
	lastCall CallID        // later calls cannot be granted the token
	matched  bool          // the token was granted to a call, so only a re-entry can receive it again
}

// revoked handles a revocation. Nodes repeat it on each new connection and when a pending break
// takes effect.
func (l *ledger) revoked(core *Core, m Revoked) {
	until := core.now
	if m.Pending {
		until = core.validity.graceOver(core.now, m.Grace, core.cfg.TTL)
	}
	r := l.revocations[m.Token]
	switch {
	case r == nil:
		r = &revocation{lastCall: l.last}
		l.revocations[m.Token] = r
	case !r.Pending, m.Pending && r.until <= until:
		return
	}
	r.Revoked, r.until = m, until
	for _, c := range l.inOrder() {
		if c.token == m.Token {
			l.revoke(core, c, r)
		}
	}
	if len(l.revocations) > max(l.pruneAt, pruneMin) && l.prune() > unmatchedMax+l.asked+l.waits {
		core.lose(LossRevocations)
	}
}

// prune deletes the revocations that no call can need, and returns how many of the remaining ones
// are unmatched.
func (l *ledger) prune() (unmatched int) {
	inUse := make(map[uint64]bool)
	oldest, oldestUnqueued := CallID(math.MaxUint64), CallID(math.MaxUint64)
	for _, id := range slices.Sorted(maps.Keys(l.byID)) {
		switch c := l.byID[id]; {
		case c.heldToken() != 0:
			inUse[c.heldToken()] = true
		case !c.acquires():
		case c.state == queued: // a re-entry is never queued
			oldest = min(oldest, c.id)
		default:
			oldest, oldestUnqueued = min(oldest, c.id), min(oldestUnqueued, c.id)
		}
	}
	for _, token := range slices.Sorted(maps.Keys(l.revocations)) {
		switch r := l.revocations[token]; {
		case inUse[token]:
		case r.matched && r.lastCall < oldestUnqueued, r.lastCall < oldest:
			delete(l.revocations, token)
		case !r.matched:
			unmatched++
		}
	}
	l.pruneAt = 2 * len(l.revocations)
	return unmatched
}

// heldToken returns the token that the call holds or is releasing, or 0.
func (c *call) heldToken() uint64 { return max(c.token, c.op.Token) }

// revoke ends the hold of a call, or reports when it will end. Each level of a re-entered hold is
// a separate call.
func (l *ledger) revoke(core *Core, c *call, r *revocation) {
	r.matched = true
	switch {
	case c.state != held:
	case !r.Pending:
		l.drop(c)
		core.emit(Ended{Call: c.id, Token: c.token, Body: r.Body}) // also of one that was to be released: that is of no use any more
	default:
		if c.until == 0 {
			l.broken = append(l.broken, c)
		}
		c.until, c.why = r.until, r.Body
		core.emit(Breaking{Call: c.id, Token: c.token, Until: r.until - core.slept, Body: r.Body})
	}
}

// endBroken ends the holds whose grace is over. They can still be released.
func (l *ledger) endBroken(core *Core) {
	l.broken = slices.DeleteFunc(l.broken, func(c *call) bool {
		if c.state == held && core.now >= c.until {
			c.ended = true
			core.emit(Ended{Call: c.id, Token: c.token, Release: true, Body: c.why})
		}
		return c.state != held || c.ended
	})
}
