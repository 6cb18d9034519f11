package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/fairqueue"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// client is the server's side of a client connection. The comments refer to the goroutine that runs
// serveClient as "the reader".
type client struct {
	*conn.Stream
	principal
	server   *Server
	inFlight atomic.Int32
	queries  atomic.Int32 // the part of inFlight that is not commands
	// readOnly is set if the connection was admitted beyond the connection limit of the node or of
	// its identity. Only the reader uses this field.
	readOnly bool
	// goodbyeScheduled is set once rejectRemoved has scheduled the Goodbye. Only the reader uses
	// this field.
	goodbyeScheduled bool
	deferred         deferredClose // only the reader uses this field

	acquisitions overload.Flow[commandKey, *command] // commands waiting at the overload gate

	flow  fairqueue.Flow[*command] // commands waiting in the fair queue
	quota quota.Conn               // counts the connection toward its identity's limit
	// The next three fields are guarded by subscriptions.mu.
	topics              map[topic]subscription
	leaseTopics         int  // number of topics that are leases
	subscriptionsClosed bool // no new subscriptions are accepted

	// newestBreak is the highest fencing token among the broken session holds that this client has
	// been notified of. See recordBreak.
	newestBreak atomic.Uint64

	linearizableReads, staleReads *queryQueue // created by the reader on first use

	watcher     atomic.Pointer[watch.Watcher] // nil if the client has no watch
	watchClosed atomic.Bool                   // set by unwatch
}

var errGoodbye = errors.New("server: peer sent Goodbye")

// connLimitText is the error text for a client that exceeds the node's connection limit.
const connLimitText = "node has reached its connection limit; retry in a second or use another node"

// serveClient serves a client until its connection ends. It sends a Welcome even if this node was
// removed from the cluster, because a client with no other endpoint needs the node list in the
// Welcome to reach the cluster.
func (s *Server) serveClient(ctx context.Context, stream *conn.Stream, hello *wire.Hello, readOnly bool) error {
	limitSendBuffer(stream.NetConn())
	c := &client{Stream: stream, server: s, readOnly: readOnly}
	c.setAuthInfo(stream, hello)
	if _, err := c.identify(s); err != nil {
		if s.opts.Events.Audit != nil {
			c.audit(AuditRecord{Type: hello.Type(), Code: wire.Unauthenticated, Text: err.Error()})
		}
		return conn.NewCloseError(wire.Unauthenticated, err.Error())
	}
	defer s.quotas.Disconnect(&c.quota)
	if identity := c.identity.Load(); !s.quotas.Connect(&c.quota, identity) {
		c.readOnly = readOnly || (hello.Sessionless && s.admission.MakeReadOnly(stream))
		if !c.readOnly {
			text := fmt.Sprintf("%s has reached its quota of %d connections to this node",
				identity.Name, identity.Quota.Connections)
			return conn.NewCloseError(wire.Overloaded, text)
		}
	}
	if c.readOnly {
		stream.SetIdleTimeout(readOnlyIdleTimeout)
	}
	clock := s.clock()
	s.mu.Lock()
	err := stream.Send(s.newWelcomeLocked(hello, clock), true)
	s.clients[c] = struct{}{} // from now on, the client receives node list updates
	s.hasClients.Store(true)
	s.mu.Unlock()
	for err == nil {
		var m wire.Message
		if m, err = stream.Read(); err == nil {
			err = c.handle(ctx, m)
		} else {
			err = c.handleReadError(err)
		}
	}
	c.close()
	c.runDeferredClose(ctx, err)
	return err
}

// close unregisters the connection and reports its sessions to the leader as disconnected. A
// session with a disconnect grace period is always reported. A session without one is reported only
// if the client closed the connection and the session has no other connection to this node.
func (c *client) close() {
	closedByClient := c.CloseReason() == nil && !c.server.draining.Load()
	c.server.mu.Lock()
	delete(c.server.clients, c)
	c.server.hasClients.Store(len(c.server.clients) > 0)
	c.server.mu.Unlock()
	c.unwatch()
	c.server.rejectWithdrawn(c.server.acquisitions.WithdrawAll(&c.acquisitions))
	disconnected, otherSessions := c.server.subscriptions.unsubscribeAll(c)
	if !closedByClient {
		disconnected, otherSessions = nil, append(otherSessions, disconnected...)
	}
	if len(disconnected)+len(otherSessions) == 0 {
		return
	}
	c.server.opts.State.View(func(t *locktable.Table) {
		for _, ref := range otherSessions {
			// If this node has not applied the session's Open yet, assume that the session has a
			// disconnect grace period.
			if params, _, ok := t.Session(ref); !ok || params.Grace > 0 {
				disconnected = append(disconnected, ref)
			}
		}
	})
	c.server.keepAlives.reportDisconnected(disconnected)
}

