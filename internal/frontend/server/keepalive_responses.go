package server

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// minBatchForCycle is the batch size from which responses advise clients to align their next
// keepalives. Waking up for a keepalive costs a node more than handling it.
const minBatchForCycle = 16

// responseBatch is a set of keepalive responses that may be sent once its index is applied.
type responseBatch struct {
	index     uint64
	sentAt    time.Time // when the keepalives were sent to the leader; precedes the quorum round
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
	for len(responses) > 0 {
		from, index := responses[0].From, responses[0].ReadIndex
		var confirmed []wire.Confirmation
		for len(responses) > 0 && responses[0].From == from && responses[0].ReadIndex == index &&
			len(confirmed) < wire.MaxDigestKeepAlives {
			a := &responses[0]
			confirmed = append(confirmed,
				wire.Confirmation{Session: a.Life, Number: a.Number, Result: wire.KeepAliveResult(a.Verdict)})
			responses = responses[1:]
		}
		m := &wire.DigestResponse{Batch: from, Index: index, Clock: clock, Confirmations: confirmed}
		s.keepAlives.handleLocalResponse(m)
	}
}

// handleLocalResponse routes a response of the local leader to the origin of its batch.
func (k *keepAliveBatcher) handleLocalResponse(m *wire.DigestResponse) {
	k.mu.Lock()
	sent := k.batches[m.Batch]
	if sent == nil || sent.peer == nil {
		k.mu.Unlock()
		k.handleResponse(nil, m)
		return
	}
	done := min(len(m.Confirmations), sent.remaining)
	sent.remaining -= done
	k.inFlight -= done
	if sent.remaining == 0 {
		delete(k.batches, m.Batch)
	}
	k.mu.Unlock()
	relayed := *m
	relayed.Batch = sent.peerBatch
	if err := sent.peer.Send(&relayed, true); err != nil {
		k.server.opts.Logger.Error("failed to encode keepalive responses", "error", err)
	}
}

// handleResponse handles the response to a batch of keepalives from local clients. The link is nil
// if the response is from the local leader. Only the keepalives in that batch are confirmed, not
// later keepalives of the same sessions.
func (k *keepAliveBatcher) handleResponse(via *link, m *wire.DigestResponse) {
	k.mu.Lock()
	sent := k.batches[m.Batch]
	if sent == nil || sent.peer != nil || sent.link != via {
		k.mu.Unlock()
		return
	}
	ready := responseBatch{
		index:     m.Index,
		sentAt:    sent.sentAt,
		responses: make([]keepAliveResponse, 0, len(m.Confirmations)),
	}
	var cycle time.Duration
	if len(m.Confirmations) >= minBatchForCycle {
		cycle = keepAliveBatchInterval
	}
	for _, c := range m.Confirmations {
		if ka, ok := sent.keepAlives[c.Session]; ok && ka.number == c.Number {
			delete(sent.keepAlives, c.Session)
			k.inFlight--
			ready.responses = append(ready.responses, keepAliveResponse{ka.client, wire.KeepAliveResponse{
				Session: c.Session, Number: c.Number, Result: c.Result, Index: m.Index, Clock: m.Clock, Cycle: cycle,
			}})
		}
	}
	if len(sent.keepAlives) == 0 {
		delete(k.batches, m.Batch)
	}
	k.confirmLocked(m.Batch)
	k.mu.Unlock()
	if k.server.applied.Load() >= ready.index {
		k.deliver(ready)
		return
	}
	k.mu.Lock()
	if k.numDelayed += len(ready.responses); k.numDelayed <= maxDelayedResponses {
		k.delayed = append(k.delayed, ready)
	} else {
		k.numDelayed -= len(ready.responses) // dropped; the clients will send new keepalives
	}
	k.mu.Unlock()
	signal(k.wake)
}

// confirmLocked records that a quorum round started after the given batch arrived.
func (k *keepAliveBatcher) confirmLocked(number uint64) {
	k.lastConfirmed = max(k.lastConfirmed, number)
	k.unconfirmedSince = time.Time{}
	if len(k.pending) > 0 {
		k.unconfirmedSince = k.pendingSince
	}
	for i := len(k.batchOrder) - 1; i >= 0 && k.batchOrder[i] > k.lastConfirmed; i-- {
		if later := k.batches[k.batchOrder[i]]; later != nil && later.peer == nil {
			k.unconfirmedSince = later.firstArrival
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
		batches := k.delayed
		k.delayed, k.numDelayed = nil, 0
		k.mu.Unlock()
		for _, ready := range batches {
			if err := k.server.opts.State.Wait(ctx, raft.Index(ready.index)); err != nil {
				return // ctx is done, or the replica has failed
			}
			k.deliver(ready)
		}
	}
}

// deliver sends keepalive responses and unsubscribes from sessions that have ended. It drops a
// renewal for a connection that may have missed a break; the client's next keepalive resubscribes.
func (k *keepAliveBatcher) deliver(ready responseBatch) {
	k.server.freshness.advance(ready.sentAt)
	for i := range ready.responses {
		a := &ready.responses[i]
		if a.Result == wire.Renewed && !k.server.subscriptions.synced(a.client, a.Session.ID) {
			continue
		}
		a.client.sendUrgent(&a.KeepAliveResponse)
		if a.Result == wire.Ended {
			k.server.subscriptions.unsubscribe(a.client, topic{session: a.Session.ID})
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
	since := time.Since(k.unconfirmedSince)
	if since < noQuorumTimeout {
		k.quorumTimer.Reset(noQuorumTimeout - since)
		k.mu.Unlock()
		return
	}
	k.quorumTimer.Reset(noQuorumTimeout)
	k.mu.Unlock()
	if k.server.opts.Events.NoQuorum != nil {
		k.server.opts.Events.NoQuorum(since)
	}
	k.server.eachClient(func(c *client) {
		if k.server.subscriptions.hasTopics(c) {
			c.sendUrgent(&wire.NoQuorum{Since: since})
		}
	})
}
