package command

import (
	"context"
	"errors"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
)

// Propose submits the command to the local leader. It does not block.
func (cmd *Command) Propose() {
	opts := &cmd.pipeline.opts
	if opts.Replica.IsCongested() {
		cmd.Finish(request.Overloaded("the leader's disk is too slow"))
		return
	}
	cmd.proposal.Callback = cmd
	cmd.loadMark = opts.Meter.Mark()
	if err := opts.Replica.Leader.Submit(&cmd.proposal); err != nil {
		cmd.handleProposeError(err)
	}
}

// Decided is called when the proposal of the command has been applied or has failed. It does not
// block.
func (cmd *Command) Decided() {
	opts := &cmd.pipeline.opts
	// Ending a span can block in the exporter, and naming a holder reads the lock table.
	mayBlock := opts.Tracer.IsOn() || request.NamesHolder(cmd.proposal.Code())
	if mayBlock || !cmd.tryCork() {
		opts.Workers.Submit(cmd)
		return
	}
	cmd.finishProposal(cmd.proposal.Result())
	cmd.Origin.Uncork()
}

// Run implements [conn.Task]. It responds to a command whose proposal has completed.
func (cmd *Command) Run(ctx context.Context) {
	r, err := cmd.proposal.Result()
	if err == nil {
		cmd.pipeline.opts.Tracer.RecordProposal(ctx, cmd.Info.Trace, cmd.proposal.Stamped, r)
	}
	cmd.finishProposal(r, err)
}

// finishProposal responds to a command whose proposal has completed.
func (cmd *Command) finishProposal(r leader.Result, err error) {
	if err != nil {
		cmd.handleProposeError(err)
		return
	}
	opts, reply := &cmd.pipeline.opts, r.Outcome.Reply
	res := &request.Result{Index: reply.Index, Clock: opts.Replica.Clock(), Outcome: request.ToWireOutcome(reply)}
	res.Outcome.Cycle = toWireCycle(r.Outcome.Cycle)
	res.Load = opts.Meter.Measure(cmd.loadMark, cmd.proposal.Stamped, time.Now())
	if request.NamesHolder(reply.Code) {
		res.Outcome.Holder = cmd.conflictingHolder()
	}
	cmd.Finish(res)
}

// toWireCycle converts a deadlock cycle, truncating it to the limit of the protocol.
func toWireCycle(steps []locktable.DeadlockStep) (cycle []wire.DeadlockStep) {
	const maxSteps = 64
	for _, s := range steps[:min(len(steps), maxSteps)] {
		cycle = append(cycle,
			wire.DeadlockStep{Session: s.Session.PublicRef(), Owner: s.Owner, Name: s.Name, Metadata: s.Metadata})
	}
	return cycle
}

// conflictingHolder returns the identity of a holder that conflicts with an Acquire, or "".
func (cmd *Command) conflictingHolder() (identity string) {
	decoded, _ := locktable.Decode(cmd.proposal.Data) // the table has decoded the same data
	acquire, ok := decoded.(*locktable.Acquire)
	if !ok {
		return ""
	}
	cmd.pipeline.opts.Replica.View(func(t *locktable.Table) {
		for _, name := range acquire.Names {
			identity = request.ConflictingHolder(t, name, acquire.Mode)
			if identity != "" {
				return
			}
		}
	})
	return identity
}

// handleProposeError handles a failed proposal. If this node is not the leader, a command from a
// local client is retried with the new leader. A command from a peer fails instead, because
// commands are forwarded at most once.
func (cmd *Command) handleProposeError(err error) {
	if cmd.Sender != nil && !errors.Is(err, raft.ErrUnknown) && isNotLeader(err) {
		cmd.pipeline.opts.Router.Retry(cmd)
		return
	}
	cmd.Finish(errorResult(err))
}

// isNotLeader reports whether err means that this node cannot currently act as the leader.
func isNotLeader(err error) bool {
	var notLeader *raft.NotLeaderError
	return errors.As(err, &notLeader) || errors.Is(err, raft.ErrTermMismatch) || errors.Is(err, raft.ErrTransferring) ||
		errors.Is(err, raft.ErrNoState)
}

// errorResult converts the error of a proposal to a result.
func errorResult(err error) *request.Result {
	switch {
	case errors.Is(err, raft.ErrUnknown):
		return request.UnknownOutcome(err.Error())
	case isNotLeader(err):
		return request.Reject(wire.NoLeader, request.NoLeaderRetryAfter, "leadership has just changed")
	case errors.Is(err, raft.ErrBusy), errors.Is(err, raft.ErrResourceExhausted):
		return request.Overloaded(err.Error())
	case errors.Is(err, raft.ErrTooLarge):
		return request.Reject(wire.TooLarge, 0, err.Error())
	case errors.Is(err, raft.ErrDiskFull):
		return request.Reject(wire.DiskFull, request.DiskFullRetryAfter, err.Error())
	case errors.Is(err, raft.ErrClosed):
		return request.ShuttingDown()
	}
	return request.UnknownOutcome(err.Error())
}