// handleReadError handles an error from reading a frame. A malformed body does not end the
// connection, unless the frame's type is reserved for nodes. All other errors are returned
// unchanged and end the connection.
func (c *client) handleReadError(err error) error {
	var bodyErr *wire.BodyError
	if !errors.As(err, &bodyErr) {
		return err
	}
	c.server.reportMalformed(bodyErr.Type)
	switch {
	case isNodeMessage(bodyErr.Type):
		return nodeOnlyError(bodyErr.Type)
	case bodyErr.IsRequest():
		c.reject(bodyErr.Type, bodyErr.ID, rejection(wire.Malformed, 0, err.Error()))
	case bodyErr.Type == wire.TypeKeepAlive:
		c.reject(bodyErr.Type, 0, rejection(wire.Malformed, 0, err.Error()))
	}
	return nil
}

// isNodeMessage reports whether messages of type t are reserved for connections between nodes.
func isNodeMessage(t wire.Type) bool { return t >= wire.TypeDigest && t < wire.TypeReply }

func nodeOnlyError(t wire.Type) error {
	return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("only nodes may send %s", t))
}

// handle processes one message from the client. An error ends the connection.
func (c *client) handle(ctx context.Context, m wire.Message) error {
	if removed := c.server.removed.Load(); removed != nil && m.Type() != wire.TypeStatus {
		return c.rejectRemoved(m, removed)
	}
	if c.server.isOutdated() && m.Type() != wire.TypeStatus {
		return c.rejectOutdated(m)
	}
	if c.readOnly && !allowedReadOnly(m.Type()) {
		if !c.server.quotas.Connect(&c.quota, c.identity.Load()) || !c.server.admission.MakeRegular(c.Stream) {
			return c.rejectReadOnly(m)
		}
		c.readOnly = false
		c.SetIdleTimeout(c.server.opts.Limits.IdleTimeout)
	}
	switch m := m.(type) {
	case *wire.KeepAlive:
		switch {
		case c.rejectIfDenied(m, 0, ""):
		case !c.subscribe(topic{session: m.Session.ID}, m.Session.Index):
			c.reject(m.Type(), 0, c.subscriptionLimitError())
		case !c.server.keepAlives.add(c, m):
			const text = "too many keepalives are waiting for the leader"
			c.reject(m.Type(), 0, rejection(wire.Overloaded, overloadRetryAfter, text))
		}
		return nil
	case *wire.Hello:
		return conn.NewCloseError(wire.OutOfSync, "duplicate Hello")
	case *wire.Goodbye:
		return errGoodbye
	case *wire.Unknown:
		if m.IsRequest() {
			c.reject(m.Kind, m.ID, rejection(wire.Unsupported, 0, fmt.Sprintf("unsupported request type %s", m.Kind)))
			return nil
		}
	}
	if isNodeMessage(m.Type()) {
		return nodeOnlyError(m.Type())
	}
	if info, cmd := toCommand(m); cmd != nil {
		var ok bool
		info.audit, ok = c.authorize(ctx, m, &info)
		if ok {
			c.handleCommand(ctx, m.Type(), info, cmd)
		}
	} else if q, ok := toQuery(m); ok && !c.rejectIfDenied(m, q.id, q.name) {
		q.identity = c.identity.Load()
		c.handleQuery(ctx, q)
	}
	return nil // unknown and server-to-client messages are ignored
}

// rejectReadOnly ends a read-only connection that sent a message it is not allowed to send. If the
// message is a request, it gets a response first.
func (c *client) rejectReadOnly(m wire.Message) error {
	if id, ok := requestID(m); ok {
		c.reject(m.Type(), id, rejection(wire.Overloaded, overloadRetryAfter, connLimitText))
	}
	return conn.NewCloseError(wire.Overloaded, connLimitText)
}

