package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/fairqueue"
	"github.com/lockd/lockd/internal/frontend/server/quota"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// client is the connection of a client.
type client struct {
	*conn.Stream
	visitor
	server   *Server
	inFlight atomic.Int32
	guest    bool // beyond the limit of clients, or of its identity: it may only read; used by the reader alone
	closing  bool // rejectRemoved has scheduled the Goodbye; used only by the reader

	flow   fairqueue.Flow[*command] // commands that wait in the fair queue
	quota  quota.Conn               // counts the connection toward its identity's limit
	topics map[topic]subscription   // guarded by the subscriptions
	leases int                      // of topics; guarded by the subscriptions
	gone   bool                     // guarded by the subscriptions

	newestBreak atomic.Uint64 // highest token of a session hold whose break was queued; see noteBreak

	reads, views *turns // made by the reader when they are first needed

	watcher atomic.Pointer[watch.Watcher] // nil: the client does not watch
	over    atomic.Bool                   // nobody watches here any more
}

var errGoodbye = errors.New("server: the peer said goodbye")

// noPlace is what clients beyond the limit are told.
const noPlace = "the node has as many connections as it may; try again in a second, or another node"

// serveClient serves a client until its connection ends. A removed node sends a Welcome too,
// because its node list lets a client with no other endpoint reach the cluster.
func (s *Server) serveClient(ctx context.Context, stream *conn.Stream, hello *wire.Hello, guest bool) error {
	limitSendBuffer(stream.NetConn())
	c := &client{Stream: stream, server: s, guest: guest}
	c.prove(stream, hello)
	if _, err := c.identify(s); err != nil {
		if s.o.Events.Audit != nil {
			c.audit(Audited{Type: hello.Type(), Code: wire.Unauthenticated, Text: err.Error()})
		}
		return conn.NewCloseError(wire.Unauthenticated, err.Error())
	}
	defer s.quotas.Disconnect(&c.quota)
	if who := c.who.Load(); !s.quotas.Connect(&c.quota, who) {
		if c.guest = guest || hello.Visitor && s.admission.Demote(stream); !c.guest {
			text := fmt.Sprintf("%s has %d connections to this node, as many as it may", who.Name, who.AtMost.Connections)
			return conn.NewCloseError(wire.Overloaded, text)
		}
	}
	if c.guest {
		stream.SetIdleTimeout(guestIdle)
	}
	clock := s.clock()
	s.mu.Lock()
	err := stream.Send(s.welcoming(hello, clock), true)
	s.clients[c] = struct{}{} // from here on it is told of changes
	s.mu.Unlock()
	defer c.close()
	for err == nil {
		var m wire.Message
		if m, err = stream.Read(); err == nil {
			err = c.handle(ctx, m)
		} else {
			err = c.wrong(err)
		}
	}
	return err
}

// close forgets the connection, and reports its sessions if the client has closed it and has no other one here. Those with a grace want it to
// count in any case.
func (c *client) close() {
	byClient := c.CloseReason() == nil && !c.server.draining.Load()
	c.server.mu.Lock()
	delete(c.server.clients, c)
	c.server.mu.Unlock()
	c.unwatch()
	parted, others := c.server.subscriptions.close(c)
	if !byClient {
		parted, others = nil, append(others, parted...)
	}
	if len(parted)+len(others) == 0 {
		return
	}
	c.server.o.State.View(func(t *locktable.Table) {
		for _, life := range others {
			if terms, _, ok := t.Session(life); !ok || terms.Grace > 0 { // what is not applied here yet may have one
				parted = append(parted, life)
			}
		}
	})
	c.server.keepAlives.part(parted)
}

// wrong answers a frame that was wrong in itself; any other error ends the connection.
func (c *client) wrong(err error) error {
	var body *wire.BodyError
	if !errors.As(err, &body) {
		return err
	}
	c.server.malformed(body.Type)
	switch {
	case betweenNodes(body.Type):
		return foreign(body.Type)
	case body.IsRequest():
		c.refuse(body.Type, body.ID, refusal(wire.Malformed, 0, err.Error()))
	case body.Type == wire.TypeKeepAlive:
		c.refuse(body.Type, 0, refusal(wire.Malformed, 0, err.Error()))
	}
	return nil
}

