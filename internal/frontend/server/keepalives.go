package server

import (
	"slices"
	"sync"
	"time"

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

// urgentBatchInterval replaces keepAliveBatchInterval while an urgent keepalive is pending. It
// limits the rate of quorum rounds that clients can cause.
const urgentBatchInterval = time.Millisecond

// keepAliveBatcher sends the keepalives of clients to the leader in batches, and delivers the
// responses. The first keepalive after an idle period is sent immediately. Subsequent keepalives
// are collected for up to keepAliveBatchInterval, or until an urgent one arrives. The leader
// batches the keepalives of its own clients too, so that one quorum round confirms many keepalives.
type keepAliveBatcher struct {
	server      *Server
	flushTimer  *time.Timer   // calls flush
	quorumTimer *time.Timer   // calls checkQuorum
	wake        chan struct{} // signals new entries in delayedBatches; capacity 1

	// flushMu keeps batches in order. It is acquired before mu, and before the mutexes of the link
	// and the local leader.
	flushMu sync.Mutex

	mu             sync.Mutex // guards the fields below
	pending        map[wire.Ref]pendingKeepAlive
	pendingSince   time.Time     // arrival time of the oldest pending keepalive
	disconnected   []session.Ref // sessions to report as disconnected
	lastFlush      time.Time
	flushScheduled bool // flushTimer is running

	lastBatch        uint64 // number of the latest batch
	lastConfirmed    uint64 // number of the latest batch that a quorum round confirmed
	batches          map[uint64]*keepAliveBatch
	batchOrder       []uint64  // batch numbers, oldest first; may include completed batches
	inFlight         int       // number of keepalives in batches
	unconfirmedSince time.Time // arrival time of the oldest unconfirmed keepalive, or zero

	delayedBatches []responseBatch
	numDelayed     int       // number of responses in delayedBatches
	blockedSince   time.Time // start of the current wait for a read index, or zero
	stopped        bool
}

// pendingKeepAlive is the newest keepalive of a session.
type pendingKeepAlive struct {
	number  uint64
	client  *client
	repeats int // additional keepalives received since the last flush
}

// keepAliveBatch is a set of keepalives that were sent to the leader together. They are either from
// local clients, or from one Digest of another node.
type keepAliveBatch struct {
	link                 *link // link that carried the batch; nil if this node was the leader
	firstArrival, sentAt time.Time
	keepAlives           map[wire.Ref]pendingKeepAlive

	// The remaining fields are set only for a Digest of another node.
	peer      *peer
	peerBatch uint64 // batch number assigned by the peer
	remaining int    // keepalives without a response
}

func (k *keepAliveBatcher) init(s *Server) {
	k.server, k.wake = s, make(chan struct{}, 1)
	k.pending, k.batches = make(map[wire.Ref]pendingKeepAlive), make(map[uint64]*keepAliveBatch)
	k.flushTimer, k.quorumTimer = time.AfterFunc(time.Hour, k.flush), time.AfterFunc(time.Hour, k.checkQuorum)
	k.flushTimer.Stop()
	k.quorumTimer.Stop()
}

func (k *keepAliveBatcher) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
	k.flushTimer.Stop()
	k.quorumTimer.Stop()
}

// add queues a keepalive from a client. Only the highest-numbered keepalive of each session is
// kept. It returns false if too many sessions have a pending keepalive.
func (k *keepAliveBatcher) add(c *client, ka *wire.KeepAlive) bool {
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
		k.quorumTimer.Reset(noQuorumTimeout)
	}
	flushNow := k.scheduleLocked(now) || (ka.Urgent && k.expediteLocked(now))
	k.mu.Unlock()
	if flushNow {
		k.flush()
	}
	return true
}

