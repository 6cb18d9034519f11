package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/frontend/server/fairqueue"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
)

// Retry delays that rejections recommend to the client.
const (
	overloadRetryAfter = 50 * time.Millisecond
	noLeaderRetryAfter = 25 * time.Millisecond
	diskFullRetryAfter = time.Second
)

// maxDirectRequests is the number of requests in flight up to which a node counts as lightly
// loaded. On such a node, the goroutine that produces a message also writes it, because waking a
// worker would take longer. Under higher load, one wakeup serves many messages.
const maxDirectRequests = 4

// command is a state-changing request that is in flight to the Raft log.
type command struct {
	origin     commandOrigin
	info       commandInfo
	kind       wire.Type
	proposal   leader.Proposal // holds the encoded command; submitted if this node is the leader
	arrivedAt  time.Time
	ticket     fairqueue.Ticket[*command] // zero unless the fair queue has dispatched the command
	identity   string                     // identity whose rate limit applies; empty if there is none
	retryAt    time.Time                  // earliest time for the next attempt to reach the leader
	span       trace.Span                 // nil if tracing is off
	batch      uint64                     // number of the Forward batch, if another node sent the command
	batchIndex uint64                     // position in that batch

	admission overload.Ticket[commandKey, *command] // zero unless the command has passed the gate
	sentAt    time.Time                             // time at which the fair queue dispatched such a command
	loadMark  uint64                                // reading of Server.load when the command was proposed
}

// commandOrigin is the client or peer from which a command was received.
type commandOrigin interface {
	// respond sends the result of a command. It is called once per command, and does not block.
	respond(cmd *command, res *result)
	owner() *Server
	// canRespondDirectly reports whether the response to cmd can be sent by the Raft loop, which
	// must not wait for the lock table or the audit log, and whether that response is unlikely to
	// share a write with others.
	canRespondDirectly(cmd *command) bool
	Cork() bool
	Uncork()
}

// result is the outcome of an applied command, or the failure of a request.
type result struct {
	index   uint64
	clock   time.Duration
	outcome wire.Outcome  // codes of 100 and above are failures
	load    overload.Load // the leader's measurement of the commit

	noEffect   bool // the request failed and is guaranteed to have no effect
	retryAfter time.Duration
	text       string
}

// rejection returns the result of a request that failed and is guaranteed to have no effect.
func rejection(code wire.Code, retryAfter time.Duration, text string) *result {
	return &result{outcome: wire.Outcome{Code: code}, noEffect: true, retryAfter: retryAfter, text: text}
}

func (res *result) failure(id uint64) *wire.Failure {
	return &wire.Failure{
		ID:         id,
		Code:       res.outcome.Code,
		NoEffect:   res.noEffect,
		RetryAfter: res.retryAfter,
		Text:       wire.TruncateText(res.text),
	}
}

// admitCommand checks a command against the size and capacity limits, and returns a rejection or
// nil. Even a rejected command is added to pendingBytes, so the caller must always call finish.
func (s *Server) admitCommand(cmd *command) *result {
	pendingBytes := s.pendingBytes.Add(int64(len(cmd.proposal.Data)))
	switch {
	case len(cmd.proposal.Data) > wire.MaxCommandSize:
		text := fmt.Sprintf("command size %d exceeds the maximum of %d bytes",
			len(cmd.proposal.Data), wire.MaxCommandSize)
		return rejection(wire.TooLarge, 0, text)
	case pendingBytes > int64(s.opts.Limits.PendingBytes):
		return rejection(wire.Overloaded, overloadRetryAfter,
			fmt.Sprintf("too many commands in flight (%d bytes)", pendingBytes))
	case cmd.info.growsState && s.opts.CheckGrowth != nil:
		err := s.opts.CheckGrowth(cmd.proposal.Data)
		_, isStateFull := errors.AsType[StateFullError](err)
		switch {
		case err == nil || s.isDuplicate(cmd):
		case isStateFull:
			return rejection(wire.StateFull, 0, err.Error())
		default:
			return rejection(wire.DiskFull, diskFullRetryAfter, err.Error())
		}
	}
	return nil
}

// isDuplicate reports whether cmd is a retry whose result the lock table has already stored. A node
// that is low on memory or disk space must still accept such a retry. After a client loses its
// connection, retrying is its only way to learn that it holds a lock, or to keep its queue
// position.
func (s *Server) isDuplicate(cmd *command) (duplicate bool) {
	decoded, err := locktable.Decode(cmd.proposal.Data)
	if err == nil {
		s.opts.State.View(func(t *locktable.Table) { duplicate = t.IsDuplicate(decoded) })
	}
	return duplicate
}

// finish releases the resources of a command and sends its result.
func (s *Server) finish(cmd *command, res *result) {
	s.pendingBytes.Add(-int64(len(cmd.proposal.Data)))
	if res.load.Target > 0 {
		s.commands.SetBaseLatency(res.load.Base())
	}
	s.commands.Done(cmd.ticket, !res.outcome.Code.IsFailure())
	s.acquisitions.Done(cmd.admission, cmd.sentAt, res.load)
	for _, retry := range cmd.admission.Retries {
		s.finish(retry, res)
	}
	if c, ok := cmd.origin.(*client); ok {
		res = c.translateQuotaCode(cmd, res)
	}
	endSpan(cmd.span, res)
	cmd.origin.respond(cmd, res)
}

