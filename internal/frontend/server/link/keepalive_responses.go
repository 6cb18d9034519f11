package link

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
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

// Deliver accepts the keepalive responses of the local leader. Responses for other nodes are sent
// immediately. Responses for local clients are sent once their read index is applied.
func (k *Batcher) Deliver(clock time.Duration, responses []session.Response) {
	k.router.clock.record(clock) // for stale reads after this node has lost the leadership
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
		k.handleLocalResponse(m)
	}
}

// handleLocalResponse routes a response of the local leader to the origin of its batch.
func (k *Batcher) handleLocalResponse(m *wire.DigestResponse) {
	k.mu.Lock()
	batch := k.sent.batches[m.Batch]
	if batch == nil || batch.peer == nil {
		k.mu.Unlock()
		k.handleResponse(nil, m)
		return
	}
	numConfirmed := min(len(m.Confirmations), batch.remaining)
	batch.remaining -= numConfirmed
	k.sent.inFlight -= numConfirmed
	if batch.remaining == 0 {
		delete(k.sent.batches, m.Batch)
	}
	k.mu.Unlock()
	relayed := *m
	relayed.Batch = batch.peerBatch
	if err := batch.peer.Send(&relayed, true); err != nil {
		k.opts.Logger.Error("failed to encode keepalive responses", "error", err)
	}
}

// handleResponse handles the response to a batch of keepalives from local clients. The argument
// fromLink is nil if the response is from the local leader. Only the keepalives in that batch are
// confirmed, not later keepalives of the same sessions.
func (k *Batcher) handleResponse(fromLink *link, m *wire.DigestResponse) {
	k.mu.Lock()
	batch := k.sent.batches[m.Batch]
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
			k.sent.inFlight--
			readyBatch.responses = append(readyBatch.responses, keepAliveResponse{ka.client, wire.KeepAliveResponse{
				Session: c.Session, Number: c.Number, Result: c.Result, Index: m.Index, Clock: m.Clock,
				Cycle: cycle, MayPostpone: busy,
			}})
		}
	}
	if len(batch.keepAlives) == 0 {
		delete(k.sent.batches, m.Batch)
	}
	k.confirmLocked(m.Batch)
	k.mu.Unlock()
	k.responses.add(readyBatch)
}

// confirmLocked records that a quorum round has confirmed the batch with the given number. It then
// recomputes unconfirmedSince from the remaining keepalives.
func (k *Batcher) confirmLocked(number uint64) {
	k.lastConfirmed = max(k.lastConfirmed, number)
	k.unconfirmedSince = time.Time{}
	if len(k.pending) > 0 {
		k.unconfirmedSince = k.pendingSince
	}
	if laterBatch := k.sent.oldestAfter(k.lastConfirmed); laterBatch != nil {
		k.unconfirmedSince = laterBatch.firstArrival
	}
	if !k.unconfirmedSince.IsZero() && !k.stopped {
		k.quorumTimer.Reset(max(0, NoQuorumTimeout-time.Since(k.unconfirmedSince)))
	}
}

// checkQuorum calls onNoQuorum if a keepalive has been unconfirmed for NoQuorumTimeout. The
// notification repeats until a quorum round succeeds.
func (k *Batcher) checkQuorum() {
	k.mu.Lock()
	if k.stopped || k.unconfirmedSince.IsZero() {
		k.mu.Unlock()
		return
	}
	elapsed := time.Since(k.unconfirmedSince)
	if elapsed < NoQuorumTimeout {
		k.quorumTimer.Reset(NoQuorumTimeout - elapsed)
		k.mu.Unlock()
		return
	}
	k.quorumTimer.Reset(NoQuorumTimeout)
	k.mu.Unlock()
	k.onNoQuorum(elapsed)
}

// ResponseDelay returns the time for which the oldest delayed response has waited for its read
// index, or zero if there is none.
func (k *Batcher) ResponseDelay() time.Duration { return k.responses.delay() }
