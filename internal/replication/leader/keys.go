package leader

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
)

// maxUptimeLag is the most by which Time.Uptime stays behind the wall clock.
const maxUptimeLag = 100 * time.Millisecond

// Time is a reading of the leader's clocks.
type Time struct {
	Term raft.Term
	// Uptime is the leader's monotonic time, which is comparable only within a term. Unlike the
	// cluster time, it advances while the leader is paused or its host is suspended.
	Uptime time.Duration
	Clock  time.Duration // cluster time
	// SteppedTo is the Uptime after its latest step in this term, or 0. The difference between
	// Uptime and a lower reading than this overstates the elapsed time.
	SteppedTo time.Duration
}

// Now returns the current time. It returns false unless the node is the leader and is serving.
func (l *Leader) Now() (Time, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil || !l.core.Serving() {
		return Time{}, false
	}
	now := l.now()
	return Time{Term: l.core.term, Uptime: l.uptime(now), Clock: l.core.Stamp(now), SteppedTo: l.steppedTo}, true
}

// uptime converts the time of the Core to a Time.Uptime. Each term starts at the wall-clock time,
// because gateways compute a key's age from the uptimes of two leaders. A restored cluster can also
// repeat a term, and the old leader's deadlines must not lie far in its future.
func (l *Leader) uptime(now time.Duration) time.Duration {
	return l.uptimeOffset + now + l.clock.Suspended()
}

// uptimeLagLocked returns how far the uptime is behind the wall clock. It reads the wall clock
// first, so that a pause between the readings cannot increase the result.
func (l *Leader) uptimeLagLocked() time.Duration {
	wall := time.Duration(max(l.opts.LocalClock().UnixNano(), 0))
	return wall - l.uptime(l.now())
}

// followWallClockLocked steps the uptime forward with the wall clock, or this term's keys would
// seem too old under the next leader. A step back would extend the deadlines of guarded commands.
func (l *Leader) followWallClockLocked() {
	if lag := l.uptimeLagLocked(); lag > maxUptimeLag {
		l.uptimeOffset += lag
		l.steppedTo = l.uptime(l.now())
	}
}

// A keyChange is a guarded UpdateKeys command that has met its deadline, but has not been applied.
// Its sender may have given up, so a read that overtook it would make it take effect late.
type keyChange struct {
	cmd    *locktable.UpdateKeys
	copies int           // proposals in flight, including retries; 0 once done is closed
	done   chan struct{} // closed when a copy has been applied, or all copies have failed
}

// keyChanges lists the changes in flight by lock name.
type keyChanges map[string][]*keyChange

// add records a proposal of cmd, which must have a key.
func (m keyChanges) add(cmd *locktable.UpdateKeys) *keyChange {
	for _, c := range m[cmd.Keys[0].Name] {
		if cmd.Seq != 0 && c.cmd.Seq == cmd.Seq && c.cmd.Session == cmd.Session {
			c.copies++
			return c
		}
	}
	c := &keyChange{cmd: cmd, copies: 1, done: make(chan struct{})}
	for i := range cmd.Keys {
		name := cmd.Keys[i].Name
		m[name] = append(m[name], c)
	}
	return c
}

// remove records the end of a proposal of c. If isFinal is set, other copies can have no effect.
func (m keyChanges) remove(c *keyChange, isFinal bool) {
	if c.copies == 0 {
		return
	}
	c.copies--
	if c.copies > 0 && !isFinal {
		return
	}
	c.copies = 0
	close(c.done)
	for i := range c.cmd.Keys {
		name := c.cmd.Keys[i].Name
		m[name] = slices.DeleteFunc(m[name], func(other *keyChange) bool { return other == c })
		if len(m[name]) == 0 {
			delete(m, name)
		}
	}
}

// admitKeysLocked stamps the command of p. Unless it is late, it is tracked until it is applied.
func (l *Leader) admitKeysLocked(p *Proposal, cmd *locktable.UpdateKeys, now time.Duration) {
	cmd.Received = l.uptime(now)
	locktable.SetReceived(p.Data, cmd.Received)
	if !cmd.IsLate(uint64(l.core.term)) && len(cmd.Keys) > 0 {
		p.keyChange = l.keyChanges.add(cmd)
	}
}

// untrackKeys records that the proposal, if it changes keys, is no longer in flight.
func (p *Proposal) untrackKeys(result raft.Result) {
	if p.keyChange == nil {
		return
	}
	outcome, isApplied := result.Value.(*replica.Outcome)
	p.leader.mu.Lock()
	defer p.leader.mu.Unlock()
	p.leader.keyChanges.remove(p.keyChange, isApplied && outcome.Reply.Code != locktable.WindowFull)
	p.keyChange = nil
}

// AwaitKey blocks until the guarded changes of the named lock that this node has already proposed
// are no longer in flight. Unless the term has ended, they have then been applied or never will be.
func (l *Leader) AwaitKey(ctx context.Context, name string) error {
	l.mu.Lock()
	changes := slices.Clone(l.keyChanges[name])
	l.mu.Unlock()
	l.opts.State.View(func(t *locktable.Table) {
		// A retry may have arrived just after the first copy was applied.
		changes = slices.DeleteFunc(changes, func(c *keyChange) bool { return t.IsDuplicate(c.cmd) })
	})
	for _, c := range changes {
		select {
		case <-c.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