// reportDisconnected queues a report that the connections of sessions have closed. The report is
// sent after the pending keepalives of those sessions.
func (k *keepAliveBatcher) reportDisconnected(refs []session.Ref) {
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
func (k *keepAliveBatcher) scheduleLocked(now time.Time) bool {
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
func (k *keepAliveBatcher) expediteLocked(now time.Time) bool {
	wait := urgentBatchInterval - now.Sub(k.lastFlush)
	if wait > 0 {
		k.flushTimer.Reset(wait)
	}
	return wait <= 0
}

// resume retries the pending keepalives and disconnect reports. It is called when the leader may
// have become reachable.
func (k *keepAliveBatcher) resume() {
	k.mu.Lock()
	flushNow := len(k.pending)+len(k.disconnected) > 0 && !k.stopped && k.scheduleLocked(time.Now())
	k.mu.Unlock()
	if flushNow {
		k.flush()
	}
}

// flush sends the pending keepalives and disconnect reports to the leader. They remain pending if
// the leader is unreachable.
func (k *keepAliveBatcher) flush() {
	k.flushMu.Lock()
	defer k.flushMu.Unlock()
	signal(k.server.activity)
	isLeader, l := k.server.forwarder.route()
	k.mu.Lock()
	k.flushScheduled = false
	if k.stopped || (!isLeader && l == nil) {
		k.mu.Unlock()
		return
	}
	digests, disconnected := k.takePendingLocked(time.Now(), l)
	k.mu.Unlock()
	for _, m := range digests {
		if k.server.opts.Events.KeepAlives != nil {
			k.server.opts.Events.KeepAlives(len(m.KeepAlives))
		}
		if isLeader {
			k.server.opts.LocalLeader.KeepAlive(toSessionKeepAlives(m.KeepAlives, m.Batch, k.server.nodeID()))
		} else {
			k.sendToLeader(l, m)
		}
	}
	switch {
	case len(disconnected) == 0:
	case isLeader:
		k.server.opts.LocalLeader.Disconnected(k.server.nodeID(), disconnected)
	default:
		k.sendToLeader(l, &wire.Disconnected{Sessions: disconnected})
	}
}

func (k *keepAliveBatcher) sendToLeader(l *link, m wire.Message) {
	if err := l.Send(m, true); err != nil {
		k.server.opts.Logger.Error("failed to encode keepalives", "error", err)
	}
	if m.Type() == wire.TypeDigest {
		l.mu.Lock()
		l.expectResponseLocked()
		l.mu.Unlock()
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
func (k *keepAliveBatcher) takePendingLocked(now time.Time, l *link) (digests []*wire.Digest, refs []session.Ref) {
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
			m = &wire.Digest{Batch: k.addBatchLocked(batch), KeepAlives: make([]wire.KeepAlive, 0, size)}
			digests = append(digests, m)
		}
		batch.keepAlives[ref] = newest
		k.inFlight++
		m.KeepAlives = append(m.KeepAlives, wire.KeepAlive{Session: ref, Number: newest.number})
	}
	clear(k.pending)
	return digests, refs
}

// addBatchLocked stores a batch and returns its number. It first discards the oldest batches if
// they have expired or a limit is reached.
func (k *keepAliveBatcher) addBatchLocked(batch *keepAliveBatch) (number uint64) {
	for len(k.batchOrder) > 0 {
		oldest := k.batches[k.batchOrder[0]]
		if oldest != nil && len(k.batchOrder) < maxKeepAliveBatches && k.inFlight < maxInFlightKeepAlives &&
			batch.sentAt.Sub(oldest.sentAt) < maxKeepAliveBatchAge {
			break
		}
		if oldest != nil {
			k.inFlight -= len(oldest.keepAlives) + oldest.remaining
			delete(k.batches, k.batchOrder[0])
		}
		k.batchOrder = k.batchOrder[1:]
	}
	k.lastBatch++
	k.batches[k.lastBatch] = batch
	k.batchOrder = append(k.batchOrder, k.lastBatch)
	return k.lastBatch
}

// relay passes the keepalives from another node to the local leader. It drops them if this node is
// not the leader.
func (k *keepAliveBatcher) relay(p *peer, m *wire.Digest) {
	if isLeader, _ := k.server.forwarder.route(); !isLeader || len(m.KeepAlives) == 0 {
		return // the clients will send new keepalives
	}
	k.mu.Lock()
	batch := &keepAliveBatch{peer: p, sentAt: time.Now(), peerBatch: m.Batch, remaining: len(m.KeepAlives)}
	number := k.addBatchLocked(batch)
	k.inFlight += len(m.KeepAlives)
	k.mu.Unlock()
	k.server.opts.LocalLeader.KeepAlive(toSessionKeepAlives(m.KeepAlives, number, p.node))
}
