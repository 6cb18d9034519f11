package server

import (
	"context"

	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// handleCommand checks a command and queues it. It subscribes the connection first, so that the
// client receives every event that the command causes.
func (c *client) handleCommand(
	ctx context.Context, m wire.Message, info request.CommandInfo, tableCmd locktable.Command,
) {
	t, commands := m.Type(), c.handler.commands
	var res *request.Result
	info.Audit, res = c.principal.Authorize(ctx, m, &info)
	if res != nil {
		c.respondUnauthorized(t, &info, res)
		return
	}
	quotaName, res := c.principal.CheckRate(request.TypeOf(t).Urgent && !info.GrowsState)
	if res == nil {
		// A read must not displace a command, whose retry would follow the later commands.
		res = c.startRequest(c.queries.Load())
	}
	if res != nil {
		c.principal.EndCommand(quotaName)
		c.reject(t, info.ID, res)
		if info.Done != nil {
			info.Done(res.Outcome.Code)
		}
		return
	}
	cmd := &command.Command{Origin: c, Sender: &c.sender, Info: info, Type: t, Identity: quotaName}
	if res := commands.Admit(ctx, cmd, tableCmd); res != nil {
		cmd.Finish(res)
		return
	}
	if info.Topic != (request.Topic{}) && !c.events.Subscribe(info.Topic, info.SessionIndex) && info.Topic.Token == 0 {
		cmd.Finish(c.subscriptionLimitError())
		return
	}
	if limit := commands.Push(cmd, tableCmd); limit > 0 {
		c.send(&wire.Throttle{Limit: uint32(limit)})
	}
}

// respondUnauthorized sends the result of a command that [policy.Principal.Authorize] has dropped.
func (c *client) respondUnauthorized(t wire.Type, info *request.CommandInfo, res *request.Result) {
	if res.Outcome.Code.IsFailure() {
		c.reject(t, info.ID, res)
	} else {
		c.handler.opts.Events.reportRequest(Request{Type: t, Code: res.Outcome.Code})
		c.send(&wire.Reply{ID: info.ID, Index: res.Index, Clock: c.handler.replica.Clock(), Outcome: res.Outcome})
	}
	if info.Done != nil {
		info.Done(wire.Forbidden)
	}
}

// CanRespondDirectly implements [command.Origin]. It returns false if the connection has other
// requests in flight, if the command is audited, or if responding may read the lock table.
//
// The lock table is read to look up breaks for an Open, for the renewal or takeover of a lease, and
// for a grant on a connection that has received a break. Writing to a watching connection can read
// it too.
func (c *client) CanRespondDirectly(cmd *command.Command) bool {
	readsTable := cmd.Type == wire.TypeOpen || cmd.Type == wire.TypeRenewLease || cmd.Type == wire.TypeTakeLease ||
		c.events.HasBreaks() || c.watcher.Load() != nil
	return c.inFlight.Load() == 1 && cmd.Info.Audit == nil && !readsTable
}

// Respond implements [command.Origin]. It updates the subscriptions before it sends the response.
func (c *client) Respond(cmd *command.Command, res *request.Result) {
	c.principal.EndCommand(cmd.Identity)
	c.endRequest(Request{Type: cmd.Type, Code: res.Outcome.Code, Name: cmd.Info.Name, Span: cmd.Span}, cmd.ArrivedAt)
	c.principal.AuditCommand(&cmd.Info, res)
	if res.Outcome.Code == wire.Invalid && res.Text == "" { // rejected by the lock table
		res = request.Reject(wire.Invalid, 0, "seq, target or name: conflicts with another request of the session")
	}
	switch {
	case cmd.Info.Done != nil:
		cmd.Info.Done(res.Outcome.Code)
	case res.Outcome.Code.IsFailure() || res.Outcome.Code == wire.Invalid:
		// Invalid is sent as a Failure too, because a Reply cannot carry an error text.
		c.send(res.Failure(cmd.Info.ID))
	default:
		c.updateSubscriptions(cmd, res)
		c.principal.RedactCycle(res.Outcome.Cycle)
		c.sendReply(cmd, &wire.Reply{ID: cmd.Info.ID, Index: res.Index, Clock: res.Clock, Outcome: res.Outcome})
	}
}

// sendReply queues the response to a command that was applied.
func (c *client) sendReply(cmd *command.Command, r *wire.Reply) {
	granted := r.Outcome.Code == wire.Granted || r.Outcome.Code == wire.Reentered
	if cmd.Type == wire.TypeAcquire && granted && r.Outcome.Deadline == 0 {
		c.events.SendGrant(cmd.Info.Topic.Session, r)
		return
	}
	if cmd.Type == wire.TypeRenewLease || cmd.Type == wire.TypeTakeLease {
		c.events.SendLeaseBreak(cmd.Info.Name, cmd.Info.Token, r.Outcome.Code)
	}
	c.send(r)
}

// updateSubscriptions subscribes or unsubscribes the connection according to a command's outcome.
func (c *client) updateSubscriptions(cmd *command.Command, res *request.Result) {
	switch {
	case res.Outcome.Code == wire.SessionUnknown:
		c.events.Unsubscribe(cmd.Info.Topic)
	case cmd.Type == wire.TypeOpen && res.Outcome.Code == wire.OK:
		c.events.Subscribe(cmd.Info.Topic, res.Index)
	case cmd.Type == wire.TypeReleaseLease || (cmd.Type == wire.TypeRenewLease && res.Outcome.Code == wire.Gone):
		c.events.Unsubscribe(cmd.Info.Topic)
	case res.Outcome.Code == wire.Granted && res.Outcome.Deadline != 0:
		c.events.Subscribe(request.Topic{Token: res.Outcome.Token}, 0)
	}
}