// requestID returns the ID of a command or query, and false for any other message.
func requestID(m wire.Message) (id uint64, ok bool) {
	if info, cmd := toCommand(m); cmd != nil {
		return info.id, true
	}
	if q, ok := toQuery(m); ok {
		return q.id, true
	}
	return 0, false
}

// startRequest counts a request as in flight, or returns a rejection. The given number of requests
// do not count toward the limit.
func (c *client) startRequest(exempt int32) *result {
	if c.server.draining.Load() {
		return rejection(wire.ShuttingDown, 0, "the node is shutting down")
	}
	if int(c.inFlight.Add(1)-exempt) > c.server.opts.Limits.InFlight {
		c.inFlight.Add(-1)
		return rejection(wire.Overloaded, overloadRetryAfter,
			fmt.Sprintf("connection has reached its limit of %d requests in flight", c.server.opts.Limits.InFlight))
	}
	c.server.inFlight.Add(1)
	signal(c.server.activity)
	return nil
}

// endRequest stops counting a request as in flight on this connection, and reports it to
// Events.Request.
func (c *client) endRequest(r Request, arrived time.Time) {
	c.inFlight.Add(-1)
	if c.server.opts.Events.Request != nil {
		r.Duration = time.Since(arrived)
		c.server.opts.Events.Request(r)
	}
}

// requestDone marks a request as complete. It must be called after the response is queued, because
// Drain closes all connections as soon as no requests remain.
func (s *Server) requestDone() {
	s.inFlight.Add(-1)
	s.notifyDrain()
}

func (c *client) subscriptionLimitError() *result {
	maxSessions := c.server.opts.Limits.Lives
	text := fmt.Sprintf("connection has reached its limit of %d sessions; use another connection", maxSessions)
	return rejection(wire.Overloaded, overloadRetryAfter, text)
}

// reject responds to a request that was not admitted. A KeepAlive has no request ID, so its failure
// uses ID 0.
func (c *client) reject(t wire.Type, id uint64, res *result) {
	if c.server.opts.Events.Request != nil {
		c.server.opts.Events.Request(Request{Type: t, Code: res.outcome.Code})
	}
	c.send(res.failure(id))
	if identity := c.identity.Load(); identity != nil {
		// Sleeping in the reader throttles a client that ignores backoff.
		time.Sleep(c.server.quotas.RecordRejection(identity))
	}
}

// handleCommand validates a command and queues it. It subscribes the connection first, so that the
// client receives every event that the command causes.
func (c *client) handleCommand(ctx context.Context, t wire.Type, info commandInfo, tableCmd locktable.Command) {
	quotaName, res := c.checkRate(requestTypes[t].urgent && !info.growsState)
	if res == nil {
		// A read must not displace a command, whose retry would follow the later commands.
		res = c.startRequest(c.queries.Load())
		if res != nil && quotaName != "" {
			c.server.quotas.EndCommand(quotaName)
		}
	}
	if res != nil {
		c.reject(t, info.id, res)
		if info.done != nil {
			info.done(res.outcome.Code)
		}
		return
	}
	cmd := &command{origin: c, info: info, kind: t, arrivedAt: time.Now(), identity: quotaName}
	c.setAccount(tableCmd)
	badOptions := c.server.setOptions(tableCmd, info.options, cmd.arrivedAt)
	cmd.proposal.Data = locktable.Encode(tableCmd)
	c.server.startCommandSpan(ctx, cmd)
	res = cmp.Or(c.server.admitCommand(cmd), badOptions)
	if err := locktable.Validate(tableCmd); res == nil && err != nil {
		res = rejection(wire.Invalid, 0, err.Error())
	}
	if res != nil {
		c.server.finish(cmd, res)
		return
	}
	if info.topic != (topic{}) && !c.subscribe(info.topic, info.sessionIndex) && info.topic.token == 0 {
		c.server.finish(cmd, c.subscriptionLimitError())
		return
	}
	if locktable.IsAcquisition(tableCmd) {
		c.pushAcquisition(cmd, tableCmd)
	} else {
		c.schedule(cmd, cmd.arrivedAt)
	}
}

