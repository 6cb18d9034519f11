package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/fairqueue"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Router passes the commands of local clients to the leader. Its methods do not block.
type Router interface {
	// Submit forwards or proposes a command, or finishes it if there is no leader.
	Submit(cmd *Command)
	// Retry is like Submit for a command whose proposal was rejected, and pauses first.
	Retry(cmd *Command)
}

// Options configures a [Pipeline].
type Options struct {
	Router   Router
	Replica  *local.Replica
	Requests *request.Tracker
	Meter    *overload.Meter
	Workers  *conn.Workers // complete the commands that the Raft loop must not complete
	Tracer   request.Tracer

	JobPrefixes     request.JobPrefixes
	MaxPendingBytes int // limit on the total size of the commands in flight
	// CheckGrowth optionally returns an error to reject an encoded command that can grow the state.
	CheckGrowth func(command []byte) error
	// IncompatibleMembers optionally lists the members that run a build without the next version.
	IncompatibleMembers func() []string
	// Delayed is optionally called with the time for which an overload has delayed an acquisition.
	Delayed func(time.Duration)
}

// StateFullError is returned by Options.CheckGrowth when the state has reached its memory limit.
// Its text states the limit and the remedy.
type StateFullError string

func (e StateFullError) Error() string { return string(e) }

// Pipeline admits and schedules the commands of a node. It is safe for concurrent use.
type Pipeline struct {
	opts         Options
	gate         *overload.Gate[key, *Command]
	queue        *fairqueue.Queue[*Command]
	pendingBytes atomic.Int64 // total size of the commands in flight
}

// Sender is the pipeline's state for one client connection.
type Sender struct {
	Principal *policy.Principal

	acquisitions overload.Flow[key, *Command] // commands waiting at the overload gate
	flow         fairqueue.Flow[*Command]     // commands waiting in the fair queue
}

// NewPipeline returns an empty pipeline.
func NewPipeline(opts Options) *Pipeline {
	p := &Pipeline{opts: opts}
	p.gate = overload.New(p.admitAcquisition)
	p.queue = fairqueue.New(p.dispatch)
	return p
}

// Stop makes the fair queue dispatch all waiting and future commands at once.
func (p *Pipeline) Stop() { p.queue.Stop() }

// PendingBytes returns the total size of the commands in flight, and its limit.
func (p *Pipeline) PendingBytes() (used, limit int64) {
	return p.pendingBytes.Load(), int64(p.opts.MaxPendingBytes)
}

// Admit encodes a client's command, which Options.Requests must already count as in flight. It
// returns a rejection or nil. Either way, the caller must then push or finish the command.
func (p *Pipeline) Admit(ctx context.Context, cmd *Command, tableCmd locktable.Command) *request.Result {
	cmd.pipeline, cmd.ArrivedAt = p, time.Now()
	cmd.Sender.Principal.SetAccount(tableCmd)
	version := p.opts.Replica.Version()
	badOptions := request.SetOptions(tableCmd, cmd.Info.Options, cmd.ArrivedAt, version, p.opts.JobPrefixes)
	cmd.proposal.Data = locktable.Encode(tableCmd)
	p.startSpan(ctx, cmd)
	res := cmp.Or(p.reserve(cmd), badOptions)
	if err := locktable.Validate(tableCmd); res == nil && err != nil {
		res = request.Reject(wire.Invalid, 0, err.Error())
	}
	if required := locktable.RequiredVersion(tableCmd); res == nil && required > version {
		res = p.rejectVersion(required)
	}
	return res
}

// rejectVersion returns the rejection of a command that requires a newer cluster version. It is final
// only if a member runs an older build. Otherwise the leader is about to raise the version, as it
// does in every new cluster.
func (p *Pipeline) rejectVersion(required uint64) *request.Result {
	text := fmt.Sprintf("the request requires cluster version %d", required)
	if p.opts.IncompatibleMembers == nil || len(p.opts.IncompatibleMembers()) > 0 {
		return request.Reject(wire.Unsupported, 0, text+"; finish the upgrade of all nodes")
	}
	return request.Overloaded(text + ", which starts once all nodes have responded to the leader")
}

// startSpan starts the span of a command, and makes it the parent of the leader's spans.
func (p *Pipeline) startSpan(ctx context.Context, cmd *Command) {
	cmd.Span = p.opts.Tracer.StartSpan(ctx, cmd.Type, cmd.Info.Trace, cmd.Info.Name)
	if cmd.Span != nil {
		if encoded := request.EncodeTrace(cmd.Span.SpanContext()); encoded != nil {
			cmd.Info.Trace = encoded
		}
	}
}

// reserve checks a command against the size and capacity limits, and returns a rejection or nil.
// Even a rejected command is added to pendingBytes, so the caller must always call Finish.
func (p *Pipeline) reserve(cmd *Command) *request.Result {
	pendingBytes := p.pendingBytes.Add(int64(len(cmd.proposal.Data)))
	switch {
	case len(cmd.proposal.Data) > wire.MaxCommandSize:
		text := fmt.Sprintf("command size %d exceeds the maximum of %d bytes",
			len(cmd.proposal.Data), wire.MaxCommandSize)
		return request.Reject(wire.TooLarge, 0, text)
	case pendingBytes > int64(p.opts.MaxPendingBytes):
		return request.Overloaded(fmt.Sprintf("too many commands in flight (%d bytes)", pendingBytes))
	case cmd.Info.GrowsState && p.opts.CheckGrowth != nil:
		err := p.opts.CheckGrowth(cmd.proposal.Data)
		_, isStateFull := errors.AsType[StateFullError](err)
		switch {
		case err == nil || p.isDuplicate(cmd):
		case isStateFull:
			return request.Reject(wire.StateFull, 0, err.Error())
		default:
			return request.Reject(wire.DiskFull, request.DiskFullRetryAfter, err.Error())
		}
	}
	return nil
}

// isDuplicate reports whether cmd is a retry whose result the lock table has already stored. A node
// that is low on memory or disk space must still accept such a retry. After a client loses its
// connection, retrying is its only way to learn that it holds a lock, or to keep its queue
// position.
func (p *Pipeline) isDuplicate(cmd *Command) (duplicate bool) {
	decoded, err := locktable.Decode(cmd.proposal.Data)
	if err == nil {
		p.opts.Replica.View(func(t *locktable.Table) { duplicate = t.IsDuplicate(decoded) })
	}
	return duplicate
}

// Push queues an admitted command. It must not be called concurrently for one sender. If throttle
// is not zero, the client should keep at most that many acquisitions in flight.
func (p *Pipeline) Push(cmd *Command, tableCmd locktable.Command) (throttle int) {
	if locktable.IsAcquisition(tableCmd) {
		return p.pushAcquisition(cmd, tableCmd)
	}
	p.schedule(cmd, cmd.ArrivedAt)
	return 0
}

// schedule adds a command to the fair queue.
func (p *Pipeline) schedule(cmd *Command, now time.Time) {
	p.queue.Push(cmd.Identity, &cmd.Sender.flow, cmd, len(cmd.proposal.Data), now)
}

// dispatch routes a command that has passed the fair queue. It does not block.
func (p *Pipeline) dispatch(cmd *Command, ticket fairqueue.Ticket[*Command]) {
	cmd.ticket = ticket
	if cmd.admission.IsValid() {
		cmd.sentAt = time.Now()
	}
	p.opts.Router.Submit(cmd)
}
