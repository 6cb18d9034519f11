package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Result is the outcome of an applied command.
type Result struct {
	Outcome *replica.Outcome
	At      raft.Position
}

// A Proposal is a command to be appended to the log. The caller sets Data and Callback and passes
// the Proposal to Submit. It may reuse the Proposal after the callback has run.
type Proposal struct {
	Data []byte // the encoded command
	// Callback.Decided is called once the outcome is available from Result. It runs on the Raft
	// goroutine and must not block.
	Callback interface{ Decided() }
	// Stamped is the time at which Submit wrote the cluster time into the command.
	Stamped time.Time

	leader *Leader // nil if the proposal was not submitted through a Leader
	// breakCore is the Core that tracks this command if it is a graceful Break (without Now), and
	// nil otherwise.
	breakCore *Core
	keyChange *keyChange // nil unless the command is tracked in Leader.keyChanges
	result    raft.Result
	err       error
}

var _ raft.Waiter = (*Proposal)(nil)

// Submit writes the cluster time into p.Data and proposes the command, without blocking. It
// notifies p.Callback when the command has been applied on this node or the proposal has failed. A
// newly elected leader queues the command until it has applied the first entry of its term and
// raised the token counter.
//
// If Submit returns an error, the command has no effect and p.Callback is not notified. The error
// is a *raft.NotLeaderError or an error from raft.Node.Submit.
func (l *Leader) Submit(p *Proposal) error {
	p.leader = l
	keys := locktable.DecodeGuarded(p.Data)
	l.mu.Lock()
	core, stamped := l.core, time.Now()
	switch {
	case core == nil:
		leader := l.leaderID
		l.mu.Unlock()
		return &raft.NotLeaderError{Leader: leader}
	case !core.Serving() || l.mustRaiseLocked(stamped):
		l.queuedProposals = append(l.queuedProposals, p)
		l.mu.Unlock()
		sleep.Wake(l.wakeSoon)
		return nil
	}
	p.Stamped = stamped
	now := p.Stamped.Sub(l.clock.Start())
	stamp := core.Stamp(now)
	if locktable.IsGracefulBreak(p.Data) {
		if err := core.AdmitBreak(now); err != nil {
			l.mu.Unlock()
			return err
		}
		p.breakCore = core
	}
	if keys != nil {
		l.admitKeysLocked(p, keys, now)
	}
	l.mu.Unlock()
	locktable.SetStamp(p.Data, stamp)
	err := l.opts.Raft.Submit(raft.Proposal{Term: core.term, Data: p.Data}, p)
	if err != nil {
		p.untrackBreak()
		p.untrackKeys(raft.Result{})
	}
	return err
}

// untrackBreak records that the proposal, if it is a Break, is no longer in flight.
func (p *Proposal) untrackBreak() {
	if p.breakCore == nil {
		return
	}
	p.leader.mu.Lock()
	defer p.leader.mu.Unlock()
	p.breakCore.BreakDecided(p.Stamped.Sub(p.leader.clock.Start()))
	p.breakCore = nil
}

// Proposed implements raft.Waiter.
func (p *Proposal) Proposed(result raft.Result, err error) {
	p.untrackBreak()
	p.untrackKeys(result)
	p.result, p.err = result, err
	p.Callback.Decided()
}

// Result returns the outcome of the command. Call it once, after the callback has run.
//
// After an error that wraps raft.ErrUnknown, the command may or may not take effect. After any
// other error it has no effect; such an error is a *raft.NotLeaderError or an error from
// raft.Node.Propose.
func (p *Proposal) Result() (Result, error) {
	switch {
	case errors.Is(p.err, raft.ErrTermMismatch) && p.leader != nil:
		return Result{}, &raft.NotLeaderError{Leader: p.leader.otherLeader()}
	case p.err != nil:
		return Result{}, p.err
	}
	outcome, ok := p.result.Value.(*replica.Outcome)
	if !ok {
		return Result{}, fmt.Errorf("%w: entry %d was applied without a result", raft.ErrUnknown, p.result.At.Index)
	}
	if p.leader != nil {
		p.leader.opts.Events.command(outcome.Started.Sub(p.Stamped), outcome.Ended.Sub(outcome.Started))
	}
	return Result{Outcome: outcome, At: p.result.At}, nil
}

// Code returns the reply code of the command, or 0 if it was not applied. Call it after the
// callback has run.
func (p *Proposal) Code() locktable.Code {
	if outcome, ok := p.result.Value.(*replica.Outcome); ok {
		return outcome.Reply.Code
	}
	return 0
}

// submitQueued submits the proposals that Submit has queued.
func (l *Leader) submitQueued() {
	l.mu.Lock()
	queued := l.queuedProposals
	l.queuedProposals = nil
	l.mu.Unlock()
	for _, p := range queued {
		if err := l.Submit(p); err != nil {
			p.Proposed(raft.Result{}, err)
		}
	}
}

// otherLeader returns the ID of the leader if it is known to be another node, and the zero ID
// otherwise.
func (l *Leader) otherLeader() raft.PeerID {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core != nil {
		return raft.PeerID{}
	}
	return l.leaderID
}