// schedule adds a command to the fair queue.
func (c *client) schedule(cmd *command, now time.Time) {
	c.server.commands.Push(cmd.identity, &c.flow, cmd, len(cmd.proposal.Data), now)
}

func (c *client) owner() *Server { return c.server }

// canRespondDirectly implements commandOrigin. It returns false if the connection has other
// requests in flight, if the command is audited, or if responding may read the lock table.
//
// The lock table is read to look up breaks for an Open, for the renewal or takeover of a lease, and
// for a grant on a connection that has received a break. Writing to a watching connection can read
// it too.
func (c *client) canRespondDirectly(cmd *command) bool {
	readsTable := cmd.kind == wire.TypeOpen || cmd.kind == wire.TypeRenewLease || cmd.kind == wire.TypeTakeLease ||
		c.newestBreak.Load() != 0 || c.watcher.Load() != nil
	return c.inFlight.Load() == 1 && cmd.info.audit == nil && !readsTable
}

// respond implements commandOrigin. It updates the subscriptions before it sends the response.
func (c *client) respond(cmd *command, res *result) {
	if cmd.identity != "" {
		c.server.quotas.EndCommand(cmd.identity)
	}
	c.endRequest(Request{Type: cmd.kind, Code: res.outcome.Code, Name: cmd.info.name, Span: cmd.span}, cmd.arrivedAt)
	c.auditCommand(cmd, res)
	if res.outcome.Code == wire.Invalid && res.text == "" { // rejected by the lock table
		res = rejection(wire.Invalid, 0, "seq, target or name: conflicts with another request of the session")
	}
	switch {
	case cmd.info.done != nil:
		cmd.info.done(res.outcome.Code)
	case res.outcome.Code.IsFailure() || res.outcome.Code == wire.Invalid:
		// Invalid is sent as a Failure too, because a Reply cannot carry an error text.
		c.send(res.failure(cmd.info.id))
	default:
		c.updateSubscriptions(cmd, res)
		c.redactCycle(res.outcome.Cycle)
		c.sendReply(cmd, &wire.Reply{ID: cmd.info.id, Index: res.index, Clock: res.clock, Outcome: res.outcome})
	}
	c.server.requestDone()
}

// sendReply queues the response to a command that was applied.
func (c *client) sendReply(cmd *command, r *wire.Reply) {
	granted := r.Outcome.Code == wire.Granted || r.Outcome.Code == wire.Reentered
	if cmd.kind == wire.TypeAcquire && granted && r.Outcome.Deadline == 0 {
		c.sendGrant(cmd.info.topic.session, r)
		return
	}
	if cmd.kind == wire.TypeRenewLease || cmd.kind == wire.TypeTakeLease {
		c.sendLeaseBreak(cmd, r.Outcome.Code)
	}
	c.send(r)
}

// updateSubscriptions subscribes or unsubscribes the connection according to a command's outcome.
func (c *client) updateSubscriptions(cmd *command, res *result) {
	switch {
	case res.outcome.Code == wire.SessionUnknown:
		c.server.subscriptions.unsubscribe(c, cmd.info.topic)
	case cmd.kind == wire.TypeOpen && res.outcome.Code == wire.OK:
		c.subscribe(cmd.info.topic, res.index)
	case cmd.kind == wire.TypeReleaseLease || (cmd.kind == wire.TypeRenewLease && res.outcome.Code == wire.Gone):
		c.server.subscriptions.unsubscribe(c, cmd.info.topic)
	case res.outcome.Code == wire.Granted && res.outcome.Deadline != 0:
		c.subscribe(topic{token: res.outcome.Token}, 0)
	}
}

// sendUrgent adds a message to the urgent queue. Session events and keepalive responses both use
// that queue, which preserves their order.
func (c *client) sendUrgent(event wire.Message) {
	if err := c.Send(event, true); err != nil {
		c.server.opts.Logger.Error("failed to encode event", "type", event.Type().String(), "error", err)
	}
}

// send adds a response to the bulk queue.
func (c *client) send(m wire.Message) {
	if err := c.Send(m, false); err != nil {
		c.server.opts.Logger.Error("failed to encode response", "type", m.Type().String(), "error", err)
	}
}
