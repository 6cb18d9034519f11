package acceptance

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
)

const (
	// endedClaimRetention is how long the oracle keeps checking ValidUntil after a hold has ended.
	endedClaimRetention = 1500 * time.Millisecond
	// timerSlack is the resolution of the timers that end a hold's context.
	timerSlack = 2 * time.Millisecond
)

// validity is the interface shared by locks, leases and HTTP leases. Once Err has returned an
// error, it never returns nil again.
type validity interface {
	Err() error
	ValidUntil() time.Time
}

// gracePeriodValidity treats a lock as valid during the grace period of a break. With StopOnBreak,
// the lock's own Err method reports the break immediately, but the holder may continue its work
// until ValidUntil.
type gracePeriodValidity struct {
	validity
	ended atomic.Bool
}

func (g *gracePeriodValidity) Err() error {
	err := g.validity.Err()
	broken, ok := errors.AsType[*client.BrokenError](err)
	if err == nil || ok && !broken.Until.IsZero() && !g.ended.Load() && time.Now().Before(g.ValidUntil()) {
		return nil
	}
	g.ended.Store(true)
	return err
}

// claim is a hold from the client's point of view.
type claim struct {
	request
	hold   validity
	done   <-chan struct{} // Done channel of the hold's context, or nil.
	host   string
	token  uint64
	slot   int           // Lowest slot number of the first name, or -1.
	ttl    time.Duration // Maximum validity after break --now.
	parent *claim        // The hold under whose context it was requested.
	// previous is the result of the previous hold, or nil if the client did not receive the grant.
	previous *client.Result

	// The fields below are guarded by oracle.mu.
	// endedAt is the time at which checkAll first found the hold invalid.
	endedAt time.Time
	// finalValidUntil is the value of ValidUntil at endedAt.
	finalValidUntil time.Time
}

func (c *claim) String() string {
	return fmt.Sprintf("%s's %v hold of %v with token %d", c.host, c.mode, c.names, c.token)
}

// root returns the outermost ancestor of c that has the same token, which is the case when c is a
// reentrant acquisition. It returns c if there is no such ancestor.
func (c *claim) root() *claim {
	root := c
	for p := c.parent; p != nil; p = p.parent {
		if p.token == c.token {
			root = p
		}
	}
	return root
}

// newestToken returns the highest token that a client has received. A request that starts later
// must be granted a higher one.
func (o *oracle) newestToken() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.highestToken
}

// register starts monitoring a hold that was just returned to a client.
func (o *oracle) register(c *claim) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w.trace("client: %v starts", c)
	reentered := c.root() != c
	o.w.countIf(reentered, "re-entry")
	if c.token <= c.prevToken && !reentered {
		o.w.fail("token order", c.names[0], "%v was requested after a client had received token %d", c, c.prevToken)
	}
	o.highestToken = max(o.highestToken, c.token)
	for _, name := range c.names {
		o.highestTokens[name] = max(o.highestTokens[name], c.token)
	}
	o.claims = append(o.claims, c)
	if c.minHold > 0 {
		o.minHoldClaims = append(o.minHoldClaims, c)
	}
	o.checkGrant(c)
	if c.hold.Err() != nil {
		return
	}
	o.checkLive(c)
	// Any other claim that is valid now was also valid when c was checked above, so it overlaps
	// with c.
	for _, name := range c.names {
		o.checkOverlap(name, o.validClaims(name))
	}
}

// validClaims returns the valid claims on a name. The caller holds mu.
func (o *oracle) validClaims(name string) (valid []*claim) {
	for _, c := range o.claims {
		if slices.Contains(c.names, name) && c.hold.Err() == nil {
			valid = append(valid, c)
		}
	}
	return valid
}

// unregister stops monitoring a lease whose holder passes the lease to another client.
func (o *oracle) unregister(c *claim) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w.trace("client: %v is offered to other clients", c)
	o.claims = slices.DeleteFunc(o.claims, func(other *claim) bool { return other == c })
}

// checkAll checks every claim and watcher. All other goroutines must be blocked.
func (o *oracle) checkAll() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.claims {
		o.checkValidity(c)
	}
	o.claims = slices.DeleteFunc(o.claims, func(c *claim) bool {
		return !c.endedAt.IsZero() && time.Since(c.endedAt) > endedClaimRetention
	})
	for _, watcher := range o.watchers {
		watcher.check()
	}
}

// checkGrant compares a new claim with the log.
func (o *oracle) checkGrant(c *claim) {
	g := o.grants[c.token]
	switch {
	case g == nil:
		o.w.fail("wrong grant", c.names[0], "%v is not in the log", c)
	case g.mode != c.mode || !slices.Equal(sorted(g.names), sorted(c.names)):
		o.w.fail("wrong grant", c.names[0], "%v is a %v hold of %v in the log", c, g.mode, g.names)
	case g.isCandidate != c.isCandidate && c.root() == c:
		o.w.fail("origin", c.names[0], "%v has candidate %t in the log", c, g.isCandidate)
	default:
		o.checkPrevious(c, g)
		o.w.countIf(len(c.names) > 1, "several names")
		o.w.countIf(c.slotCount > 1, "several slots")
	}
}

func sorted(names []string) []string { return slices.Sorted(slices.Values(names)) }