// betweenNodes reports whether a type is of those that nodes send each other.
func betweenNodes(t wire.Type) bool { return t >= wire.TypeDigest && t < wire.TypeReply }

func foreign(t wire.Type) error {
	return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("%s comes from nodes only", t))
}

// handle does what a message asks for. An error ends the connection.
func (c *client) handle(ctx context.Context, m wire.Message) error {
	if removed := c.server.removed.Load(); removed != nil && m.Type() != wire.TypeStatus {
		return c.rejectRemoved(m, removed)
	}
	if c.guest && !allowedForGuests(m.Type()) {
		if !c.server.quotas.Connect(&c.quota, c.who.Load()) || !c.server.admission.Promote(c.Stream) {
			return c.turnAway(m)
		}
		c.guest = false
		c.SetIdleTimeout(c.server.o.Limits.IdleTimeout)
	}
	switch m := m.(type) {
	case *wire.KeepAlive:
		switch {
		case c.denies(m, 0, ""):
		case !c.subscribe(topic{session: m.Life.ID}, m.Life.Index):
			c.refuse(m.Type(), 0, c.namesTooMuch())
		case !c.server.keepAlives.take(c, m):
			c.refuse(m.Type(), 0, refusal(wire.Overloaded, patience, "too many KeepAlives wait for the leader"))
		}
		return nil
	case *wire.Hello:
		return conn.NewCloseError(wire.OutOfStep, "a second Hello")
	case *wire.Goodbye:
		return errGoodbye
	case *wire.Unknown:
		if m.IsRequest() {
			c.refuse(m.Kind, m.ID, refusal(wire.Unsupported, 0, fmt.Sprintf("this node does not know type %s", m.Kind)))
			return nil
		}
	}
	if betweenNodes(m.Type()) {
		return foreign(m.Type())
	}
	if o, cmd := toCommand(m); cmd != nil {
		var ok bool
		if o.audit, ok = c.authorize(ctx, m, &o); ok {
			c.order(ctx, m.Type(), o, cmd)
		}
	} else if q, ok := toQuery(m); ok && !c.denies(m, q.id, q.name) {
		q.who = c.who.Load()
		c.query(ctx, q)
	}
	return nil // what a client does not send is passed over, as what is not known
}

// turnAway ends the connection of a guest that sent more than a read. A request gets a response
// first.
func (c *client) turnAway(m wire.Message) error {
	if id, ok := requestID(m); ok {
		c.refuse(m.Type(), id, refusal(wire.Overloaded, patience, noPlace))
	}
	return conn.NewCloseError(wire.Overloaded, noPlace)
}

// requestID returns the ID of a command or query, and false for any other message.
func requestID(m wire.Message) (id uint64, ok bool) {
	if o, cmd := toCommand(m); cmd != nil {
		return o.id, true
	}
	if q, ok := toQuery(m); ok {
		return q.id, true
	}
	return 0, false
}

// admit counts a request among those under way, or says why it is refused.
func (c *client) admit() *verdict {
	if c.server.draining.Load() {
		return refusal(wire.ShuttingDown, 0, "the node is shutting down")
	}
	if int(c.inFlight.Add(1)) > c.server.o.Limits.InFlight {
		c.inFlight.Add(-1)
		return refusal(wire.Overloaded, patience, fmt.Sprintf("%d requests of this connection wait for an answer", c.server.o.Limits.InFlight))
	}
	c.server.busy.Add(1)
	return nil
}

// leaves counts a request as answered, so that the client may send another one.
func (c *client) leaves(r Request, arrived time.Time) {
	c.inFlight.Add(-1)
	if c.server.o.Events.Request != nil {
		r.Took = time.Since(arrived)
		c.server.o.Events.Request(r)
	}
}

// answered counts a request as over, behind its answer: Drain closes the connection when there are none.
func (s *Server) answered() {
	s.busy.Add(-1)
	s.calm()
}

func (c *client) namesTooMuch() *verdict {
	return refusal(wire.Overloaded, patience, fmt.Sprintf("this connection has named %d sessions; use another one for more", c.server.o.Limits.Lives))
}

// refuse answers a request that was not admitted. A KeepAlive, which has no id, is answered under 0.
func (c *client) refuse(t wire.Type, id uint64, v *verdict) {
	if c.server.o.Events.Request != nil {
		c.server.o.Events.Request(Request{Type: t, Code: v.outcome.Code})
	}
	c.send(v.failure(id))
	if who := c.who.Load(); who != nil {
		time.Sleep(c.server.quotas.RecordRejection(who)) // nothing is read meanwhile
	}
}

