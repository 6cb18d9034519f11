package link

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/subscription"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// Limits on the keepalive state. Excess keepalives are dropped, and clients send new ones.
const (
	maxPendingKeepAlives = 1 << 16 // sessions with an unsent keepalive
	// maxKeepAliveRepeats is the number of extra keepalives that a session may send between two
	// flushes before its connection is throttled.
	maxKeepAliveRepeats   = 20
	maxInFlightKeepAlives = 1 << 17 // keepalives that await a response
	maxKeepAliveBatches   = 4096    // batches that await a response
	// maxKeepAliveBatchAge is how long a batch awaits its response. After this time, the sessions
	// in the batch would have expired.
	maxKeepAliveBatchAge = session.MaxTTL
	maxDisconnected      = wire.MaxDigestKeepAlives // disconnected sessions not yet reported
	maxDelayedResponses  = 1 << 17                  // responses waiting for their read index
)

// keepAliveBatchInterval is the maximum time for which keepalives are collected.
const keepAliveBatchInterval = 100 * time.Millisecond

// NoQuorumTimeout is how long keepalives may be unconfirmed before clients are notified.
const NoQuorumTimeout = time.Second

// urgentBatchInterval replaces keepAliveBatchInterval while an urgent keepalive is pending. It
// limits the rate of quorum rounds that clients can cause.
const urgentBatchInterval = time.Millisecond

// Batcher sends the keepalives of clients to the leader in batches, and delivers the responses. The
// first keepalive after an idle period is sent immediately. Subsequent keepalives are collected for
// up to keepAliveBatchInterval, or until an urgent one arrives. The leader batches the keepalives
// of its own clients too, so that one quorum round confirms many keepalives.
type Batcher struct {
	router      *Router
	opts        *Options // of the router
	onBatch     func(count int)
	onNoQuorum  func(elapsed time.Duration)
	flushTimer  *time.Timer // calls flush
	quorumTimer *time.Timer // calls checkQuorum
	responses   responseQueue

	// flushMu keeps batches in order. It is acquired before mu, and before the mutexes of the link
	// and the local leader.
	flushMu sync.Mutex

	mu             sync.Mutex // guards the fields below
	pending        map[wire.Ref]pendingKeepAlive
	pendingSince   time.Time     // arrival time of the oldest pending keepalive
	disconnected   []session.Ref // sessions to report as disconnected
	lastFlush      time.Time
	flushScheduled bool // flushTimer is running

	sent             batchLog
	lastConfirmed    uint64    // number of the latest batch that a quorum round confirmed
	unconfirmedSince time.Time // arrival time of the oldest unconfirmed keepalive, or zero
	stopped          bool
}

// pendingKeepAlive is the newest keepalive of a session.
type pendingKeepAlive struct {
	number  uint64
	client  *subscription.Subscriber
	repeats int // additional keepalives received since the last flush
}

// NewBatcher returns a batcher that sends through r. It calls onBatch, unless that is nil, with the
// size of each batch. It calls onNoQuorum repeatedly while a keepalive has been unconfirmed for
// NoQuorumTimeout. Neither function may block.
func NewBatcher(r *Router, onBatch func(count int), onNoQuorum func(elapsed time.Duration)) *Batcher {
	k := &Batcher{
		router: r, opts: &r.opts, onBatch: onBatch, onNoQuorum: onNoQuorum,
		responses: responseQueue{replica: r.opts.Replica, wake: make(chan struct{}, 1)},
		pending:   make(map[wire.Ref]pendingKeepAlive),
		sent:      batchLog{batches: make(map[uint64]*keepAliveBatch)},
	}
	k.flushTimer, k.quorumTimer = time.AfterFunc(time.Hour, k.flush), time.AfterFunc(time.Hour, k.checkQuorum)
	k.flushTimer.Stop()
	k.quorumTimer.Stop()
	return k
}

// Run delivers the responses that wait for their read index, until ctx is done.
func (k *Batcher) Run(ctx context.Context) { k.responses.run(ctx) }

