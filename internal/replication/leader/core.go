package leader

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Core makes the decisions of a [Leader] for one term, and tracks the operations in flight. It does
// not read a clock, start goroutines or perform I/O, so a simulator can drive it. All now arguments
// are the node's monotonic time.
//
// A Core is not safe for concurrent use.
type Core struct {
	term    raft.Term
	keeper  *session.Keeper
	started bool // the first entry of the term has been applied
	ended   bool

	lastStep       time.Duration            // time of the last call to Decide
	roundsInFlight int                      // number of quorum rounds in flight
	tickInFlight   bool                     // a tick is in flight
	draining       bool                     // the caller is draining expireQueue
	expireQueue    []session.Ref            // sessions waiting for an Expire proposal
	expirePending  map[session.Ref]struct{} // sessions in expireQueue or in flight
	brokenHolds    []brokenHold             // sorted by token
	endsInFlight   int                      // number of EndBroken commands in flight
	lastPrune      time.Duration            // when brokenHolds was last pruned

	// plannedUntil is the cluster time of the next iteration or of the next deadline, whichever was
	// earlier at the last call to Decide.
	plannedUntil time.Duration

	// proposedBreaks lists each graceful Break (without Now) that is in flight, oldest first.
	proposedBreaks []proposedBreak
}

// NewCore returns a Core for a node that has become the leader of term.
func NewCore(term raft.Term, now time.Duration) *Core {
	return &Core{
		term: term, keeper: session.NewKeeper(uint64(term), now), lastStep: now,
		expirePending: make(map[session.Ref]struct{}),
	}
}

// Term returns the Core's term. A command that the Core has requested or timestamped may be
// proposed only in this term.
func (c *Core) Term() raft.Term { return c.term }

// Serving reports whether the first entry of the term has been applied and the term has not ended.
func (c *Core) Serving() bool { return c.started && !c.ended }

// Stamp returns the cluster time at now, for use as the timestamp of a command.
func (c *Core) Stamp(now time.Duration) time.Duration {
	c.pauseForBreak(now)
	return c.keeper.Stamp(now)
}

// End records that the node is no longer the leader of the Core's term.
func (c *Core) End() {
	c.ended = true
}

// serve starts the session.Keeper. The table must have applied an entry of the Core's term.
func (c *Core) serve(now time.Duration, table *locktable.Table) {
	c.keeper.Start(now, table.Clock(), table.LiveSessions())
	for b := range table.Breaking() {
		c.scheduleEnd(now, b, remainingGrace(table, b))
	}
	c.started = true
}

// Applied records the sessions that an entry opened or ended, and the holds that it broke.
func (c *Core) Applied(now time.Duration, a replica.Applied) {
	if !c.Serving() {
		return
	}
	for _, e := range a.Effects {
		switch e.Kind { //nolint:exhaustive // other effects do not concern the leader
		case locktable.Opened:
			if params, _, ok := a.Table.Session(e.Session); ok {
				c.keeper.Opened(now, params)
			}
		case locktable.Ended:
			c.keeper.Ended(e.Session)
		case locktable.Breaking:
			if b, ok := a.Table.BrokenHold(e.Token); ok {
				c.scheduleEnd(now, b, b.Grace)
			}
		}
	}
}

// KeepAlive records keepalives. Their TTL starts at now.
func (c *Core) KeepAlive(now time.Duration, keepAlives []session.KeepAlive) {
	for _, ka := range keepAlives {
		c.keeper.KeepAlive(now, ka)
	}
}

// Disconnected records that the connections of the given sessions to node have closed.
func (c *Core) Disconnected(now time.Duration, node uint64, refs []session.Ref) {
	for _, ref := range refs {
		c.keeper.DisconnectedFrom(now, ref, node)
	}
}

// Decision lists the actions that result from one iteration of the leader's loop.
type Decision struct {
	session.Output
	Ended bool          // the term has ended; no other field is set
	Clock time.Duration // cluster time
	Wait  time.Duration // time until the next iteration
	// Stall is the time since the last iteration if the loop stalled, and 0 otherwise.
	Stall       time.Duration
	Started     bool                   // the Keeper started in this iteration
	Sessions    int                    // number of live sessions, if Started is set
	StartExpiry bool                   // the caller must start calling NextExpireBatch
	Broken      []*locktable.EndBroken // commands to propose; call EndBrokenDone for each
}

