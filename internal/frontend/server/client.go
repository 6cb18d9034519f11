package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/link"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/reads"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/frontend/server/subscription"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// readOnlyIdleTimeout is the idle timeout of read-only connections.
const readOnlyIdleTimeout = 5 * time.Second

// removedClientGrace is how long a removed node keeps a client's connection open after it has
// rejected a request, so that pipelined requests get a response too.
const removedClientGrace = 100 * time.Millisecond

// connLimitText is the error text for a client that exceeds the node's connection limit.
const connLimitText = "node has reached its connection limit; retry in a second or use another node"

// clientHandler serves the connections of clients. It passes each message to the part of the server
// that is responsible for it.
type clientHandler struct {
	opts      *Options
	replica   *local.Replica
	requests  *request.Tracker
	tracer    request.Tracer
	admission *admission.Controller[*conn.Stream]
	buffers   *conn.Budget
	clients   *clientSet

	policy        *policy.Policy
	subscriptions *subscription.Hub
	keepAlives    *link.Batcher
	commands      *command.Pipeline
	reads         *reads.Service
	watches       *watchService

	queries          sync.WaitGroup // tracks the goroutines that serve queries
	deferredReleases atomic.Int64   // see maxDeferredReleases
}

// client is the server's side of a client connection. The comments refer to the goroutine that runs
// clientHandler.serve as "the reader".
type client struct {
	*conn.Stream
	handler   *clientHandler
	principal *policy.Principal
	events    *subscription.Subscriber
	sender    command.Sender

	inFlight atomic.Int32
	queries  atomic.Int32 // the part of inFlight that is not commands
	// readOnly is set if the connection was admitted beyond the connection limit of the node or of
	// its identity. Only the reader uses this field.
	readOnly bool
	// goodbyeScheduled is set once rejectRemoved has scheduled the Goodbye. Only the reader uses
	// this field.
	goodbyeScheduled bool
	deferred         deferredClose // only the reader uses this field

	linearizableReads, staleReads *queryQueue // created by the reader on first use

	watcher     atomic.Pointer[watch.Watcher] // nil if the client has no watch
	watchClosed atomic.Bool                   // set by unwatch
}