// dispatch routes a command that has passed the fair queue. It does not block.
func (s *Server) dispatch(cmd *command, ticket fairqueue.Ticket[*command]) {
	cmd.ticket = ticket
	if cmd.admission.IsValid() {
		cmd.sentAt = time.Now()
	}
	s.forwarder.submit(cmd)
}

// propose submits a command to the local leader. It does not block.
func (s *Server) propose(cmd *command) {
	if s.opts.State.IsCongested() {
		s.finish(cmd, rejection(wire.Overloaded, overloadRetryAfter, "the leader's disk is too slow"))
		return
	}
	cmd.proposal.Callback = cmd
	cmd.loadMark = s.load.Mark()
	if err := s.opts.LocalLeader.Submit(&cmd.proposal); err != nil {
		s.handleProposeError(cmd, err)
	}
}

// isLightlyLoaded reports whether messages should be written without the workers.
func (s *Server) isLightlyLoaded() bool { return s.inFlight.Load() <= maxDirectRequests }

// tryRespondDirectly calls finish, which must finish cmd, and writes the response on the calling
// goroutine. If a worker should write the response instead, it does nothing and returns false.
func (s *Server) tryRespondDirectly(cmd *command, finish func()) bool {
	if !s.isLightlyLoaded() || !cmd.origin.canRespondDirectly(cmd) || !cmd.origin.Cork() {
		return false
	}
	finish()
	cmd.origin.Uncork()
	return true
}

// Decided is called when the proposal of the command has been applied or has failed. It does not
// block.
func (cmd *command) Decided() {
	s := cmd.origin.owner()
	finish := func() {
		r, err := cmd.proposal.Result()
		s.finishProposal(cmd, r, err)
	}
	// Ending a span can block in the exporter, and naming a holder reads the lock table.
	mayBlock := s.opts.Tracer != nil || namesHolder(cmd.proposal.Code())
	if mayBlock || !s.tryRespondDirectly(cmd, finish) {
		s.workers.Submit(cmd)
	}
}

// Run implements [conn.Task]. It responds to a command whose proposal has completed.
func (cmd *command) Run(ctx context.Context) {
	s := cmd.origin.owner()
	r, err := cmd.proposal.Result()
	if err == nil {
		s.traceResult(ctx, cmd, r)
	}
	s.finishProposal(cmd, r, err)
}

// finishProposal responds to a command whose proposal has completed.
func (s *Server) finishProposal(cmd *command, r leader.Result, err error) {
	if err != nil {
		s.handleProposeError(cmd, err)
		return
	}
	res := s.appliedResult(r)
	res.load = s.load.Measure(cmd.loadMark, cmd.proposal.Stamped, time.Now())
	if namesHolder(r.Outcome.Reply.Code) {
		res.outcome.Holder = s.holderAgainstCommand(cmd)
	}
	s.finish(cmd, res)
}

// handleProposeError handles a failed proposal. If this node is not the leader, a command from a
// local client is retried with the new leader. A command from a peer fails instead, because
// commands are forwarded at most once.
func (s *Server) handleProposeError(cmd *command, err error) {
	if _, local := cmd.origin.(*client); local && !errors.Is(err, raft.ErrUnknown) && isNotLeader(err) {
		s.forwarder.retry(cmd)
		return
	}
	s.finish(cmd, errorResult(err))
}

// appliedResult returns the result of a command that was applied.
func (s *Server) appliedResult(r leader.Result) *result {
	reply := r.Outcome.Reply
	res := &result{index: reply.Index, clock: s.clock(), outcome: toWireOutcome(reply)}
	res.outcome.Cycle = toWireCycle(r.Outcome.Cycle)
	return res
}

// isNotLeader reports whether err means that this node cannot currently act as the leader.
func isNotLeader(err error) bool {
	var notLeader *raft.NotLeaderError
	return errors.As(err, &notLeader) || errors.Is(err, raft.ErrTermMismatch) || errors.Is(err, raft.ErrTransferring) ||
		errors.Is(err, raft.ErrNoState)
}

// errorResult converts the error of a proposal to a result.
func errorResult(err error) *result {
	switch {
	case errors.Is(err, raft.ErrUnknown):
		return unknownOutcome(err.Error())
	case isNotLeader(err):
		return rejection(wire.NoLeader, noLeaderRetryAfter, "leadership has just changed")
	case errors.Is(err, raft.ErrBusy), errors.Is(err, raft.ErrResourceExhausted):
		return rejection(wire.Overloaded, overloadRetryAfter, err.Error())
	case errors.Is(err, raft.ErrTooLarge):
		return rejection(wire.TooLarge, 0, err.Error())
	case errors.Is(err, raft.ErrDiskFull):
		return rejection(wire.DiskFull, diskFullRetryAfter, err.Error())
	case errors.Is(err, raft.ErrClosed):
		return rejection(wire.ShuttingDown, 0, "the node is shutting down")
	}
	return unknownOutcome(err.Error())
}

// unknownOutcome returns the result of a command that may or may not take effect.
func unknownOutcome(text string) *result {
	return &result{outcome: wire.Outcome{Code: wire.Interrupted}, retryAfter: noLeaderRetryAfter, text: text}
}
