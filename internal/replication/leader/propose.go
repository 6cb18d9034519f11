package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Result is what became of a command.
type Result struct {
	Outcome *replica.Outcome
	At      raft.Position
}

// Proposal is a command on its way into the log. The caller sets Data and Then and submits it; once Then was told, it may submit it again.
type Proposal struct {
	Data []byte // the encoded command
	// Then is told that Result can be called. The loop of Raft tells it, so Decided must not block.
	Then interface{ Decided() }
	// Stamped is when Submit has stamped it.
	Stamped time.Time

	leader  *Leader // nil: it was submitted elsewhere
	breakIn *Core   // the term that tracks this graceful Break; nil for other commands
	done    raft.Result
	err     error
}

var _ raft.Waiter = (*Proposal)(nil)

// Submit stamps a command with cluster time, in place, and proposes it; o.Then is told when it is applied here, or when that is not to
// be expected any more. A node that has just been elected first waits for its own first entry. Submit does not block. After an error
// o.Then is told nothing, and the command has no effect: *raft.NotLeaderError, and those of raft.Node.Submit.
func (l *Leader) Submit(p *Proposal) error {
	p.leader = l
	l.mu.Lock()
	core := l.core
	switch {
	case core == nil:
		leader := l.leaderID
		l.mu.Unlock()
		return &raft.NotLeaderError{Leader: leader}
	case !core.Serving():
		l.early = append(l.early, p)
		l.mu.Unlock()
		return nil
	}
	p.Stamped = time.Now()
	now := p.Stamped.Sub(l.start)
	stamp := core.Stamp(now)
	if locktable.IsGracefulBreak(p.Data) {
		if err := core.AdmitBreak(now); err != nil {
			l.mu.Unlock()
			return err
		}
		p.breakIn = core
	}
	l.mu.Unlock()
	locktable.SetStamp(p.Data, stamp)
	err := l.o.Raft.Submit(raft.Proposal{Term: core.term, Data: p.Data}, p)
	if err != nil {
		p.untrackBreak()
	}
	return err
}

// untrackBreak records that the proposal, if it is a Break, is no longer in flight.
func (p *Proposal) untrackBreak() {
	if p.breakIn == nil {
		return
	}
	p.leader.mu.Lock()
	defer p.leader.mu.Unlock()
	p.breakIn.BreakDecided(p.Stamped.Sub(p.leader.start))
	p.breakIn = nil
}

// Proposed implements raft.Waiter.
func (p *Proposal) Proposed(done raft.Result, err error) {
	p.untrackBreak()
	p.done, p.err = done, err
	p.Then.Decided()
}

// Result tells, once, what became of a command that was decided. Errors that wrap raft.ErrUnknown leave open whether it takes effect;
// all others mean that it does not: *raft.NotLeaderError, and those of raft.Node.Propose.
func (p *Proposal) Result() (Result, error) {
	switch {
	case errors.Is(p.err, raft.ErrTermOver) && p.leader != nil:
		return Result{}, &raft.NotLeaderError{Leader: p.leader.whoLeads()}
	case p.err != nil:
		return Result{}, p.err
	}
	outcome, ok := p.done.Value.(*replica.Outcome)
	if !ok {
		return Result{}, fmt.Errorf("%w: entry %d has been applied without a result", raft.ErrUnknown, p.done.At.Index)
	}
	if p.leader != nil {
		p.leader.o.Events.command(outcome.Began.Sub(p.Stamped), outcome.Ended.Sub(outcome.Began))
	}
	return Result{Outcome: outcome, At: p.done.At}, nil
}

// submitEarly submits what came before the node served.
func (l *Leader) submitEarly() {
	l.mu.Lock()
	early := l.early
	l.early = nil
	l.mu.Unlock()
	for _, p := range early {
		if err := l.Submit(p); err != nil {
			p.Proposed(raft.Result{}, err)
		}
	}
}

// whoLeads returns the leader, if another node is known to lead.
func (l *Leader) whoLeads() raft.PeerID {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core != nil {
		return raft.PeerID{}
	}
	return l.leaderID
}

