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
	pending       map[uint64]attempt
	migrateAt     time.Duration // when to look for a preferred node; 0 means never
	nextLink      *link         // replaces link once no request is in flight
	isReplacing   bool          // replaceConn is looking for a node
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

// replaceConn starts to look for a third node, and moves sc to it if it has a leader.
func (d *driver) replaceConn(sc *sessionConn) {
	if sc == nil || sc.link == nil || sc.isReplacing {
		return
	}
	l := sc.link
	sc.isReplacing = true
	d.c.spawn(func(ctx context.Context) {
		next := d.c.dir.connectToThird(ctx, l, d.nodes[1-sc.id].Load(), d.connectWait(handshakeHedgeDelay))
		d.step(func(d *driver, _ time.Duration) {
			sc.isReplacing = false
			hasRecovered := d.conns[1-sc.id] == nil // the core has kept only one connection
			if next != nil && !hasRecovered && d.conns[sc.id] == sc && sc.link == l {
				sc.nextLink, next = next, sc.nextLink
				l.close()
			}
		})
		if next != nil {
			next.close()
		}
	})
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
			backoff(ctx, attempt, dialBackoff, d.maxBackoff())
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
		l = d.takeNextLink(sc)
		if l != nil {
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
		backoff(ctx, attempt, reconnectBackoff, d.maxBackoff())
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

// maxBackoff returns the longest pause that the session can afford before it connects again.
func (d *driver) maxBackoff() time.Duration {
	return min(d.connectWait(maxDialBackoff), maxDialBackoff)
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
	sc.link = l
	sc.pending = make(map[uint64]attempt)
	sc.lastRequestID = 0
	sc.migrateAt = 0
	d.scheduleLearnerProbe(now, sc)
	d.core.Connected(now, sc.id)
	d.core.Receive(now, sc.id, leaderStatus(l, l.welcome.Leader))
}

// leaderStatus returns the status of l's node, which has reported the given leader.
func leaderStatus(l *link, leader uint64) clientcore.LeaderStatus {
	return clientcore.LeaderStatus{IsLeader: leader == l.welcome.Node, NoLeader: leader == 0}
}

func (d *driver) handleDisconnect(now time.Duration, sc *sessionConn, l *link) {
	if d.conns[sc.id] != sc || sc.link != l {
		return
	}
	sc.link, sc.pending = nil, nil
	d.core.Disconnected(now, sc.id)
}

// receive handles a message from a node.
func (d *driver) receive(now time.Duration, sc *sessionConn, l *link, m wire.Message) {
	if d.conns[sc.id] != sc || sc.link != l {
		return
	}
	switch m := m.(type) {
	case *wire.Reply:
		d.handleReply(now, sc, m)
		if !d.core.HasWithheld() {
			l.reader.Reuse(m) // the next read follows the end of this step
		}
	case *wire.Failure:
		d.handleFailure(now, sc, m)
	case *wire.Nodes:
		d.c.dir.updateNodes(l, m)
		d.scheduleLeaderMigration(now, sc, m)
		d.core.Receive(now, sc.id, leaderStatus(l, m.Leader))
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
	d.step(func(d *driver, now time.Duration) {
		switch {
		case d.conns[sc.id] != sc || sc.link != l:
		case next == nil:
			d.migrations = 0
			d.scheduleLearnerProbe(now, sc)
		default:
			d.migrations++
			sc.nextLink, next = next, sc.nextLink
		}
	})
	if next != nil {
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

// takeNextLink removes and returns the link that was prepared for sc, or nil.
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