// Upgrade raises the cluster version, and returns when this node has applied the change. The node
// must be the leader of term. After an error that wraps raft.ErrUnknown, the upgrade may or may not
// take effect.
func (l *Leader) Upgrade(ctx context.Context, term raft.Term, version uint64) error {
	l.mu.Lock()
	core := l.core
	isLeader := core != nil && core.Term() == term && core.Serving()
	l.mu.Unlock()
	if !isLeader {
		return &raft.NotLeaderError{Leader: l.otherLeader()}
	}
	return (&leadership{Leader: l, core: core}).propose(ctx, &locktable.Upgrade{Term: uint64(term), Version: version})
}

// propose stamps and proposes a command that originates on the leader.
func (l *leadership) propose(ctx context.Context, cmd locktable.Command) error {
	stamp, err := l.awaitStamp(ctx)
	if err != nil {
		return err
	}
	return l.proposeAt(ctx, cmd, stamp)
}

func (l *leadership) proposeAt(ctx context.Context, cmd locktable.Command, stamp time.Duration) error {
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, stamp)
	_, err := l.opts.Raft.Propose(ctx, raft.Proposal{Term: l.core.term, Own: true, Data: data})
	return err
}

// expire proposes Expire commands, one at a time, until the expiry queue is empty. If a command is
// rejected, the Keeper reports its sessions again.
func (l *leadership) expire(ctx context.Context) {
	for {
		l.mu.Lock()
		refs := l.core.NextExpireBatch()
		cmd := l.expireCommandLocked(refs)
		l.mu.Unlock()
		if len(refs) == 0 {
			return
		}
		err := l.propose(ctx, cmd)
		l.mu.Lock()
		l.core.ExpireDone(refs)
		l.mu.Unlock()
		switch {
		case err == nil:
			l.opts.Events.expired(len(refs))
		case ctx.Err() == nil:
			l.opts.Logger.Warn("failed to end expired sessions; will retry", "sessions", len(refs), "error", err)
		}
	}
}

// expireCommandLocked returns the command that ends expired sessions. It records whether each
// client was disconnected or unresponsive, except before the upgrade, when the table may reject
// options.
func (l *leadership) expireCommandLocked(refs []session.Ref) *locktable.Expire {
	cmd := &locktable.Expire{Term: uint64(l.core.term), Lives: refs}
	if l.isUpgraded {
		cmd.Options = &locktable.Options{}
		for _, ref := range refs {
			cmd.Options.Liveness = append(cmd.Options.Liveness, byte(l.core.keeper.Liveness(ref).State))
		}
	}
	return cmd
}

// expireWaiters ends disconnected sessions that wait for a lock and hold none. It does not retry
// after an error, because the sessions still expire when their TTL ends.
func (l *leadership) expireWaiters(ctx context.Context, refs []session.Ref) {
	for batch := range slices.Chunk(refs, locktable.MaxExpireSessions) {
		cmd := &locktable.Expire{Term: uint64(l.core.term), Lives: batch, Waiters: true}
		if err := l.propose(ctx, cmd); err != nil {
			return
		}
	}
}

// endBroken ends a hold that an operator has broken.
func (l *leadership) endBroken(ctx context.Context, end *locktable.EndBroken) {
	err := l.propose(ctx, end)
	l.mu.Lock()
	l.core.EndBrokenDone(l.now(), end.Token)
	l.mu.Unlock()
	sleep.Wake(l.wakeSoon) // more holds may be due
	if err != nil && ctx.Err() == nil {
		l.opts.Logger.Warn("failed to end a broken hold; will retry",
			"lock", end.Name, "token", end.Token, "error", err)
	}
}

// tick proposes a Tick command, which advances the cluster time. It then wakes the loop, because
// more work may be due.
func (l *leadership) tick(ctx context.Context) {
	err := l.propose(ctx, &locktable.Tick{Term: uint64(l.core.term)})
	l.mu.Lock()
	l.core.TickDone()
	l.mu.Unlock()
	if err == nil {
		sleep.Wake(l.wake)
	}
}

// round runs a quorum round to confirm that this node is still the leader. For the confirmation to
// be valid, the read must start after the Keeper requested the round. The result is discarded if
// another leader may have served the read.
func (l *leadership) round(ctx context.Context, number uint64) {
	start := time.Now()
	index, err := l.opts.Raft.Read(ctx)
	if err == nil {
		err = l.checkLeadership(ctx)
	}
	l.mu.Lock()
	l.core.RoundDone(number, index, err)
	l.mu.Unlock()
	if ctx.Err() == nil {
		l.opts.Events.round(time.Since(start), err)
	}
	if err == nil {
		sleep.Wake(l.wakeSoon)
	}
}

var errDeposed = errors.New("leader: node is no longer the leader of this term")

func (l *leadership) checkLeadership(ctx context.Context) error {
	s, _, err := l.opts.Raft.Status(ctx)
	if err == nil && (s.Role != raft.Leader || s.Term != l.core.term) {
		err = errDeposed
	}
	return err
}

// resign transfers leadership to another node, because this node's loop stalls too often.
func (l *leadership) resign(ctx context.Context) {
	l.opts.Events.tooSlow()
	err := l.opts.Raft.Transfer(ctx, raft.PeerID{})
	if ctx.Err() == nil {
		l.opts.Logger.Warn("transferring leadership because this node is too slow", "term", l.core.term, "error", err)
	}
}