// serve serves a client until its connection ends. It sends a Welcome even if this node was removed
// from the cluster, because a client with no other endpoint needs the node list in the Welcome to
// reach the cluster.
func (h *clientHandler) serve(ctx context.Context, stream *conn.Stream, hello *wire.Hello, readOnly bool) error {
	limitSendBuffer(stream.NetConn())
	principal := h.policy.NewPrincipal(newCaller(stream.NetConn(), hello))
	c := &client{
		Stream: stream, handler: h, principal: principal, readOnly: readOnly,
		events: h.subscriptions.NewSubscriber(stream, principal), sender: command.Sender{Principal: principal},
	}
	if err := principal.Identify(); err != nil {
		return conn.NewCloseError(wire.Unauthenticated, err.Error())
	}
	defer principal.Disconnect()
	if identity := principal.Identity(); !principal.Connect() {
		c.readOnly = readOnly || (hello.Sessionless && h.admission.MakeReadOnly(stream))
		if !c.readOnly {
			text := fmt.Sprintf("%s has reached its quota of %d connections to this node",
				identity.Name, identity.Quota.Connections)
			return conn.NewCloseError(wire.Overloaded, text)
		}
	}
	if c.readOnly {
		stream.SetIdleTimeout(readOnlyIdleTimeout)
	}
	err := h.clients.add(c, hello)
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

// newCaller returns the credential and the certificate names that a client has presented.
func newCaller(c net.Conn, hello *wire.Hello) policy.Caller {
	caller := policy.Caller{Address: c.RemoteAddr(), Credential: hello.Credential}
	switch c := c.(type) {
	case interface{ ConnectionState() tls.ConnectionState }:
		caller.CertNames = policy.CertNames(c.ConnectionState().VerifiedChains)
	case *inProcessConn:
		caller.CertNames, caller.IsHTTP = c.certNames, true
	}
	return caller
}

// close unregisters the connection and reports its sessions to the leader as disconnected. A
// session with a disconnect grace period is always reported. A session without one is reported only
// if the client closed the connection and the session has no other connection to this node.
func (c *client) close() {
	closedByClient := c.CloseReason() == nil && !c.handler.requests.IsDraining()
	c.handler.clients.remove(c)
	c.unwatch()
	c.handler.commands.Withdraw(&c.sender)
	disconnected, otherSessions := c.events.Close()
	if !closedByClient {
		disconnected, otherSessions = nil, append(otherSessions, disconnected...)
	}
	if len(disconnected)+len(otherSessions) == 0 {
		return
	}
	c.handler.replica.View(func(t *locktable.Table) {
		for _, ref := range otherSessions {
			// If this node has not applied the session's Open yet, assume that the session has a
			// disconnect grace period.
			if params, _, ok := t.Session(ref); !ok || params.Grace > 0 {
				disconnected = append(disconnected, ref)
			}
		}
	})
	c.handler.keepAlives.ReportDisconnected(disconnected)
}

// handleReadError handles an error from reading a frame. A malformed body does not end the
// connection, unless the frame's type is reserved for nodes. All other errors are returned
// unchanged and end the connection.
func (c *client) handleReadError(err error) error {
	var bodyErr *wire.BodyError
	if !errors.As(err, &bodyErr) {
		return err
	}
	c.handler.opts.Events.reportMalformed(bodyErr.Type)
	switch {
	case isNodeMessage(bodyErr.Type):
		return nodeOnlyError(bodyErr.Type)
	case bodyErr.IsRequest():
		c.reject(bodyErr.Type, bodyErr.ID, request.Reject(wire.Malformed, 0, err.Error()))
	case bodyErr.Type == wire.TypeKeepAlive:
		c.reject(bodyErr.Type, 0, request.Reject(wire.Malformed, 0, err.Error()))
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
	if removed := c.handler.clients.removed.Load(); removed != nil && m.Type() != wire.TypeStatus {
		return c.rejectRemoved(m, removed)
	}
	if c.handler.replica.IsOutdated() && m.Type() != wire.TypeStatus {
		return c.rejectOutdated(m)
	}
	if c.readOnly && !request.AllowedReadOnly(m.Type()) {
		if !c.principal.Connect() || !c.handler.admission.MakeRegular(c.Stream) {
			return c.rejectReadOnly(m)
		}
		c.readOnly = false
		c.SetIdleTimeout(c.handler.opts.Limits.IdleTimeout)
	}
	switch m := m.(type) {
	case *wire.KeepAlive:
		switch {
		case c.rejectIfDenied(m, 0, ""):
		case !c.events.Subscribe(request.Topic{Session: m.Session.ID}, m.Session.Index):
			c.reject(m.Type(), 0, c.subscriptionLimitError())
		case !c.handler.keepAlives.Add(c.events, m):
			c.reject(m.Type(), 0, request.Overloaded("too many keepalives are waiting for the leader"))
		}
		return nil
	case *wire.Hello:
		return conn.NewCloseError(wire.OutOfSync, "duplicate Hello")
	case *wire.Goodbye:
		return conn.ErrGoodbye
	case *wire.Unknown:
		if m.IsRequest() {
			text := fmt.Sprintf("unsupported request type %s", m.Kind)
			c.reject(m.Kind, m.ID, request.Reject(wire.Unsupported, 0, text))
			return nil
		}
	}
	if isNodeMessage(m.Type()) {
		return nodeOnlyError(m.Type())
	}
	if info, cmd := request.ToCommand(m); cmd != nil {
		c.handleCommand(ctx, m, info, cmd)
	} else if q, ok := request.ToQuery(m); ok && !c.rejectIfDenied(m, q.ID, q.Name) {
		q.Identity = c.principal.Identity()
		c.handleQuery(ctx, q)
	}
	return nil // unknown and server-to-client messages are ignored
}

// rejectReadOnly ends a read-only connection that sent a message it is not allowed to send. If the
// message is a request, it gets a response first.
func (c *client) rejectReadOnly(m wire.Message) error {
	if id, ok := request.ID(m); ok {
		c.reject(m.Type(), id, request.Overloaded(connLimitText))
	}
	return conn.NewCloseError(wire.Overloaded, connLimitText)
}

// rejectRemoved handles a message that arrives after this node was removed from the cluster. It
// rejects a request explicitly before the connection closes. Without that response, the client
// could not determine whether the request was executed.
func (c *client) rejectRemoved(m wire.Message, goodbye *conn.CloseError) error {
	if !c.goodbyeScheduled {
		c.goodbyeScheduled = true
		time.AfterFunc(removedClientGrace, func() { c.Shutdown(goodbye) })
	}
	if m.Type() == wire.TypeGoodbye {
		return conn.ErrGoodbye
	}
	if id, ok := request.ID(m); ok {
		c.reject(m.Type(), id, request.Reject(goodbye.Code, 0, goodbye.Text))
	}
	return nil
}

// rejectOutdated handles a message that arrives while the state is outdated. A keepalive, like
// any message without a response, ends the connection. The client then renews its session on
// another node at once.
func (c *client) rejectOutdated(m wire.Message) error {
	text := "the node has started, but has not caught up with a leader"
	if c.handler.opts.UpgradeError != nil {
		if err := c.handler.opts.UpgradeError(); err != nil {
			text = err.Error()
		}
	}
	if id, ok := request.ID(m); ok {
		c.reject(m.Type(), id, request.Reject(wire.NoLeader, request.NoLeaderRetryAfter, text))
		return nil
	}
	return conn.NewCloseError(wire.ShuttingDown, text)
}

// rejectIfDenied rejects request id if the access rules do not allow it, and reports whether the
// request was rejected.
func (c *client) rejectIfDenied(m wire.Message, id uint64, firstName string) bool {
	res := c.principal.Check(m, firstName)
	if res != nil {
		c.reject(m.Type(), id, res)
	}
	return res != nil
}

// recheckAccess closes the connection if the current rules no longer recognize the client, or no
// longer allow its watch or one of its queued requests. Closing the connection also ends a
// forbidden queued request: the client reconnects and retries it, the retry is rejected, and the
// client then cancels the request.
func (c *client) recheckAccess() {
	identity, err := c.principal.Reidentify()
	if err != nil {
		c.Shutdown(conn.NewCloseError(wire.Unauthenticated, err.Error()))
		return
	}
	if w := c.watcher.Load(); w != nil {
		if _, ok := identity.Allows(access.Watch, w.Name()); !ok {
			c.Shutdown(conn.NewCloseError(wire.Forbidden,
				fmt.Sprintf("%s is no longer allowed to watch %q", identity.Name, w.Name())))
		}
	}
	if name, ok := c.handler.policy.FindForbiddenWait(identity, c.events.Sessions()); ok {
		c.Shutdown(conn.NewCloseError(wire.Forbidden,
			fmt.Sprintf("%s is no longer allowed to hold %q", identity.Name, name)))
	}
}

// startRequest counts a request as in flight, or returns a rejection. The given number of requests
// do not count toward the limit.
func (c *client) startRequest(exempt int32) *request.Result {
	if c.handler.requests.IsDraining() {
		return request.ShuttingDown()
	}
	limit := c.handler.opts.Limits.InFlight
	if int(c.inFlight.Add(1)-exempt) > limit {
		c.inFlight.Add(-1)
		return request.Overloaded(fmt.Sprintf("connection has reached its limit of %d requests in flight", limit))
	}
	c.handler.requests.Start()
	c.handler.requests.NoteActivity()
	return nil
}

// endRequest stops counting a request as in flight on this connection, and reports it to
// Events.Request.
func (c *client) endRequest(r Request, arrived time.Time) {
	c.inFlight.Add(-1)
	if c.handler.opts.Events.Request != nil {
		r.Duration = time.Since(arrived)
		c.handler.opts.Events.Request(r)
	}
}

func (c *client) subscriptionLimitError() *request.Result {
	maxSessions := c.handler.opts.Limits.Lives
	text := fmt.Sprintf("connection has reached its limit of %d sessions; use another connection", maxSessions)
	return request.Overloaded(text)
}

// reject responds to a request that was not admitted. A KeepAlive has no request ID, so its failure
// uses ID 0.
func (c *client) reject(t wire.Type, id uint64, res *request.Result) {
	c.handler.opts.Events.reportRequest(Request{Type: t, Code: res.Outcome.Code})
	c.send(res.Failure(id))
	// Sleeping in the reader throttles a client that ignores backoff.
	time.Sleep(c.principal.RecordRejection())
}

// send adds a response to the bulk queue.
func (c *client) send(m wire.Message) {
	if err := c.Send(m, false); err != nil {
		c.handler.opts.Logger.Error("failed to encode response", "type", m.Type().String(), "error", err)
	}
}