// Pending returns the number of keepalives that wait to be sent, and its limit.
func (k *Batcher) Pending() (used, limit int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return int64(len(k.pending)), maxPendingKeepAlives
}

// Stop stops the timers. The batcher drops all later keepalives and reports.
func (k *Batcher) Stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
	k.flushTimer.Stop()
	k.quorumTimer.Stop()
}

// Add queues a keepalive from a client. Only the highest-numbered keepalive of each session is
// kept. It returns false if too many sessions have a pending keepalive.
func (k *Batcher) Add(c *subscription.Subscriber, ka *wire.KeepAlive) bool {
	now := time.Now()
	k.mu.Lock()
	prev, exists := k.pending[ka.Session]
	if exists {
		prev.repeats++
		k.pending[ka.Session] = prev
	}
	if prev.repeats > maxKeepAliveRepeats {
		defer time.Sleep(time.Millisecond) // throttles the reader, after mu is released
	}
	full := !exists && len(k.pending) >= maxPendingKeepAlives
	if k.stopped || (exists && prev.number >= ka.Number) || full {
		k.mu.Unlock()
		return !full
	}
	if len(k.disconnected) > 0 {
		k.disconnected = slices.DeleteFunc(k.disconnected, func(ref session.Ref) bool { return ref == ka.Session })
	}
	if len(k.pending) == 0 {
		k.pendingSince = now
	}
	k.pending[ka.Session] = pendingKeepAlive{number: ka.Number, client: c, repeats: prev.repeats}
	if k.unconfirmedSince.IsZero() {
		k.unconfirmedSince = now
		k.quorumTimer.Reset(NoQuorumTimeout)
	}
	flushNow := k.scheduleLocked(now) || (ka.Urgent && k.expediteLocked(now))
	k.mu.Unlock()
	if flushNow {
		k.flush()
	}
	return true
}

// ReportDisconnected queues a report that the connections of sessions have closed. The report is
// sent after the pending keepalives of those sessions.
func (k *Batcher) ReportDisconnected(refs []session.Ref) {
	k.mu.Lock()
	k.disconnected = append(k.disconnected, refs[:min(len(refs), maxDisconnected-len(k.disconnected))]...)
	flushNow := len(k.disconnected) > 0 && !k.stopped && k.scheduleLocked(time.Now())
	k.mu.Unlock()
	if flushNow {
		k.flush()
	}
}

// scheduleLocked reports whether the caller must flush now. If not, it starts the flush timer.
//
// The timer is aligned with the wall clock. Nodes with synchronized clocks therefore send their
// batches simultaneously, and one quorum round on the leader confirms all of them.
func (k *Batcher) scheduleLocked(now time.Time) bool {
	wait := keepAliveBatchInterval - now.Sub(k.lastFlush)
	if wait > 0 && !k.flushScheduled {
		wait = min(wait, keepAliveBatchInterval-time.Duration(now.UnixNano())%keepAliveBatchInterval)
		k.flushScheduled = true
		k.flushTimer.Reset(wait)
	}
	return wait <= 0
}

// expediteLocked reports whether the caller must flush now for an urgent keepalive. If not, it
// resets the flush timer, which scheduleLocked has started.
func (k *Batcher) expediteLocked(now time.Time) bool {
	wait := urgentBatchInterval - now.Sub(k.lastFlush)
	if wait > 0 {
		k.flushTimer.Reset(wait)
	}
	return wait <= 0
}

// resume retries the pending keepalives and disconnect reports. It is called when the leader may
// have become reachable.
func (k *Batcher) resume() {
	k.mu.Lock()
	flushNow := len(k.pending)+len(k.disconnected) > 0 && !k.stopped && k.scheduleLocked(time.Now())
	k.mu.Unlock()
	if flushNow {
		k.flush()
	}
}

