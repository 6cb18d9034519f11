package leader

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// breakRetry is the delay before a failed EndBroken command is proposed again.
const breakRetry = 500 * time.Millisecond

// maxEndsInFlight limits the number of EndBroken commands in flight.
const maxEndsInFlight = 64

// maxBreakDelay is how long after stamping a Break the leader may confirm keepalives without having
// applied it. A holder counts its grace from its last keepalive that was confirmed without the
// break, so its grace starts at most this long after the stamp.
const maxBreakDelay = 500 * time.Millisecond

// brokenHold is a hold that an operator has broken. Either the holder releases it, or the leader
// ends it once the holder can no longer rely on it.
//
// That is the case when two periods have passed: the grace period, and every validity period that
// was confirmed before this node applied the break. Later keepalives do not extend the hold,
// because the client is notified of the break before it receives their responses.
type brokenHold struct {
	name     string
	token    uint64
	due      time.Duration // deadline from session.Keeper.After
	proposed bool          // an EndBroken is in flight
}

// AdmitBreak records that a graceful Break is stamped at the given time. The caller must pass the
// same time to BreakDecided when the entry has been applied or has failed.
//
// It returns [raft.ErrBusy] while an earlier Break is overdue. Otherwise a stream of slow breaks
// could pause keepalives until every session is lost.
func (c *Core) AdmitBreak(at time.Duration) error {
	if c.breakOverdue(at) {
		return raft.ErrBusy
	}
	c.proposedBreaks = append(c.proposedBreaks, at)
	return nil
}

// BreakDecided removes the record that AdmitBreak made.
func (c *Core) BreakDecided(at time.Duration) {
	if i := slices.Index(c.proposedBreaks, at); i >= 0 {
		c.proposedBreaks = slices.Delete(c.proposedBreaks, i, i+1)
	}
}

// breakOverdue reports whether a Break has been in flight for longer than maxBreakDelay. No quorum
// round may start then, because it would confirm keepalives with a read index before the break.
func (c *Core) breakOverdue(now time.Duration) bool {
	return len(c.proposedBreaks) > 0 && now-c.proposedBreaks[0] > maxBreakDelay
}

// remainingGrace returns how much of its grace the holder of a break from an earlier term may have
// left. Cluster time never runs ahead of real time, so the result is an upper bound. Before
// VersionMinHold, the previous leader may be a release that does not enforce maxBreakDelay.
func remainingGrace(table *locktable.Table, b locktable.BrokenHold) time.Duration {
	if table.Version() < locktable.VersionMinHold {
		return b.Grace
	}
	return min(b.Grace, b.At+maxBreakDelay+b.Grace-table.Clock())
}

// work returns the table's pending work. It also requests periodic ticks while a break is pending,
// so that the next leader can read from the log how much of the grace has passed.
func (c *Core) work(table *locktable.Table) session.Work {
	w := table.Work()
	if !w.Pending && len(c.broken) > 0 && table.Version() >= locktable.VersionMinHold {
		w.Pending, w.Next = true, w.Clock+locktable.MaxBreakGrace
	}
	return w
}

// scheduleEnd schedules the end of a broken hold after the longer of grace and the session's TTL.
// If the hold already has an earlier deadline, that deadline is kept.
func (c *Core) scheduleEnd(now time.Duration, b locktable.BrokenHold, grace time.Duration) {
	due := c.keeper.After(now, max(grace, b.TTL))
	i, found := c.findBroken(b.Token)
	if !found {
		c.broken = slices.Insert(c.broken, i, brokenHold{name: b.Name, token: b.Token, due: due})
		return
	}
	c.broken[i].due = min(c.broken[i].due, due)
}

// findBroken returns the position of a hold in c.broken, or the position at which to insert it.
func (c *Core) findBroken(token uint64) (i int, found bool) {
	return slices.BinarySearchFunc(
		c.broken,
		token,
		func(b brokenHold, token uint64) int { return cmp.Compare(b.token, token) },
	)
}

// dueBrokenHolds returns the commands to propose for the broken holds whose deadline has passed. It
// also periodically removes the holds that have already ended.
func (c *Core) dueBrokenHolds(now time.Duration, table *locktable.Table) (ends []*locktable.EndBroken) {
	if len(c.broken) > 0 && now >= c.lastPrune+breakRetry {
		c.lastPrune = now
		c.broken = slices.DeleteFunc(c.broken, func(b brokenHold) bool {
			_, broken := table.BrokenHold(b.token)
			return !broken
		})
	}
	for i := range c.broken {
		if c.endsInFlight == maxEndsInFlight {
			break
		}
		if b := &c.broken[i]; !b.proposed && c.keeper.Passed(b.due) {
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
		c.broken[i].proposed, c.broken[i].due = false, c.keeper.After(now, breakRetry)
	}
}
