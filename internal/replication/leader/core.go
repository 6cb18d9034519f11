package leader

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Core is what a [Leader] decides in one term, and what it has under way, without a clock and goroutines. Nothing of it
// outlives the term. Every method that takes a time takes the node's monotonic one. It reads no clock and does no I/O, so that a simulator
// can drive it. It is not safe for concurrent use.
type Core struct {
	term   raft.Term
	keeper *session.Keeper
	served bool // its own first entry is applied
	over   bool

	turned   time.Duration             // when the last turn was taken
	rounds   int                       // quorum rounds on their way
	ticking  bool                      // a tick is on its way
	expiring bool                      // somebody proposes what is in due
	due      []session.Life            // to be expired
	expires  map[session.Life]struct{} // in due, or on their way
	broken   []brokenHold              // by token
	ending   int                       // EndBrokens on their way
	looked   time.Duration             // when it was looked which of them are gone

	proposedBreaks []time.Duration // when each graceful Break in flight was stamped, oldest first
}

// NewCore begins a leadership of a term.
func NewCore(term raft.Term, now time.Duration) *Core {
	return &Core{
		term: term, keeper: session.NewKeeper(uint64(term), now), turned: now,
		expires: make(map[session.Life]struct{}),
	}
}

// Term returns the term. Whatever the Core stamps or decides may be proposed in it and in no other.
func (c *Core) Term() raft.Term { return c.term }

// Serving reports whether its own first entry is applied, and it is not over.
func (c *Core) Serving() bool { return c.served && !c.over }

// Stamp returns the cluster time.
func (c *Core) Stamp(now time.Duration) time.Duration { return c.keeper.Stamp(now) }

// End ends it.
func (c *Core) End() {
	c.over = true
}

// serve starts the Keeper with the state at an entry of its own term.
func (c *Core) serve(now time.Duration, table *locktable.Table) {
	c.keeper.Start(now, table.Clock(), table.Lives())
	for b := range table.Breaking() {
		c.breaks(now, b, remainingGrace(table, b))
	}
	c.served = true
}

// Applied passes on to the Keeper what an entry did to the sessions.
func (c *Core) Applied(now time.Duration, a replica.Applied) {
	if !c.Serving() {
		return
	}
	for _, e := range a.Effects {
		switch e.Kind { //nolint:exhaustive // the others are not about sessions
		case locktable.Opened:
			if terms, _, ok := a.Table.Session(e.Session); ok {
				c.keeper.Opened(now, terms)
			}
		case locktable.Ended:
			c.keeper.Ended(e.Session)
		case locktable.Breaking:
			if b, ok := a.Table.BrokenHold(e.Token); ok {
				c.breaks(now, b, b.Grace)
			}
		}
	}
}

// KeepAlive takes in signs of life. They count from when they are taken in.
func (c *Core) KeepAlive(now time.Duration, kas []session.KeepAlive) {
	for _, ka := range kas {
		c.keeper.KeepAlive(now, ka)
	}
}

// Disconnected takes in that a node has seen the connections of sessions close.
func (c *Core) Disconnected(now time.Duration, node uint64, lives []session.Life) {
	for _, life := range lives {
		c.keeper.DisconnectedFrom(now, life, node)
	}
}

// Decision is what a turn has come to.
type Decision struct {
	session.Output
	Over     bool                   // the leadership is over: nothing else is set
	Clock    time.Duration          // cluster time
	Wait     time.Duration          // until the next turn
	Late     time.Duration          // since the last turn, if it was late
	Began    bool                   // the Keeper has just started
	Sessions int                    // with so many
	Expiring bool                   // somebody must propose what is due: see Due
	Broken   []*locktable.EndBroken // propose these, and tell EndBrokenOver of each
}

// Decide takes a turn: applied is the last entry that is applied here, and table as it is then. What it says is under way from here
// on, until RoundOver, Due and Settle, TickOver, or EndBrokenOver tell.
func (c *Core) Decide(now time.Duration, applied raft.Position, table *locktable.Table) (d Decision) {
	if c.over {
		d.Over = true
		return d
	}
	if by := now - c.turned; by > session.StallMax {
		d.Late = by
	}
	c.keeper.Turn(now)
	c.turned = now
	if !c.served && applied.Term == c.term {
		c.serve(now, table)
		d.Began = true
		_, d.Sessions, _ = table.Len()
	}
	d.Output = c.keeper.Output(now, uint64(applied.Index), c.work(table))
	if c.breakOverdue(now) {
		d.Round = 0 // the Keeper requests it again
	}
	d.Deserted = slices.DeleteFunc(slices.Clone(d.Deserted), func(life session.Life) bool {
		return table.Version() == locktable.VersionFirst || !table.OnlyWaits(life)
	})
	if c.Serving() {
		d.Broken = c.endBroken(now, table)
	}
	d.Clock, d.Wait = c.keeper.Stamp(now), d.Wake-now
	c.track(&d)
	return d
}

// track records what is about to begin, and drops what is still under way: the Keeper asks again.
func (c *Core) track(d *Decision) {
	if d.Round != 0 && c.rounds >= roundsMax {
		d.Round = 0
	}
	if d.Round != 0 {
		c.rounds++
	}
	d.Tick = d.Tick && !c.ticking
	c.ticking = c.ticking || d.Tick
	c.expire(d.Expire)
	d.Expiring = len(c.due) > 0 && !c.expiring
	c.expiring = c.expiring || d.Expiring
}

// RoundOver tells that the quorum round is over, and what the read index was if a quorum acknowledged it in this term.
func (c *Core) RoundOver(number uint64, index raft.Index, err error) {
	c.rounds--
	if err == nil && !c.over {
		c.keeper.RoundDone(number, uint64(index))
	}
}

// TickOver tells that the tick is applied or refused.
func (c *Core) TickOver() { c.ticking = false }

// expire puts lives in line to be expired, but for those that are there already.
func (c *Core) expire(lives []session.Life) {
	for _, life := range lives {
		if _, asked := c.expires[life]; !asked {
			c.expires[life] = struct{}{}
			c.due = append(c.due, life)
		}
	}
}

// Due returns the lives of the next Expire, to be proposed now and settled afterwards. When it returns none, nobody proposes any more,
// until a Decision says so again.
func (c *Core) Due() []session.Life {
	n := min(len(c.due), locktable.ExpireMax)
	some := c.due[:n:n]
	c.due = c.due[n:]
	c.expiring = len(some) > 0
	return some
}

// Settle forgets lives whose Expire is applied or refused: the Keeper knows whether they are to come again.
func (c *Core) Settle(lives []session.Life) {
	for _, life := range lives {
		delete(c.expires, life)
	}
}