// flush sends the pending keepalives and disconnect reports to the leader. They remain pending if
// the leader is unreachable.
func (k *Batcher) flush() {
	k.flushMu.Lock()
	defer k.flushMu.Unlock()
	k.opts.Requests.NoteActivity()
	isLeader, l := k.router.route()
	k.mu.Lock()
	k.flushScheduled = false
	if k.stopped || (!isLeader && l == nil) {
		k.mu.Unlock()
		return
	}
	digests, disconnected := k.takePendingLocked(time.Now(), l)
	k.mu.Unlock()
	for _, m := range digests {
		if k.onBatch != nil {
			k.onBatch(len(m.KeepAlives))
		}
		if isLeader {
			k.opts.Replica.Leader.KeepAlive(toSessionKeepAlives(m.KeepAlives, m.Batch, k.opts.Node.ID()))
		} else {
			k.sendToLeader(l, m)
		}
	}
	switch {
	case len(disconnected) == 0:
	case isLeader:
		k.opts.Replica.Leader.Disconnected(k.opts.Node.ID(), disconnected)
	default:
		k.sendToLeader(l, &wire.Disconnected{Sessions: disconnected})
	}
}

func (k *Batcher) sendToLeader(l *link, m wire.Message) {
	if err := l.Send(m, true); err != nil {
		k.opts.Logger.Error("failed to encode keepalives", "error", err)
	}
	if m.Type() == wire.TypeDigest {
		l.expectResponse()
	}
}

// toSessionKeepAlives converts keepalives to the type that the local leader accepts. The argument
// batch is the batch number that this node assigned, and node is the ID of the node that received
// the keepalives from the clients.
func toSessionKeepAlives(list []wire.KeepAlive, batch, node uint64) []session.KeepAlive {
	kas := make([]session.KeepAlive, len(list))
	for i := range list {
		kas[i] = session.KeepAlive{Life: list[i].Session, Number: list[i].Number, From: batch, Node: node}
	}
	return kas
}

// takePendingLocked removes the pending keepalives and disconnect reports, and splits the
// keepalives into Digest messages.
//
// It always sends an Age of zero, because a jump of the local clock could make a measured age too
// large.
func (k *Batcher) takePendingLocked(now time.Time, l *link) (digests []*wire.Digest, refs []session.Ref) {
	if len(k.pending)+len(k.disconnected) == 0 {
		return nil, nil
	}
	refs = k.disconnected
	k.disconnected = nil
	k.lastFlush = now
	var m *wire.Digest
	var batch *keepAliveBatch
	for ref, newest := range k.pending {
		if m == nil || len(m.KeepAlives) == wire.MaxDigestKeepAlives {
			size := min(len(k.pending), wire.MaxDigestKeepAlives)
			batch = &keepAliveBatch{
				link:         l,
				firstArrival: k.pendingSince,
				sentAt:       now,
				keepAlives:   make(map[wire.Ref]pendingKeepAlive, size),
			}
			m = &wire.Digest{Batch: k.sent.add(batch), KeepAlives: make([]wire.KeepAlive, 0, size)}
			digests = append(digests, m)
		}
		batch.keepAlives[ref] = newest
		k.sent.inFlight++
		m.KeepAlives = append(m.KeepAlives, wire.KeepAlive{Session: ref, Number: newest.number})
	}
	clear(k.pending)
	return digests, refs
}

// relay passes the keepalives from another node to the local leader. It drops them if this node is
// not the leader.
func (k *Batcher) relay(p *Peer, m *wire.Digest) {
	if isLeader, _ := k.router.route(); !isLeader || len(m.KeepAlives) == 0 {
		return // the clients will send new keepalives
	}
	k.mu.Lock()
	batch := &keepAliveBatch{peer: p, sentAt: time.Now(), peerBatch: m.Batch, remaining: len(m.KeepAlives)}
	number := k.sent.add(batch)
	k.sent.inFlight += len(m.KeepAlives)
	k.mu.Unlock()
	k.opts.Replica.Leader.KeepAlive(toSessionKeepAlives(m.KeepAlives, number, p.nodeID()))
}
