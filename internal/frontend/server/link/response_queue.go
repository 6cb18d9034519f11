package link

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/subscription"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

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
	client *subscription.Subscriber
	wire.KeepAliveResponse
}

// responseQueue holds back keepalive responses until their read index is applied, so that a
// response follows all events up to that index.
type responseQueue struct {
	replica *local.Replica
	wake    chan struct{} // signals new entries in delayedBatches; capacity 1

	mu             sync.Mutex // guards the fields below
	delayedBatches []responseBatch
	numDelayed     int       // number of responses in delayedBatches
	blockedSince   time.Time // start of the current wait for a read index, or zero
}

// add delivers a batch now if its read index is applied, and otherwise queues it.
func (q *responseQueue) add(readyBatch responseBatch) {
	if q.replica.Published() >= readyBatch.readIndex {
		q.deliver(readyBatch)
		return
	}
	q.mu.Lock()
	// A batch beyond the limit is dropped. Its clients will send new keepalives.
	if q.numDelayed+len(readyBatch.responses) <= maxDelayedResponses {
		q.numDelayed += len(readyBatch.responses)
		q.delayedBatches = append(q.delayedBatches, readyBatch)
	}
	q.mu.Unlock()
	sleep.Wake(q.wake)
}

// run delivers delayed responses until ctx is done.
func (q *responseQueue) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.wake:
		}
		q.mu.Lock()
		batches := q.delayedBatches
		q.delayedBatches, q.numDelayed = nil, 0
		q.mu.Unlock()
		for _, readyBatch := range batches {
			q.setBlockedSince(time.Now())
			if err := q.replica.Wait(ctx, raft.Index(readyBatch.readIndex)); err != nil {
				return // ctx is done, or the replica has failed
			}
			q.setBlockedSince(time.Time{})
			q.deliver(readyBatch)
		}
	}
}

func (q *responseQueue) setBlockedSince(t time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.blockedSince = t
}

func (q *responseQueue) delay() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.blockedSince.IsZero() {
		return 0
	}
	return time.Since(q.blockedSince)
}

func (q *responseQueue) deliver(readyBatch responseBatch) {
	q.replica.Confirm(readyBatch.sentAt)
	for i := range readyBatch.responses {
		resp := &readyBatch.responses[i]
		resp.client.SendKeepAliveResponse(&resp.KeepAliveResponse)
	}
}