// Upgrade raises the cluster version, if this node leads the term, and returns when that is applied here. An error that wraps
// raft.ErrUnknown leaves open whether it takes effect.
func (l *Leader) Upgrade(ctx context.Context, term raft.Term, version uint64) error {
	l.mu.Lock()
	core := l.core
	leads := core != nil && core.Term() == term && core.Serving()
	l.mu.Unlock()
	if !leads {
		return &raft.NotLeaderError{Leader: l.whoLeads()}
	}
	return (&leadership{Leader: l, core: core}).propose(ctx, &locktable.Upgrade{Term: uint64(term), Version: version})
}

// propose proposes a command of the leader itself.
func (l *leadership) propose(ctx context.Context, cmd locktable.Command) error {
	data := locktable.Encode(cmd)
	l.mu.Lock()
	stamp := l.core.Stamp(l.now())
	l.mu.Unlock()
	locktable.SetStamp(data, stamp)
	_, err := l.o.Raft.Propose(ctx, raft.Proposal{Term: l.core.term, Own: true, Data: data})
	return err
}

// expire ends the sessions that are due, entry by entry, until none is left. What is refused the Keeper asks for again.
func (l *leadership) expire(ctx context.Context) {
	for {
		l.mu.Lock()
		lives := l.core.Due()
		l.mu.Unlock()
		if len(lives) == 0 {
			return
		}
		err := l.propose(ctx, &locktable.Expire{Term: uint64(l.core.term), Lives: lives})
		l.mu.Lock()
		l.core.Settle(lives)
		l.mu.Unlock()
		switch {
		case err == nil:
			l.o.Events.expired(len(lives))
		case ctx.Err() == nil:
			l.o.Logger.Warn("expired sessions could not be ended; it is tried again", "sessions", len(lives), "error", err)
		}
	}
}

// expireWaiters ends deserted sessions that only wait. Those that an error leaves live for their TTL, as they would without this.
func (l *leadership) expireWaiters(ctx context.Context, lives []session.Life) {
	for some := range slices.Chunk(lives, locktable.ExpireMax) {
		if err := l.propose(ctx, &locktable.Expire{Term: uint64(l.core.term), Lives: some, Waiters: true}); err != nil {
			return
		}
	}
}

// endBroken ends a hold that an operator has broken.
func (l *leadership) endBroken(ctx context.Context, end *locktable.EndBroken) {
	err := l.propose(ctx, end)
	l.mu.Lock()
	l.core.EndBrokenOver(l.now(), end.Token)
	l.mu.Unlock()
	signal(l.soon) // there may be more than are ended at one time
	if err != nil && ctx.Err() == nil {
		l.o.Logger.Warn("a broken hold could not be ended; it is tried again", "lock", end.Name, "token", end.Token, "error", err)
	}
}

// tick moves the cluster clock. When it is applied there may be more to do at once.
func (l *leadership) tick(ctx context.Context) {
	err := l.propose(ctx, &locktable.Tick{Term: uint64(l.core.term)})
	l.mu.Lock()
	l.core.TickOver()
	l.mu.Unlock()
	if err == nil {
		signal(l.wake)
	}
}

// round asks a quorum whether this node still leads. The question goes out after the Keeper asked for it. An answer is worth
// nothing if another leader may have given it.
func (l *leadership) round(ctx context.Context, number uint64) {
	began := time.Now()
	index, err := l.o.Raft.Read(ctx)
	if err == nil {
		err = l.stillLeads(ctx)
	}
	l.mu.Lock()
	l.core.RoundOver(number, index, err)
	l.mu.Unlock()
	if ctx.Err() == nil {
		l.o.Events.round(time.Since(began), err)
	}
	if err == nil {
		signal(l.soon)
	}
}

var errDeposed = errors.New("leader: the node does not lead this term any more")

func (l *leadership) stillLeads(ctx context.Context) error {
	s, _, err := l.o.Raft.Status(ctx)
	if err == nil && (s.Role != raft.Leader || s.Term != l.core.term) {
		err = errDeposed
	}
	return err
}

// resign gives leadership to a node whose loop is on time.
func (l *leadership) resign(ctx context.Context) {
	l.o.Events.unfit()
	err := l.o.Raft.Transfer(ctx, raft.PeerID{})
	if ctx.Err() == nil {
		l.o.Logger.Warn("this node is too slow to lead, and hands over", "term", l.core.term, "error", err)
	}
}
