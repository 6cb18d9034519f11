package clientcore

import (
	"maps"
	"math"
	"slices"
	"sort"
	"time"
)

const (
	// minPruneThreshold is the minimum number of stored revocations that triggers pruning.
	minPruneThreshold = 64

	// maxUnmatched limits the number of stored revocations whose token has not been granted to any
	// call. The limit increases by one for each outstanding request. If pruning leaves more
	// revocations than the limit, the session ends, because dropping a revocation could leave a
	// lock with two holders.
	maxUnmatched = 1 << 16
)

// revocation records that the cluster has ended a hold or will end it. It can arrive before the
// response that grants or re-enters the hold. It is therefore kept as long as any outstanding
// request could still receive its token.
type revocation struct {
	Revoked
	until    time.Duration // when a pending revocation ends the hold
	lastCall CallID        // calls with a higher ID cannot be granted the token
	matched  bool          // the token was granted to a call, so only a re-entry can receive it again
}

// A pendingBreak ends the hold of a call at a deadline, unless the hold has ended before.
type pendingBreak struct {
	hold     *call
	deadline time.Duration
	body     any // body of the revocation, passed to the caller
}

// handleRevoked processes a revocation. Nodes resend it on each new connection and when a pending
// break takes effect.
func (t *callTable) handleRevoked(core *Core, m Revoked) {
	until := core.now
	if m.Pending {
		until = core.validity.breakDeadline(core.now, m.Grace, core.cfg.TTL)
	}
	r := t.revocations[m.Token]
	switch {
	case r == nil:
		r = &revocation{lastCall: t.lastID}
		t.revocations[m.Token] = r
	case !r.Pending, m.Pending && r.until <= until:
		return
	}
	r.Revoked, r.until = m, until
	for _, c := range t.entries(m.Token) {
		t.revoke(core, c, r)
	}
	// Pruning visits every call, so it waits for as many revocations.
	isDue := len(t.revocations) > max(t.pruneThreshold, len(t.byID), minPruneThreshold)
	if isDue && t.prune() > maxUnmatched+t.numSent+t.numQueued {
		core.loseSession(LossRevocations)
	}
}

// prune deletes the revocations that no call can need, and returns the number of remaining
// revocations whose token has not been granted to any call.
func (t *callTable) prune() (unmatched int) {
	inUse := make(map[uint64]bool)
	oldest, oldestUnqueued := CallID(math.MaxUint64), CallID(math.MaxUint64)
	for _, id := range slices.Sorted(maps.Keys(t.byID)) {
		switch c := t.byID[id]; {
		case c.heldToken() != 0:
			inUse[c.heldToken()] = true
		case !c.isAcquire():
		case c.state == queued: // a re-entry is never queued
			oldest = min(oldest, c.id)
		default:
			oldest, oldestUnqueued = min(oldest, c.id), min(oldestUnqueued, c.id)
		}
	}
	for _, token := range slices.Sorted(maps.Keys(t.revocations)) {
		switch r := t.revocations[token]; {
		case inUse[token]:
		case r.matched && r.lastCall < oldestUnqueued, r.lastCall < oldest:
			delete(t.revocations, token)
		case !r.matched:
			unmatched++
		}
	}
	t.pruneThreshold = 2 * len(t.revocations)
	return unmatched
}

// heldToken returns the token that the call holds or is releasing, or 0.
func (c *call) heldToken() uint64 { return max(c.token, c.op.Token) }

// revoke ends the hold of a held call, or reports when it will end.
func (t *callTable) revoke(core *Core, c *call, r *revocation) {
	r.matched = true
	if !r.Pending {
		t.drop(c)
		// Emit Ended even if endBroken already did so when the grace period expired. This second
		// effect reports that the hold no longer needs a release.
		core.emit(Ended{Call: c.id, Token: c.token, Body: r.Body})
		return
	}
	i := sort.Search(len(t.breaks), func(i int) bool { return t.breaks[i].deadline > r.until })
	t.breaks = slices.Insert(t.breaks, i, pendingBreak{hold: c, deadline: r.until, body: r.Body})
	core.emit(Breaking{Call: c.id, Token: c.token, Until: r.until - core.suspendOffset, Body: r.Body})
}

// endBroken ends the holds whose grace period has expired. They can still be released.
func (t *callTable) endBroken(core *Core) {
	for len(t.breaks) > 0 {
		b := t.breaks[0]
		if c := b.hold; c.state == held && !c.isOverdue {
			if core.now < b.deadline {
				return
			}
			c.isOverdue = true
			core.emit(Ended{Call: c.id, Token: c.token, NeedsRelease: true, Body: b.body})
		}
		t.breaks[0], t.breaks = pendingBreak{}, t.breaks[1:]
	}
}