func (o *oracle) checkValidity(c *claim) {
	contextOpen := c.done != nil
	select {
	case <-c.done:
		contextOpen = false
	default:
	}
	now, until := time.Now(), c.hold.ValidUntil()
	if contextOpen && now.Sub(until) > timerSlack {
		o.w.fail("context", c.names[0], "the context of %v is open %v after ValidUntil", c, now.Sub(until))
	}
	switch err := c.hold.Err(); {
	case err == nil:
		o.checkLive(c)
	case c.endedAt.IsZero():
		c.endedAt, c.finalValidUntil = now, until
		o.w.trace("client: %v has ended: %v", c, err)
		o.checkBreakError(c, err)
	case until.After(c.finalValidUntil):
		o.w.fail("ValidUntil", c.names[0], "ValidUntil of %v advanced by %v after the hold had ended (%v)",
			c, until.Sub(c.finalValidUntil), err)
	}
}

// checkLive checks that the log has not ended a hold that its client still considers valid. The
// exception is a hold that was ended with "lockd break --now", which may remain valid for up to one
// TTL.
func (o *oracle) checkLive(c *claim) {
	g := o.grants[c.token]
	if g != nil && g.isKey && g.restoredAt.IsZero() {
		o.checkKeyDeadline(c)
	}
	if g == nil || g.endedAt.IsZero() || g.brokenNow && time.Since(g.endedAt) <= c.ttl {
		return
	}
	if !g.restoredAt.IsZero() && !g.endedAt.Before(g.restoredAt) {
		return // The embargo protects the holder instead, which checkOverlap verifies.
	}
	reason := g.endReason.String()
	if g.brokenNow {
		reason = "broken with --now"
	}
	o.w.fail("valid after "+reason, c.names[0], "%v (TTL %v) is valid %v after the log ended it",
		c, c.ttl, time.Since(g.endedAt))
}

// checkOverlap checks that simultaneous claims are compatible. Claims that were broken with --now
// are exempt here; checkLive limits how long they last.
func (o *oracle) checkOverlap(name string, claims []*claim) {
	var holders []*claim
	usedSlots, limit := 0, 0
	for _, c := range claims {
		g := o.grants[c.token]
		isSameHold := func(other *claim) bool {
			return other.root() == c.root() || c.isLease && other.token == c.token && other.mode == c.mode
		}
		if g == nil || g.brokenNow || slices.ContainsFunc(holders, isSameHold) {
			continue
		}
		for _, other := range holders {
			o.checkPair(name, other, c)
		}
		holders = append(holders, c)
		usedSlots, limit = usedSlots+max(c.slotCount, 1), max(limit, g.limits[name])
	}
	if len(holders) > 1 && holders[0].mode == client.ModeSlot && usedSlots > limit {
		o.w.fail("too many slots", name, "%d slots are held, but the limit is %d for %s: %v",
			usedSlots, limit, name, holders)
	}
	for _, c := range holders {
		if c.mode != client.ModeSlot || o.wasResized[name] {
			continue
		}
		o.w.countIf(c.slotLimit != holders[0].slotLimit, "holders with different limits")
		if usedSlots > c.slotLimit || (c.names[0] == name && c.slot >= c.slotLimit) {
			o.w.fail("own limit", name, "%v has the limit %d and slot %d, and %d slots of %s are held: %v",
				c, c.slotLimit, c.slot, usedSlots, name, holders)
		}
	}
}

func (o *oracle) checkPair(name string, a, b *claim) {
	switch {
	case a.mode != b.mode || a.mode == client.ModeExclusive:
		o.w.fail("two holders", name, "%v and %v are valid at the same time", a, b)
	case a.mode == client.ModeShared:
		o.w.count("readers together")
	case a.slot >= 0 && a.slot == b.slot && a.names[0] == b.names[0]:
		o.w.fail("slot number", name, "%v and %v both have slot %d", a, b, a.slot)
	default:
		o.w.count("slot holders together")
	}
}

// checkMinimumHolds checks that no conflicting hold started within a minimum hold time. A break or
// a handover cancels the minimum, and a run of a job has a period instead.
func (o *oracle) checkMinimumHolds() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.minHoldClaims {
		g := o.grants[c.token]
		if g == nil || g.broken || g.handover || c.mode == client.ModeSlot {
			continue
		}
		if g.run.hasPeriod() && g.endedRetained {
			o.w.fail("minimum hold", c.names[0], "%v is a run, but was retained", c)
		}
		if g.run.mayHavePeriod {
			continue
		}
		o.w.count("minimum hold")
		for _, next := range o.grants {
			conflicts := next.token > g.token && next.token != g.successor && slices.Contains(next.names, c.names[0]) &&
				(next.mode != client.ModeShared || g.mode != client.ModeShared)
			// Cluster time stops while there is no leader, and an entry can be applied long after
			// its timestamp. Either clock can therefore underestimate the duration of a hold, so
			// use the longer of the durations in cluster time and in fake time.
			elapsed := max(next.start.clock-g.start.clock, next.start.appliedAt.Sub(g.start.appliedAt))
			if conflicts && elapsed < c.minHold {
				o.w.fail("minimum hold", c.names[0], "token %d was granted %v after %v, whose minimum is %v",
					next.token, elapsed, c, c.minHold)
			}
		}
	}
}
