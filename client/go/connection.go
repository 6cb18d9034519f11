package client

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// maxPendingRequests is the maximum number of requests that may await a response on one
	// connection. A connection that exceeds it is closed.
	maxPendingRequests = 8192

	// reconnectBackoff is the initial backoff after a connection breaks. Its jitter keeps the
	// clients of a failed node from reconnecting simultaneously.
	reconnectBackoff = 10 * time.Millisecond

	// maxMigrationDelay is the maximum delay before a client migrates to a preferred node. The
	// actual delay is chosen at random and is at least half of the maximum. This spreads out a
	// node's clients and avoids migrations while leadership is unstable.
	maxMigrationDelay = 20 * time.Second

	// maxMigrationDoublings limits how often consecutive migrations double the delay. The resulting
	// maximum is about ten minutes.
	maxMigrationDoublings = 5

	// minConnectWait and maxConnectWait are the limits of driver.connectWait.
	minConnectWait = 50 * time.Millisecond
	maxConnectWait = 3 * time.Second

	// stableConnAge is how long a connection must last to reset the reconnect backoff.
	stableConnAge = 5 * time.Second
)

// A sessionConn is one of the two connections that a session's state machine (clientcore.Core, "the
// core") can request. It persists across reconnects, each of which replaces its link. Its fields
// are guarded by the driver's mutex.
type sessionConn struct {
	id            clientcore.ConnID
	cancel        context.CancelFunc
	link          *link // nil while disconnected
	lastRequestID uint64
	pending       map[uint64]clientcore.Message
	migrateAt     time.Duration // when to look for a preferred node; 0 means never
	nextLink      *link         // replaces link once no request is in flight
}

// connectedNodes contains the ID of the node that each connection is using, or 0 if it is
// disconnected. It is used to keep the two connections on different nodes.
type connectedNodes [2]atomic.Uint64

// openConn starts a goroutine that keeps the given connection up until closeConn is called.
func (d *driver) openConn(connID clientcore.ConnID) {
	ctx, cancel := context.WithCancel(d.s.ctx)
	sc := &sessionConn{id: connID, cancel: cancel}
	d.conns[connID] = sc
	d.c.spawn(func(context.Context) { d.maintainConn(ctx, sc) })
}

func (d *driver) closeConn(connID clientcore.ConnID) {
	if sc := d.conns[connID]; sc != nil {
		sc.cancel()
		d.conns[connID] = nil
	}
}

// maintainConn connects sc and reconnects it until ctx is canceled. Only this goroutine and the
// link's writer block on the connection's network I/O.
func (d *driver) maintainConn(ctx context.Context, sc *sessionConn) {
	node := &d.nodes[sc.id]
	var l *link
	for attempt := 0; ctx.Err() == nil; attempt++ {
		var err error
		var search uint64
		if l == nil {
			search = d.connectAttempts.Add(1)
			l, err = d.c.dir.connect(ctx, d.nodes[1-sc.id].Load(), d.connectWait(handshakeHedgeDelay))
		}
		if err != nil {
			rejection := permanentRejection(err)
			d.step(func(d *driver, now time.Duration) { d.handleConnectError(now, search, err, rejection) })
			backoff(ctx, attempt, dialBackoff, min(d.connectWait(maxDialBackoff), maxDialBackoff))
			continue
		}
		node.Store(l.welcome.Node)
		start := time.Now()
		d.step(func(d *driver, now time.Duration) { d.handleConnect(now, sc, l) })
		err = l.run(ctx, func(m wire.Message) {
			if now, ok := d.beginStep(); ok {
				d.receive(now, sc, l, m)
				d.endStep(now)
			}
		})
		node.Store(0)
		d.step(func(d *driver, now time.Duration) { d.handleDisconnect(now, sc, l) })
		endpoint := l.endpoint
		if l = d.takeNextLink(sc); l != nil {
			continue
		}
		if ctx.Err() != nil {
			return
		}
		d.c.dir.recordResult(endpoint, err)
		d.c.log.post(func(log *slog.Logger) {
			log.InfoContext(ctx, "connection lost", "endpoint", endpoint, "error", err)
		})
		if time.Since(start) >= stableConnAge {
			attempt = 0
		}
		backoff(ctx, attempt, reconnectBackoff, maxDialBackoff)
	}
	if l != nil {
		l.close()
	}
}

