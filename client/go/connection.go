package client

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// maxPendingRequests is the number of requests without a response above which a connection is
	// closed.
	maxPendingRequests = 8192

	// reconnectBackoff is the initial backoff after a connection breaks. Its jitter keeps the
	// clients of a failed node from reconnecting simultaneously.
	reconnectBackoff = 10 * time.Millisecond

	// maxMigrationDelay is the maximum delay before a client migrates to a preferred node. The
	// minimum is half of it. The random delay spreads out a node's clients and avoids migrations
	// while leadership is unstable.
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

// A connSlot is one of the two connections that the core can request. It outlives individual links.
// Its fields are guarded by the driver's mutex.
type connSlot struct {
	id            clientcore.ConnID
	cancel        context.CancelFunc
	link          *link // nil while disconnected
	lastRequestID uint64
	pending       map[uint64]clientcore.Message
	migrateAt     time.Duration // when to look for a preferred node; 0 means never
	next          *link         // replaces link once no request is in flight
}

// connectedNodes contains the node ID for each slot, or 0 if the slot is disconnected. It is used
// to connect the two slots to different nodes.
type connectedNodes [2]atomic.Uint64

// openSlot starts a goroutine that keeps the slot connected until closeSlot is called.
func (d *driver) openSlot(slotID clientcore.ConnID) {
	ctx, cancel := context.WithCancel(d.s.ctx)
	slot := &connSlot{id: slotID, cancel: cancel}
	d.slots[slotID] = slot
	d.c.spawn(func(context.Context) { d.maintainConn(ctx, slot) })
}

func (d *driver) closeSlot(slotID clientcore.ConnID) {
	if slot := d.slots[slotID]; slot != nil {
		slot.cancel()
		d.slots[slotID] = nil
	}
}

