package command

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/frontend/server/fairqueue"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
)

// Command is a state-changing request that is in flight to the Raft log. For a client's command,
// the caller of [Pipeline.Admit] sets the first five fields.
type Command struct {
	Origin   Origin
	Sender   *Sender // nil if another node sent the command
	Info     request.CommandInfo
	Type     wire.Type
	Identity string // identity whose rate limit applies; empty if there is none

	ArrivedAt time.Time
	RetryAt   time.Time  // earliest time for the router's next attempt to reach the leader
	Span      trace.Span // nil if tracing is off
	Batch     uint64     // number of the Forward batch, if another node sent the command
	Position  uint64     // position in that batch

	pipeline  *Pipeline
	proposal  leader.Proposal                // holds the encoded command; submitted on the leader
	ticket    fairqueue.Ticket[*Command]     // zero unless the fair queue has dispatched the command
	admission overload.Ticket[key, *Command] // zero unless the command has passed the gate
	sentAt    time.Time                      // time at which the fair queue dispatched such a command
	loadMark  uint64                         // reading of the meter when the command was proposed
}

// Origin is the client or peer from which a command was received.
type Origin interface {
	// Respond sends the result of a command. It is called once per command, and does not block.
	Respond(cmd *Command, res *request.Result)
	// CanRespondDirectly reports whether the response to cmd can be sent by the Raft loop, which
	// must not wait for the lock table or the audit log, and whether that response is unlikely to
	// share a write with others.
	CanRespondDirectly(cmd *Command) bool
	Cork() bool
	Uncork()
}

// Data returns the encoded command.
func (cmd *Command) Data() []byte { return cmd.proposal.Data }

// Finish releases the resources of a command and sends its result.
func (cmd *Command) Finish(res *request.Result) {
	p := cmd.pipeline
	p.pendingBytes.Add(-int64(len(cmd.proposal.Data)))
	if res.Load.Target > 0 {
		p.queue.SetBaseLatency(res.Load.Base())
	}
	p.queue.Done(cmd.ticket, !res.Outcome.Code.IsFailure())
	p.gate.Done(cmd.admission, cmd.sentAt, res.Load)
	for _, retry := range cmd.admission.Retries {
		retry.Finish(res)
	}
	if cmd.Sender != nil {
		res = cmd.Sender.Principal.TranslateQuotaCode(cmd.Type, res)
	}
	request.EndSpan(cmd.Span, res)
	cmd.Origin.Respond(cmd, res)
	p.opts.Requests.Done()
}

// FinishDirectly is like Finish, but writes the response on the calling goroutine if the node is
// lightly loaded.
func (cmd *Command) FinishDirectly(res *request.Result) {
	if cmd.tryCork() {
		defer cmd.Origin.Uncork()
	}
	cmd.Finish(res)
}

// tryCork reports whether the calling goroutine should write the response instead of a worker. If
// so, the caller must finish the command and then uncork its origin.
func (cmd *Command) tryCork() bool {
	return cmd.pipeline.opts.Requests.IsLightlyLoaded() && cmd.Origin.CanRespondDirectly(cmd) && cmd.Origin.Cork()
}