// connectWait returns how long the session can afford to wait for one step of connecting: a quarter
// of its remaining validity. If the session is not open, it returns fallback.
func (d *driver) connectWait(fallback time.Duration) time.Duration {
	if until := d.s.confirmedUntil(); !until.IsZero() {
		return min(max(time.Until(until)/4, minConnectWait), maxConnectWait)
	}
	return fallback
}

// permanentRejection returns a node's error if every node rejected the connection permanently, and
// nil otherwise.
func permanentRejection(err error) *Error {
	connErr, ok := errors.AsType[*connectError](err)
	if !ok || !connErr.rejected {
		return nil
	}
	e, _ := errors.AsType[*Error](err)
	return e
}

// handleConnect installs a new link. It does nothing if sc has been closed. The link is then closed
// by the cancellation of sc's context.
func (d *driver) handleConnect(now time.Duration, sc *sessionConn, l *link) {
	if d.conns[sc.id] != sc {
		return
	}
	sc.link, sc.pending, sc.lastRequestID, sc.migrateAt = l, make(map[uint64]clientcore.Message), 0, 0
	d.scheduleLearnerProbe(now, sc)
	d.core.Connected(now, sc.id)
	d.core.Receive(now, sc.id, clientcore.LeaderStatus{IsLeader: l.welcome.Leader == l.welcome.Node})
}

func (d *driver) handleDisconnect(now time.Duration, sc *sessionConn, l *link) {
	if d.conns[sc.id] != sc || sc.link != l {
		return
	}
	sc.link, sc.pending = nil, nil
	d.core.Disconnected(now, sc.id)
}

// send queues a message from the core on the given connection. The queue is flushed at the end of
// the step.
func (d *driver) send(now time.Duration, connID clientcore.ConnID, msg clientcore.Message) {
	sc := d.conns[connID]
	if sc == nil || sc.link == nil {
		return
	}
	sc.lastRequestID++
	id := sc.lastRequestID
	if r, ok := msg.(clientcore.Request); ok {
		d.recordAttempt(now, r)
	}
	err := sc.link.out.put(d.toWire(msg, id))
	// If other requests are in flight, more are likely to follow and can share the write. Requests
	// that wait in a lock's queue do not count.
	d.flushes[connID] = pendingFlush{queue: sc.link.out, batch: len(sc.pending) > 0}
	if err != nil {
		if formatErr, ok := errors.AsType[*wire.FormatError](err); ok {
			d.rejectUnencodable(connID, msg, formatErr)
			return
		}
		sc.link.close() // the reader reports the disconnect
		return
	}
	if _, ok := msg.(clientcore.KeepAlive); !ok {
		sc.pending[id] = msg
	}
	if len(sc.pending) > maxPendingRequests {
		sc.link.close() // the reader reports the disconnect
	}
}

// recordAttempt counts an attempt of a call and records when the call was first sent in the current
// session instance.
func (d *driver) recordAttempt(now time.Duration, r clientcore.Request) {
	if r.Op.Kind == clientcore.OpRelease || r.Op.Kind == clientcore.OpCancel {
		return
	}
	call := requestCall(r)
	call.sent = true
	if call.instance != d.instance {
		call.instance, call.seq, call.firstSent = d.instance, r.Seq, now+d.suspended
		call.wasQueued, call.outstandingAttempts = false, 0
		// A re-entry can extend the enclosing hold even if it gets no response.
		if call.reentersToken != 0 && call.acquire.MinHold > 0 {
			call.instance.lastMinHoldToken = max(call.instance.lastMinHoldToken, call.reentersToken)
		}
	}
	call.outstandingAttempts++
}

// rejectUnencodable fails a request that cannot be encoded.
func (d *driver) rejectUnencodable(connID clientcore.ConnID, msg clientcore.Message, err *wire.FormatError) {
	e := &Error{Code: uint16(wire.Invalid), Known: true, Err: wrapBoth(ErrInvalid, err)}
	d.deferredSteps = append(d.deferredSteps, func(d *driver, now time.Duration) {
		d.respond(now, connID, msg, clientcore.Rejected, e, &wire.Reply{}, 0)
	})
}