// maintainConn connects the slot and reconnects it until ctx is canceled. Only this goroutine and
// the link's writer block on the slot's network I/O.
func (d *driver) maintainConn(ctx context.Context, slot *connSlot) {
	node := &d.nodes[slot.id]
	var l *link
	for attempt := 0; ctx.Err() == nil; attempt++ {
		var err error
		if l == nil {
			l, err = d.c.dir.connect(ctx, d.nodes[1-slot.id].Load(), d.connectWait(handshakeHedgeDelay))
		}
		if err != nil {
			d.step(func(d *driver, now time.Duration) { d.handleConnectError(now, err, permanentRejection(err)) })
			backoff(ctx, attempt, dialBackoff, min(d.connectWait(maxDialBackoff), maxDialBackoff))
			continue
		}
		node.Store(l.welcome.Node)
		start := time.Now()
		d.step(func(d *driver, now time.Duration) { d.handleConnect(now, slot, l) })
		err = l.run(ctx, func(m wire.Message) {
			if now, ok := d.beginStep(); ok {
				d.receive(now, slot, l, m)
				d.endStep(now)
			}
		})
		node.Store(0)
		d.step(func(d *driver, now time.Duration) { d.handleDisconnect(now, slot, l) })
		endpoint := l.endpoint
		if l = d.takeNextLink(slot); l != nil {
			continue
		}
		if ctx.Err() != nil {
			return
		}
		d.c.dir.recordResult(endpoint, err)
		d.c.log.LogAttrs(
			ctx,
			slog.LevelInfo,
			"connection lost",
			slog.String("endpoint", endpoint),
			slog.Any("error", err),
		)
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

// handleConnect installs a new link. If the slot has been closed, it does nothing, and the slot's
// canceled context closes the link.
func (d *driver) handleConnect(now time.Duration, slot *connSlot, l *link) {
	if d.slots[slot.id] != slot {
		return
	}
	slot.link, slot.pending, slot.lastRequestID, slot.migrateAt = l, make(map[uint64]clientcore.Message), 0, 0
	d.scheduleLearnerProbe(now, slot)
	d.core.Connected(now, slot.id)
	d.core.Receive(now, slot.id, clientcore.LeaderStatus{IsLeader: l.welcome.Leader == l.welcome.Node})
}

func (d *driver) handleDisconnect(now time.Duration, slot *connSlot, l *link) {
	if d.slots[slot.id] != slot || slot.link != l {
		return
	}
	slot.link, slot.pending = nil, nil
	d.core.Disconnected(now, slot.id)
}

// send queues a message from the core on the given slot. The queue is flushed at the end of the
// step.
func (d *driver) send(now time.Duration, slotID clientcore.ConnID, msg clientcore.Message) {
	slot := d.slots[slotID]
	if slot == nil || slot.link == nil {
		return
	}
	slot.lastRequestID++
	id := slot.lastRequestID
	if r, ok := msg.(clientcore.Request); ok {
		d.recordAttempt(now, r)
	}
	err := slot.link.out.put(d.toWire(msg, id))
	d.dirty[slotID] = slot.link
	if err != nil {
		if formatErr, ok := errors.AsType[*wire.FormatError](err); ok {
			d.rejectUnencodable(slotID, msg, formatErr)
			return
		}
		slot.link.close() // the reader reports the disconnect
		return
	}
	if _, ok := msg.(clientcore.KeepAlive); !ok {
		slot.pending[id] = msg
	}
	if len(slot.pending) > maxPendingRequests {
		slot.link.close() // the reader reports the disconnect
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
		call.waited, call.liveAttempts = false, 0
	}
	call.liveAttempts++
}

// rejectUnencodable fails a request that cannot be encoded.
func (d *driver) rejectUnencodable(slotID clientcore.ConnID, msg clientcore.Message, err *wire.FormatError) {
	e := &Error{Code: uint16(wire.Invalid), Known: true, Err: wrapBoth(ErrInvalid, err)}
	if response := coreResponse(msg, clientcore.Rejected, e, &wire.Reply{}, 0); response != nil {
		d.deferred = append(d.deferred, func(d *driver, now time.Duration) { d.core.Receive(now, slotID, response) })
	}
}

// receive handles a message from a node.
func (d *driver) receive(now time.Duration, slot *connSlot, l *link, m wire.Message) {
	if d.slots[slot.id] != slot || slot.link != l {
		return
	}
	if l.reader.LegacyOutcome() {
		d.rejectIgnoredOptions(now, slot, m)
	}
	if n, ok := m.(*wire.Nodes); ok {
		d.c.dir.updateNodes(l, n)
		d.scheduleLeaderMigration(now, slot, n)
		d.core.Receive(now, slot.id, clientcore.LeaderStatus{IsLeader: n.Leader == l.welcome.Node})
	} else if msg := d.fromWire(slot, m); msg != nil {
		if a, ok := msg.(clientcore.OpenResponse); ok && a.Code == clientcore.Rejected {
			d.rejection = callError(clientcore.Rejected, a.Body)
			d.s.unusable.Store(true) // must be visible before the callers get the error
		}
		d.core.Receive(now, slot.id, msg)
	}
	if slot.migrateAt > 0 && now >= slot.migrateAt {
		slot.migrateAt = 0
		d.c.spawn(func(ctx context.Context) { d.migrate(ctx, slot, l) })
	}
	if slot.next != nil && len(slot.pending) == 0 {
		l.close()
	}
}

// migrate connects to a preferred node. The new link replaces l once l has no requests in flight.
func (d *driver) migrate(ctx context.Context, slot *connSlot, l *link) {
	next := d.c.dir.connectToBetter(ctx, l.welcome.Node, d.nodes[1-slot.id].Load())
	current := false
	d.step(func(d *driver, now time.Duration) {
		switch current = d.slots[slot.id] == slot && slot.link == l; {
		case !current:
		case next == nil:
			d.migrations = 0
			d.scheduleLearnerProbe(now, slot)
		default:
			d.migrations++
			slot.next = next
		}
	})
	if !current && next != nil {
		next.close()
	}
}

// scheduleLearnerProbe schedules the next search for a learner if the client prefers learners. The
// client must poll because it is not notified when a learner recovers. The delay doubles with each
// consecutive migration, because a learner may accept clients while it cannot reach the leader.
func (d *driver) scheduleLearnerProbe(now time.Duration, slot *connSlot) {
	if d.c.cfg.Prefer == PreferLearners {
		slot.migrateAt = now + migrationDelay()<<min(d.migrations, maxMigrationDoublings)
	}
}

func migrationDelay() time.Duration { return maxMigrationDelay/2 + rand.N(maxMigrationDelay/2) }

// takeNextLink removes and returns the link that migrate prepared for the slot, or nil.
func (d *driver) takeNextLink(slot *connSlot) *link {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := slot.next
	slot.next = nil
	return next
}

// scheduleLeaderMigration schedules a migration if the node reports a new leader. All commands are
// forwarded to the leader, so a direct connection saves a hop.
func (d *driver) scheduleLeaderMigration(now time.Duration, slot *connSlot, n *wire.Nodes) {
	if slot.link.leader == n.Leader || d.c.cfg.Prefer == PreferLearners {
		return
	}
	slot.link.leader, slot.migrateAt = n.Leader, 0
	if onlySlot := d.slots[1-slot.id] == nil; onlySlot && len(d.c.dir.betterNodes(slot.link.welcome.Node)) > 0 {
		slot.migrateAt = now + migrationDelay()
	}
}

// fromWire converts a node's message for the core. It returns nil if the core does not need the
// message.
func (d *driver) fromWire(slot *connSlot, m wire.Message) clientcore.Message {
	switch m := m.(type) {
	case *wire.KeepAliveResponse:
		return clientcore.KeepAliveResponse{
			Ref:         m.Session,
			Number:      m.Number,
			Code:        keepAliveCodes[m.Result],
			ClusterTime: m.Clock,
			Cycle:       m.Cycle,
		}
	case *wire.Reply:
		request := slot.pending[m.ID]
		delete(slot.pending, m.ID)
		code, body := translateOutcome(&m.Outcome, slot.link.endpoint)
		d.notifyQueued(request, &m.Outcome)
		return coreResponse(request, code, body, m, 0)
	case *wire.Failure:
		request := slot.pending[m.ID]
		delete(slot.pending, m.ID)
		code, err := translateFailure(request, m, slot.link.endpoint)
		recordLastError(request, err)
		code = d.resolveFailure(request, code, err)
		if _, ok := request.(clientcore.OpenRequest); ok {
			d.connectErr = err // reported to callers that time out before the session opens
			if err.isClusterFull() {
				d.deferred = append(
					d.deferred,
					func(d *driver, now time.Duration) { d.handleConnectError(now, err, err) },
				)
			}
		}
		return coreResponse(request, code, err, &wire.Reply{}, m.RetryAfter)
	case *wire.WaitOver:
		code, body := translateOutcome(&m.Outcome, slot.link.endpoint)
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
// If such a request is an acquire, the call fails immediately with an unknown outcome and is
// canceled in the cluster. The exception is a queued request that is rejected because the cluster
// is full, which keeps waiting.
func (d *driver) resolveFailure(request clientcore.Message, code clientcore.Code, e *Error) clientcore.Code {
	r, ok := request.(clientcore.Request)
	if !ok || r.Op.Kind == clientcore.OpRelease || r.Op.Kind == clientcore.OpCancel ||
		publicID(r.Ref) != d.instance.id {
		return code
	}
	call := requestCall(r)
	if e.Known {
		call.liveAttempts--
	}
	switch queued := call.waited && e.isClusterFull(); {
	case code != clientcore.Rejected || call.liveAttempts == 0:
		return code
	case queued:
		return clientcore.Retry
	}
	e.Known = false
	if r.Op.Kind == clientcore.OpOther {
		return code // there is no grant to cancel
	}
	d.deferred = append(d.deferred, func(d *driver, now time.Duration) {
		call.fail(e)
		d.abandon(now, call)
	})
	return clientcore.Retry
}

// notifyQueued passes the queue position to the caller if the outcome is Queued.
func (d *driver) notifyQueued(request clientcore.Message, out *wire.Outcome) {
	r, ok := request.(clientcore.Request)
	if !ok || out.Code != wire.Queued {
		return
	}
	call := requestCall(r)
	call.waited, call.lastErr = true, nil
	select {
	case call.queued <- out.Ahead:
	default:
	}
}
