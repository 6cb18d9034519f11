package server

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// minBusyBatch is the smallest batch size for which responses set the fields Cycle and MayPostpone.
// Cycle is a hint that makes clients send their next keepalives at about the same time.
// Simultaneous keepalives save CPU time, because waking up for a keepalive costs a node more than
// handling it. MayPostpone lets idle sessions send fewer keepalives. They then tolerate shorter
// outages, which is worthwhile only on a busy node.
//
// A node reaches this batch size at roughly 500 to 1,000 sessions.
const minBusyBatch = 16

// responseBatch is a set of keepalive responses that may be sent once this node has applied the log
// up to their read index.
type responseBatch struct {
	readIndex uint64
	// sentAt is when the keepalives were sent to the leader. The leader's quorum round started
	// after this time, so the state at the read index is at least as recent as sentAt.
	sentAt    time.Time
	responses []keepAliveResponse
}

// keepAliveResponse is a keepalive response together with its recipient.
type keepAliveResponse struct {
	client *client
	wire.KeepAliveResponse
}

// DeliverKeepAlives accepts the keepalive responses of the local leader. Responses for other nodes
// are sent immediately. Responses for local clients are sent once their read index is applied.
func (s *Server) DeliverKeepAlives(clock time.Duration, responses []session.Response) {
	s.leaderClock.record(clock) // for stale reads after this node has lost the leadership
	for len(responses) > 0 {
		batchNumber, index := responses[0].From, responses[0].ReadIndex
		var confirmations []wire.Confirmation
		for len(responses) > 0 && responses[0].From == batchNumber && responses[0].ReadIndex == index &&
			len(confirmations) < wire.MaxDigestKeepAlives {
			resp := &responses[0]
			confirmations = append(confirmations,
				wire.Confirmation{Session: resp.Life, Number: resp.Number, Result: wire.KeepAliveResult(resp.Verdict)})
			responses = responses[1:]
		}
		m := &wire.DigestResponse{Batch: batchNumber, Index: index, Clock: clock, Confirmations: confirmations}
		s.keepAlives.handleLocalResponse(m)
	}
}

// handleLocalResponse routes a response of the local leader to the origin of its batch.
func (k *keepAliveBatcher) handleLocalResponse(m *wire.DigestResponse) {
	k.mu.Lock()
	batch := k.batches[m.Batch]
	if batch == nil || batch.peer == nil {
		k.mu.Unlock()
		k.handleResponse(nil, m)
		return
	}
	numConfirmed := min(len(m.Confirmations), batch.remaining)
	batch.remaining -= numConfirmed
	k.inFlight -= numConfirmed
	if batch.remaining == 0 {
		delete(k.batches, m.Batch)
	}
	k.mu.Unlock()
	relayed := *m
	relayed.Batch = batch.peerBatch
	if err := batch.peer.Send(&relayed, true); err != nil {
		k.server.opts.Logger.Error("failed to encode keepalive responses", "error", err)
	}
}

// handleResponse handles the response to a batch of keepalives from local clients. The argument
// fromLink is nil if the response is from the local leader. Only the keepalives in that batch are
// confirmed, not later keepalives of the same sessions.
func (k *keepAliveBatcher) handleResponse(fromLink *link, m *wire.DigestResponse) {
	k.mu.Lock()
	batch := k.batches[m.Batch]
	if batch == nil || batch.peer != nil || batch.link != fromLink {
		k.mu.Unlock()
		return
	}
	readyBatch := responseBatch{
		readIndex: m.Index,
		sentAt:    batch.sentAt,
		responses: make([]keepAliveResponse, 0, len(m.Confirmations)),
	}
	var cycle time.Duration
	busy := len(m.Confirmations) >= minBusyBatch
	if busy {
		cycle = keepAliveBatchInterval
	}
	for _, c := range m.Confirmations {
		if ka, ok := batch.keepAlives[c.Session]; ok && ka.number == c.Number {
			delete(batch.keepAlives, c.Session)
			k.inFlight--
			readyBatch.responses = append(readyBatch.responses, keepAliveResponse{ka.client, wire.KeepAliveResponse{
				Session: c.Session, Number: c.Number, Result: c.Result, Index: m.Index, Clock: m.Clock,
				Cycle: cycle, MayPostpone: busy,
			}})
		}
	}
	if len(batch.keepAlives) == 0 {
		delete(k.batches, m.Batch)
	}
	k.confirmLocked(m.Batch)
	k.mu.Unlock()
	if k.server.appliedIndex.Load() >= readyBatch.readIndex {
		k.deliver(readyBatch)
		return
	}
	k.mu.Lock()
	k.numDelayed += len(readyBatch.responses)
	if k.numDelayed <= maxDelayedResponses {
		k.delayedBatches = append(k.delayedBatches, readyBatch)
	} else {
		k.numDelayed -= len(readyBatch.responses) // dropped; the clients will send new keepalives
	}
	k.mu.Unlock()
	signal(k.wake)
}