// receive handles a message from a node.
func (d *driver) receive(now time.Duration, sc *sessionConn, l *link, m wire.Message) {
	if d.conns[sc.id] != sc || sc.link != l {
		return
	}
	if l.reader.LegacyOutcome() {
		d.rejectIgnoredOptions(now, sc, m)
	}
	switch m := m.(type) {
	case *wire.Reply:
		d.handleReply(now, sc, m)
	case *wire.Failure:
		d.handleFailure(now, sc, m)
	case *wire.Nodes:
		d.c.dir.updateNodes(l, m)
		d.scheduleLeaderMigration(now, sc, m)
		d.core.Receive(now, sc.id, clientcore.LeaderStatus{IsLeader: m.Leader == l.welcome.Node})
	default:
		if msg := d.fromWire(sc, m); msg != nil {
			d.core.Receive(now, sc.id, msg)
		}
	}
	if sc.migrateAt > 0 && now >= sc.migrateAt {
		sc.migrateAt = 0
		d.c.spawn(func(ctx context.Context) { d.migrate(ctx, sc, l) })
	}
	if sc.nextLink != nil && len(sc.pending) == 0 {
		l.close()
	}
}

// migrate connects to a preferred node. The new link replaces l once l has no requests in flight.
func (d *driver) migrate(ctx context.Context, sc *sessionConn, l *link) {
	next := d.c.dir.connectToBetter(ctx, l.welcome.Node, d.nodes[1-sc.id].Load())
	linkInUse := false
	d.step(func(d *driver, now time.Duration) {
		switch linkInUse = d.conns[sc.id] == sc && sc.link == l; {
		case !linkInUse:
		case next == nil:
			d.migrations = 0
			d.scheduleLearnerProbe(now, sc)
		default:
			d.migrations++
			sc.nextLink = next
		}
	})
	if !linkInUse && next != nil {
		next.close()
	}
}

// scheduleLearnerProbe schedules the next search for a learner if the client prefers learners. The
// client must poll because it is not notified when a learner recovers. The delay doubles with each
// consecutive migration. Otherwise the client would keep returning to a learner that accepts
// connections but cannot reach the leader.
func (d *driver) scheduleLearnerProbe(now time.Duration, sc *sessionConn) {
	if d.c.cfg.Prefer == PreferLearners {
		sc.migrateAt = now + migrationDelay()<<min(d.migrations, maxMigrationDoublings)
	}
}

func migrationDelay() time.Duration { return maxMigrationDelay/2 + rand.N(maxMigrationDelay/2) }

// takeNextLink removes and returns the link that migrate prepared for sc, or nil.
func (d *driver) takeNextLink(sc *sessionConn) *link {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := sc.nextLink
	sc.nextLink = nil
	return next
}

// scheduleLeaderMigration schedules a migration if the node reports a new leader. All commands are
// forwarded to the leader, so a direct connection saves a hop.
func (d *driver) scheduleLeaderMigration(now time.Duration, sc *sessionConn, n *wire.Nodes) {
	if sc.link.leader == n.Leader || d.c.cfg.Prefer == PreferLearners {
		return
	}
	sc.link.leader, sc.migrateAt = n.Leader, 0
	if onlyConn := d.conns[1-sc.id] == nil; onlyConn && len(d.c.dir.betterNodes(sc.link.welcome.Node)) > 0 {
		sc.migrateAt = now + migrationDelay()
	}
}

func (d *driver) handleReply(now time.Duration, sc *sessionConn, m *wire.Reply) {
	request := sc.pending[m.ID]
	delete(sc.pending, m.ID)
	code, body := translateOutcome(&m.Outcome, sc.link.endpoint)
	if m.Outcome.Code == wire.Queued {
		notifyQueued(request, m.Outcome.WaitersAhead)
	}
	d.respond(now, sc.id, request, code, body, m, 0)
}

