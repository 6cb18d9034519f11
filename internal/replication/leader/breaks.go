package leader

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// breakRetry is when the end of a broken hold is proposed again that was not applied.
const breakRetry = 500 * time.Millisecond

// endingMost is how many broken holds are ended at one time. The others come after them.
const endingMost = 64

// maxBreakDelay is how long after stamping a Break the leader may confirm keepalives without having
// applied it. A holder counts its grace from its last keepalive that was confirmed without the
// break, so its grace starts at most this long after the stamp.
const maxBreakDelay = 500 * time.Millisecond

// brokenHold is a hold that an operator has broken. Its holder ends it by itself, or the leader does when the holder cannot believe in it any more:
// the grace is over, and so is every validity that was confirmed before the break was applied here. A KeepAlive that is answered later tells its
// client of the break first.
type brokenHold struct {
	name     string
	token    uint64
	due      time.Duration // see session.Keeper.After
	proposed bool          // its end is on its way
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
		w.Pending, w.Next = true, w.Clock+locktable.GraceMax
	}
	return w
}

// breaks schedules the end of a broken hold after the longer of grace and the session's TTL. It
// keeps an earlier deadline.
func (c *Core) breaks(now time.Duration, b locktable.BrokenHold, grace time.Duration) {
	due := c.keeper.After(now, max(grace, b.TTL))
	i, known := c.findBroken(b.Token)
	if !known {
		c.broken = slices.Insert(c.broken, i, brokenHold{name: b.Name, token: b.Token, due: due})
		return
	}
	c.broken[i].due = min(c.broken[i].due, due)
}

// findBroken returns where a hold is in c.broken, or belongs.
func (c *Core) findBroken(token uint64) (i int, known bool) {
	return slices.BinarySearchFunc(c.broken, token, func(b brokenHold, token uint64) int { return cmp.Compare(b.token, token) })
}

// endBroken returns the commands that end the holds whose time is over, to be proposed now. Those that are gone are forgotten.
func (c *Core) endBroken(now time.Duration, table *locktable.Table) (ends []*locktable.EndBroken) {
	if len(c.broken) > 0 && now >= c.looked+breakRetry {
		c.looked = now
		c.broken = slices.DeleteFunc(c.broken, func(b brokenHold) bool {
			_, broken := table.BrokenHold(b.token)
			return !broken
		})
	}
	for i := range c.broken {
		if c.ending == endingMost {
			break
		}
		if b := &c.broken[i]; !b.proposed && c.keeper.Passed(b.due) {
			b.proposed = true
			c.ending++
			ends = append(ends, &locktable.EndBroken{Term: uint64(c.term), Name: b.name, Token: b.token})
		}
	}
	return ends
}

// EndBrokenOver tells that an EndBroken is applied or refused. If the hold is still there, it comes again.
func (c *Core) EndBrokenOver(now time.Duration, token uint64) {
	c.ending--
	if i, known := c.findBroken(token); known {
		c.broken[i].proposed, c.broken[i].due = false, c.keeper.After(now, breakRetry)
	}
}
