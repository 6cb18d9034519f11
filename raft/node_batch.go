package raft

import "time"

const (
	// fullBatch is the number of proposals that completes a batch. A full batch waits only for the
	// disk.
	fullBatch = 32
	// maxBatchWait limits each of two waits: for the previous batch to complete, and for its
	// callers to propose again.
	maxBatchWait = 5 * time.Millisecond
	maxMisses    = 12
)

// batcher implements group commit by deciding how long proposals wait for each other. Every batch
// costs each node a sync, messages and wakeups, regardless of its size.
//
// Callers often propose again as soon as they get a result. New proposals therefore wait until the
// previous batch completes, and then until as many proposals have arrived as that batch had. The
// second wait is limited to twice the latency of the previous batch. A single caller never waits.
//
// If waits time out, because proposals arrive at random or peers are distant, the batcher backs off
// exponentially and skips the wait. Random arrivals that fill a batch in time are indistinguishable
// from repeat callers. They also wait, which reduces the load on the nodes.
type batcher struct {
	startedAt time.Duration // start time of the previous batch
	target    int           // number of proposals that ends the wait
	deadline  time.Duration // time at which the wait ends regardless
	delayed   bool          // a proposal has been delayed since the previous batch
	misses    int           // backoff level: +2 if a wait times out, -1 if it does not
	skip      int           // number of upcoming batches that skip the wait
}

// flushTime returns the time at which to append the given number of queued proposals to the log.
func (b *batcher) flushTime(now time.Duration, queued int) time.Duration {
	if b.skip > 0 || queued >= b.target || now >= b.deadline {
		return now
	}
	b.delayed = true
	return b.deadline
}

// batchStarted records that a batch has been appended to the log.
func (b *batcher) batchStarted(now time.Duration) {
	switch {
	case !b.delayed:
		b.skip = max(b.skip-1, 0)
	case now < b.deadline:
		b.misses = max(b.misses-1, 0)
	default:
		b.skip = 1<<(b.misses/2) - 1
		b.misses = min(b.misses+2, maxMisses)
	}
	b.startedAt, b.target, b.deadline, b.delayed = now, fullBatch, now+maxBatchWait, false
}

// batchCompleted records that the previous batch has completed. expected is the number of proposals
// that will be queued if all of its callers propose again.
func (b *batcher) batchCompleted(now time.Duration, expected int) {
	b.target, b.deadline = min(expected, fullBatch), now+min(2*(now-b.startedAt), maxBatchWait)
}