// Decide runs one iteration. The applied argument is the last entry that this node has applied, and
// table is the state at that entry.
//
// The operations in the result count as in flight until the caller reports their completion with
// RoundDone, ExpireDone, TickDone or EndBrokenDone.
func (c *Core) Decide(now time.Duration, applied raft.Position, table *locktable.Table) (d Decision) {
	if c.ended {
		d.Ended = true
		return d
	}
	if elapsed := now - c.lastStep; elapsed > session.StallThreshold {
		d.Stall = elapsed
	}
	c.keeper.Step(now)
	c.pauseForBreak(now)
	c.lastStep = now
	if !c.started && applied.Term == c.term {
		c.serve(now, table)
		d.Started = true
		_, d.Sessions, _ = table.Len()
	}
	// Hide the work while a tick is in flight. The Keeper would otherwise request a tick that is
	// not proposed, and wait for it to be applied.
	var work session.Work
	if !c.tickInFlight {
		work = c.pendingWork(table)
	}
	d.Output = c.keeper.Output(now, uint64(applied.Index), work)
	// Deserted lists abandoned sessions, whose connections have closed. End one early only if it
	// waits for a lock and holds none.
	d.Deserted = slices.DeleteFunc(slices.Clone(d.Deserted), func(ref session.Ref) bool {
		return table.Version() < locktable.MinVersion || !table.OnlyWaits(ref)
	})
	if c.Serving() {
		d.Broken = c.dueBrokenHolds(now, table)
	}
	d.Clock, d.Wait = c.keeper.Stamp(now), d.Wake-now
	c.plannedUntil = d.Clock + d.Wait
	if work.Pending {
		c.plannedUntil = min(c.plannedUntil, work.Next)
	}
	c.track(&d)
	return d
}

// NeedsIteration reports whether the table has a new deadline that the last [Decision] would miss.
// If so, the caller should call Decide without waiting.
func (c *Core) NeedsIteration(table *locktable.Table) bool {
	work := table.Work()
	return c.Serving() && !c.tickInFlight && work.Pending && work.Next < c.plannedUntil
}

// track records the operations that d starts. It removes from d the operations that are already in
// flight or would exceed a limit; the Keeper requests them again if necessary.
func (c *Core) track(d *Decision) {
	if d.Round != 0 && c.roundsInFlight >= maxRounds {
		d.Round = 0
	}
	if d.Round != 0 {
		c.roundsInFlight++
	}
	c.tickInFlight = c.tickInFlight || d.Tick
	c.enqueueExpired(d.Expire)
	d.StartExpiry = len(c.expireQueue) > 0 && !c.draining
	c.draining = c.draining || d.StartExpiry
}

// RoundDone records the completion of a quorum round. If err is nil, a quorum acknowledged the
// round in this term, and index is its read index.
func (c *Core) RoundDone(number uint64, index raft.Index, err error) {
	c.roundsInFlight--
	if err == nil && !c.ended {
		c.keeper.RoundDone(number, uint64(index))
	}
}

// TickDone records that the Tick command was applied or rejected.
func (c *Core) TickDone() { c.tickInFlight = false }

// enqueueExpired adds sessions to the expiry queue, unless they are already queued or in flight.
func (c *Core) enqueueExpired(refs []session.Ref) {
	for _, ref := range refs {
		if _, pending := c.expirePending[ref]; !pending {
			c.expirePending[ref] = struct{}{}
			c.expireQueue = append(c.expireQueue, ref)
		}
	}
}

// NextExpireBatch returns the sessions for the next Expire command. The caller proposes the command
// and then calls ExpireDone. After an empty batch, the caller must not call NextExpireBatch again
// until a Decision has StartExpiry set.
func (c *Core) NextExpireBatch() []session.Ref {
	n := min(len(c.expireQueue), locktable.MaxExpireSessions)
	batch := c.expireQueue[:n:n]
	c.expireQueue = c.expireQueue[n:]
	c.draining = len(batch) > 0
	return batch
}

// ExpireDone records that an Expire command was applied or rejected. If a session still exists, the
// Keeper reports it as expired again.
func (c *Core) ExpireDone(refs []session.Ref) {
	for _, ref := range refs {
		delete(c.expirePending, ref)
	}
}