func (d *driver) handleFailure(now time.Duration, sc *sessionConn, m *wire.Failure) {
	request := sc.pending[m.ID]
	delete(sc.pending, m.ID)
	code, err := translateFailure(request, m, sc.link.endpoint)
	recordLastError(request, err)
	code = d.resolveFailure(request, code, err)
	if _, ok := request.(clientcore.OpenRequest); ok {
		d.connectErr = err // reported to callers that time out before the session opens
		if err.isClusterFull() {
			d.deferredSteps = append(d.deferredSteps,
				func(d *driver, now time.Duration) { d.handleConnectError(now, math.MaxUint64, err, err) })
		}
	}
	d.respond(now, sc.id, request, code, err, &wire.Reply{}, m.RetryAfter)
}

// fromWire converts an event or a keepalive response for the core. It returns nil if the core does
// not need the message.
func (d *driver) fromWire(sc *sessionConn, m wire.Message) clientcore.Message {
	switch m := m.(type) {
	case *wire.KeepAliveResponse:
		return clientcore.KeepAliveResponse{
			Ref:         m.Session,
			Number:      m.Number,
			Code:        keepAliveCodes[m.Result],
			ClusterTime: m.Clock,
			Cycle:       m.Cycle,
			MayPostpone: m.MayPostpone,
		}
	case *wire.WaitOver:
		if isLease := m.Outcome.Deadline != 0; isLease {
			sc.markQueued(m)
		}
		code, body := translateOutcome(&m.Outcome, sc.link.endpoint)
		return clientcore.Response{
			Ref: m.Session, Seq: m.Seq, Code: code, Token: m.Outcome.Token, ClusterTime: m.Clock, Body: body,
		}
	case *wire.Revoked:
		d.c.leases.handleRevoked(m)
		return clientcore.Revoked{
			Ref:         m.Session,
			Token:       m.Token,
			Pending:     m.Pending,
			Grace:       m.Grace,
			ClusterTime: m.Clock,
			Body:        m,
		}
	case *wire.Nominated:
		d.handleNominated(m)
	case *wire.SuccessorReady:
		d.handleSuccessorReady(m)
	case *wire.SessionEnded:
		return clientcore.Response{Ref: m.Session, Code: clientcore.SessionUnknown, ClusterTime: m.Clock}
	case *wire.NoQuorum:
		return clientcore.NoQuorum{}
	}
	return nil
}

// resolveFailure returns the code to pass to the core for a failure response. A failure applies to
// only one attempt, and another attempt of the same request may still take effect.
//
// If an acquire is rejected while another attempt is outstanding, the call fails immediately with
// an unknown outcome and is canceled in the cluster. There is one exception: a request that is
// already queued keeps waiting if its retry is rejected because the cluster is full.
func (d *driver) resolveFailure(request clientcore.Message, code clientcore.Code, e *Error) clientcore.Code {
	r, ok := request.(clientcore.Request)
	if !ok || r.Op.Kind == clientcore.OpRelease || r.Op.Kind == clientcore.OpCancel ||
		publicID(r.Ref) != d.instance.id {
		return code
	}
	call := requestCall(r)
	if e.Known { // this attempt had no effect
		call.outstandingAttempts--
	}
	switch keepWaiting := call.wasQueued && e.isClusterFull(); {
	case code != clientcore.Rejected || call.outstandingAttempts == 0:
		return code
	case keepWaiting:
		return clientcore.Retry
	}
	e.Known = false
	if r.Op.Kind == clientcore.OpOther {
		return code // there is no grant to cancel
	}
	d.deferredSteps = append(d.deferredSteps, func(d *driver, now time.Duration) {
		call.fail(e)
		d.abandon(now, call)
	})
	return clientcore.Retry
}

// markQueued records that the request whose wait m ends was queued, in case m has overtaken the
// response that reports this. The lease is then renewed, which subscribes to its revocation.
func (sc *sessionConn) markQueued(m *wire.WaitOver) {
	for _, request := range sc.pending {
		if r, ok := request.(clientcore.Request); ok && r.Op.Lease && r.Ref == m.Session && r.Seq == m.Seq {
			requestCall(r).wasQueued = true
		}
	}
}

// notifyQueued passes the queue position of a request to its caller.
func notifyQueued(request clientcore.Message, ahead uint64) {
	r, ok := request.(clientcore.Request)
	if !ok {
		return
	}
	call := requestCall(r)
	call.wasQueued, call.lastErr = true, nil
	select {
	case call.queued <- ahead:
	default:
	}
}
