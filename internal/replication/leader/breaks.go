package leader

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// breakRetryDelay is the delay before a failed EndBroken command is proposed again.
const breakRetryDelay = 500 * time.Millisecond

// maxEndsInFlight limits the number of EndBroken commands in flight.
const maxEndsInFlight = 64

// maxBreakDelay limits the cluster time that passes while a Break command is proposed but not yet
// applied. A holder measures its grace period from the last keepalive response that did not report
// the break. Because of this limit, the holder's grace period starts at most maxBreakDelay after
// the timestamp of the Break.
const maxBreakDelay = 500 * time.Millisecond

// proposedBreak is a graceful Break in flight.
type proposedBreak struct {
	at    time.Duration // monotonic time of the proposal
	stamp time.Duration
}

// brokenHold is a hold that an operator has broken, that is, requested to end. Either the holder
// releases it, or the leader ends it once the holder can no longer rely on it.
//
// The leader waits for two conditions. The grace period must have passed, and so must the TTL of
// every keepalive that the leader confirmed before it applied the break. Later keepalives do not
// extend the hold, because the client is notified of the break before it receives their responses.
type brokenHold struct {
	name     string
	token    uint64
	deadline time.Duration // computed by session.Keeper.After
	proposed bool          // an EndBroken is in flight
}

// AdmitBreak records that a graceful Break (without Now) is proposed at the given time. The caller
// must pass the same time to BreakDecided when the command has been applied or has failed.
//
// It returns [raft.ErrBusy] while an earlier Break is overdue, because a stream of slow breaks
// would otherwise keep the cluster time from advancing.
func (c *Core) AdmitBreak(at time.Duration) error {
	if len(c.proposedBreaks) > 0 && at-c.proposedBreaks[0].at > maxBreakDelay {
		return raft.ErrBusy
	}
	c.proposedBreaks = append(c.proposedBreaks, proposedBreak{at, c.Stamp(at)})
	return nil
}

// BreakDecided removes the record that AdmitBreak made.
func (c *Core) BreakDecided(at time.Duration) {
	if i := slices.IndexFunc(c.proposedBreaks, func(b proposedBreak) bool { return b.at == at }); i >= 0 {
		c.proposedBreaks = slices.Delete(c.proposedBreaks, i, i+1)
	}
}

// pauseForBreak enforces maxBreakDelay by pausing the cluster time. Withholding keepalive responses
// instead would cost every session its locks during a disk stall.
func (c *Core) pauseForBreak(now time.Duration) {
	// The time between the last call and BreakDecided is counted too.
	const margin = 2 * session.MaxCountedInterval
	if len(c.proposedBreaks) > 0 {
		c.keeper.LimitStamp(now, c.proposedBreaks[0].stamp+maxBreakDelay-margin)
	}
}

// remainingGrace returns an upper bound on the remaining grace period of a hold that was broken in
// an earlier term. It is an upper bound because cluster time never runs ahead of real time. For the state
// of an earlier release, it returns the full grace period, because the previous leader may not have
// enforced maxBreakDelay.
func remainingGrace(table *locktable.Table, b locktable.BrokenHold) time.Duration {
	if table.Version() < locktable.MinVersion {
		return b.Grace
	}
	return min(b.Grace, b.At+maxBreakDelay+b.Grace-table.Clock())
}

// pendingWork returns the table's pending work. While a broken hold exists, it also requests
// periodic Tick commands. They record the cluster time in the log, so that the next leader can
// determine how much of the grace period has passed.
func (c *Core) pendingWork(table *locktable.Table) session.Work {
	w := table.Work()
	if !w.Pending && len(c.brokenHolds) > 0 {
		w.Pending, w.Next = true, w.Clock+locktable.MaxBreakGrace
	}
	return w
}

// scheduleEnd schedules the end of a broken hold after the longer of grace and the session's TTL.
// If the hold already has an earlier deadline, that deadline is kept.
func (c *Core) scheduleEnd(now time.Duration, b locktable.BrokenHold, grace time.Duration) {
	deadline := c.keeper.After(now, max(grace, b.TTL))
	i, found := c.findBroken(b.Token)
	if !found {
		c.brokenHolds = slices.Insert(c.brokenHolds, i, brokenHold{name: b.Name, token: b.Token, deadline: deadline})
		return
	}
	c.brokenHolds[i].deadline = min(c.brokenHolds[i].deadline, deadline)
}

// findBroken returns the position of a hold in c.brokenHolds, or the position to insert it at.
func (c *Core) findBroken(token uint64) (i int, found bool) {
	return slices.BinarySearchFunc(c.brokenHolds, token,
		func(b brokenHold, token uint64) int { return cmp.Compare(b.token, token) })
}

// dueBrokenHolds returns the commands to propose for the broken holds whose deadline has passed. It
// also periodically removes the holds that have already ended.
func (c *Core) dueBrokenHolds(now time.Duration, table *locktable.Table) (ends []*locktable.EndBroken) {
	if len(c.brokenHolds) > 0 && now >= c.lastPrune+breakRetryDelay {
		c.lastPrune = now
		c.brokenHolds = slices.DeleteFunc(c.brokenHolds, func(b brokenHold) bool {
			_, broken := table.BrokenHold(b.token)
			return !broken
		})
	}
	for i := range c.brokenHolds {
		if c.endsInFlight == maxEndsInFlight {
			break
		}
		if b := &c.brokenHolds[i]; !b.proposed && c.keeper.Passed(b.deadline) {
			b.proposed = true
			c.endsInFlight++
			ends = append(ends, &locktable.EndBroken{Term: uint64(c.term), Name: b.name, Token: b.token})
		}
	}
	return ends
}

// EndBrokenDone records that an EndBroken command was applied or rejected. If the hold still
// exists, the command is retried.
func (c *Core) EndBrokenDone(now time.Duration, token uint64) {
	c.endsInFlight--
	if i, found := c.findBroken(token); found {
		c.brokenHolds[i].proposed, c.brokenHolds[i].deadline = false, c.keeper.After(now, breakRetryDelay)
	}
}