// order passes a command on, after its session was named: whatever it brings about is told.
func (c *client) order(ctx context.Context, t wire.Type, o order, change locktable.Command) {
	identity, v := c.withinRate(t)
	if v == nil {
		if v = c.admit(); v != nil && identity != "" {
			c.server.quotas.EndCommand(identity)
		}
	}
	if v != nil {
		c.refuse(t, o.id, v)
		return
	}
	cmd := &command{asker: c, order: o, kind: t, arrived: time.Now(), identity: identity}
	c.onBehalf(change)
	tooNew := c.server.fit(change)
	cmd.entry.Data = locktable.Encode(change)
	c.server.begin(ctx, cmd)
	if v = c.server.accepts(cmd); v == nil {
		v = tooNew
	}
	if err := locktable.Validate(change); v == nil && err != nil {
		v = refusal(wire.Invalid, 0, err.Error())
	}
	if v != nil {
		c.server.finish(cmd, v)
		return
	}
	if o.topic != (topic{}) && !c.subscribe(o.topic, o.index) && o.topic.token == 0 {
		c.server.finish(cmd, c.namesTooMuch())
		return
	}
	cmd.entered = true
	c.server.commands.Push(cmd.identity, &c.flow, cmd, len(cmd.entry.Data))
}

func (c *client) front() *Server { return c.server }

// answer implements asker. What the answer names is listened for before it is sent.
func (c *client) answer(cmd *command, v *verdict) {
	if cmd.identity != "" {
		c.server.quotas.EndCommand(cmd.identity)
	}
	c.leaves(Request{Type: cmd.kind, Code: v.outcome.Code, Name: cmd.order.name, Span: cmd.span}, cmd.arrived)
	c.auditCommand(cmd, v)
	if v.outcome.Code == wire.Invalid && v.text == "" { // the lock table has found it
		v = refusal(wire.Invalid, 0, "seq, target or name: another request of the session has it")
	}
	if v.outcome.Code.Failed() || v.outcome.Code == wire.Invalid { // only a Failure has a text
		c.send(v.failure(cmd.order.id))
	} else {
		c.hear(cmd, v)
		c.hideCycle(v.outcome.Cycle)
		c.sendReply(cmd, &wire.Reply{ID: cmd.order.id, Index: v.index, Clock: v.clock, Outcome: v.outcome})
	}
	c.server.answered()
}

// sendReply queues the response to a command that the log has decided.
func (c *client) sendReply(cmd *command, r *wire.Reply) {
	granted := r.Outcome.Code == wire.Granted || r.Outcome.Code == wire.Reentered
	if cmd.kind == wire.TypeAcquire && granted && r.Outcome.Deadline == 0 {
		c.sendGrant(cmd.order.topic.session, r)
		return
	}
	c.send(r)
}

// hear begins, or ends, to listen for what an outcome names.
func (c *client) hear(cmd *command, v *verdict) {
	switch {
	case v.outcome.Code == wire.SessionUnknown:
		c.server.subscriptions.unsubscribe(c, cmd.order.topic)
	case cmd.kind == wire.TypeOpen && v.outcome.Code == wire.OK:
		c.subscribe(cmd.order.topic, v.index)
	case cmd.kind == wire.TypeReleaseLease || cmd.kind == wire.TypeRenewLease && v.outcome.Code == wire.Gone:
		c.server.subscriptions.unsubscribe(c, cmd.order.topic)
	case v.outcome.Code == wire.Granted && v.outcome.Deadline != 0:
		c.subscribe(topic{token: v.outcome.Token}, 0)
	}
}

// tell queues an event of a session. Events and answers to KeepAlives share the urgent queue, so they keep their order.
func (c *client) tell(event wire.Message) {
	if err := c.Send(event, true); err != nil {
		c.server.o.Logger.Error("an event does not fit a message", "type", event.Type().String(), "error", err)
	}
}

// send queues an answer.
func (c *client) send(m wire.Message) {
	if err := c.Send(m, false); err != nil {
		c.server.o.Logger.Error("an answer does not fit a message", "type", m.Type().String(), "error", err)
	}
}
