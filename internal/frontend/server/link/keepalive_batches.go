package link

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// keepAliveBatch is a set of keepalives that were sent to the leader together. They are either from
// local clients, or from one Digest of another node.
type keepAliveBatch struct {
	link                 *link // link that carried the batch; nil if this node was the leader
	firstArrival, sentAt time.Time
	keepAlives           map[wire.Ref]pendingKeepAlive

	// The remaining fields are set only for a Digest of another node.
	peer      *Peer
	peerBatch uint64 // batch number assigned by the peer
	remaining int    // keepalives without a response
}

// batchLog numbers the batches that await a response, and bounds their memory.
type batchLog struct {
	last     uint64 // number of the latest batch
	batches  map[uint64]*keepAliveBatch
	order    []uint64 // batch numbers, oldest first; may include completed batches
	inFlight int      // number of keepalives in batches
}

// add stores a batch and returns its number. It first discards the oldest batches if they have
// expired or a limit is reached.
func (b *batchLog) add(batch *keepAliveBatch) (number uint64) {
	for len(b.order) > 0 {
		oldest := b.batches[b.order[0]]
		if oldest != nil && len(b.order) < maxKeepAliveBatches && b.inFlight < maxInFlightKeepAlives &&
			batch.sentAt.Sub(oldest.sentAt) < maxKeepAliveBatchAge {
			break
		}
		if oldest != nil {
			b.inFlight -= len(oldest.keepAlives) + oldest.remaining
			delete(b.batches, b.order[0])
		}
		b.order = b.order[1:]
	}
	b.last++
	b.batches[b.last] = batch
	b.order = append(b.order, b.last)
	return b.last
}

// oldestAfter returns the first batch of local clients whose number is above the given one, or nil.
func (b *batchLog) oldestAfter(number uint64) (oldest *keepAliveBatch) {
	for i := len(b.order) - 1; i >= 0 && b.order[i] > number; i-- {
		if batch := b.batches[b.order[i]]; batch != nil && batch.peer == nil {
			oldest = batch
		}
	}
	return oldest
}