// confirmLocked records that a quorum round has confirmed the batch with the given number. It then
// recomputes unconfirmedSince from the remaining keepalives.
func (k *keepAliveBatcher) confirmLocked(number uint64) {
	k.lastConfirmed = max(k.lastConfirmed, number)
	k.unconfirmedSince = time.Time{}
	if len(k.pending) > 0 {
		k.unconfirmedSince = k.pendingSince
	}
	for i := len(k.batchOrder) - 1; i >= 0 && k.batchOrder[i] > k.lastConfirmed; i-- {
		if laterBatch := k.batches[k.batchOrder[i]]; laterBatch != nil && laterBatch.peer == nil {
			k.unconfirmedSince = laterBatch.firstArrival
		}
	}
	if !k.unconfirmedSince.IsZero() && !k.stopped {
		k.quorumTimer.Reset(max(0, noQuorumTimeout-time.Since(k.unconfirmedSince)))
	}
}

// run delivers delayed responses until ctx is done. It waits for each read index to be applied, so
// that a response follows all events up to that index.
func (k *keepAliveBatcher) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		}
		k.mu.Lock()
		batches := k.delayedBatches
		k.delayedBatches, k.numDelayed = nil, 0
		k.mu.Unlock()
		for _, readyBatch := range batches {
			k.setBlockedSince(time.Now())
			if err := k.server.opts.State.Wait(ctx, raft.Index(readyBatch.readIndex)); err != nil {
				return // ctx is done, or the replica has failed
			}
			k.setBlockedSince(time.Time{})
			k.deliver(readyBatch)
		}
	}
}

func (k *keepAliveBatcher) setBlockedSince(t time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.blockedSince = t
}

// responseDelay returns the time for which the oldest delayed response has waited for its read
// index, or zero if there is none.
func (k *keepAliveBatcher) responseDelay() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.blockedSince.IsZero() {
		return 0
	}
	return time.Since(k.blockedSince)
}

// deliver sends keepalive responses and unsubscribes from sessions that have ended. It drops a
// Renewed response if the connection is no longer subscribed to the session, or not yet synced,
// because the client may have missed a break. The client's next keepalive then subscribes the
// connection again.
func (k *keepAliveBatcher) deliver(readyBatch responseBatch) {
	k.server.freshness.advance(readyBatch.sentAt)
	for i := range readyBatch.responses {
		resp := &readyBatch.responses[i]
		if resp.Result == wire.Renewed && !k.server.subscriptions.isSynced(resp.client, resp.Session.ID) {
			continue
		}
		resp.client.sendUrgent(&resp.KeepAliveResponse)
		if resp.Result == wire.Ended {
			k.server.subscriptions.unsubscribe(resp.client, topic{session: resp.Session.ID})
		}
	}
}

// checkQuorum sends NoQuorum to all clients with subscriptions if a keepalive has been unconfirmed
// for noQuorumTimeout. The notification repeats until a quorum round succeeds.
func (k *keepAliveBatcher) checkQuorum() {
	k.mu.Lock()
	if k.stopped || k.unconfirmedSince.IsZero() {
		k.mu.Unlock()
		return
	}
	elapsed := time.Since(k.unconfirmedSince)
	if elapsed < noQuorumTimeout {
		k.quorumTimer.Reset(noQuorumTimeout - elapsed)
		k.mu.Unlock()
		return
	}
	k.quorumTimer.Reset(noQuorumTimeout)
	k.mu.Unlock()
	if k.server.opts.Events.NoQuorum != nil {
		k.server.opts.Events.NoQuorum(elapsed)
	}
	k.server.eachClient(func(c *client) {
		if k.server.subscriptions.hasTopics(c) {
			c.sendUrgent(&wire.NoQuorum{Elapsed: elapsed})
		}
	})
}
