package raft

import "time"

const (
	// fullBatchSize is the number of proposals at which a batch is full. A full batch waits only
	// for the disk.
	fullBatchSize = 32
	// maxBatchWait is the limit for each of a proposal's two waits: the wait for the previous batch
	// to complete, and the wait for the callers of that batch to propose again.
	maxBatchWait = 5 * time.Millisecond
	// callerTime extends the second wait for each caller beyond half a batch, because callers that
	// share a CPU or a connection propose one after another. Extending it for smaller batches would
	// delay proposals that arrive at random.
	callerTime      = 100 * time.Microsecond
	maxBackoffLevel = 12
)

// batcher implements group commit by deciding how long proposals wait for each other. Every batch
// costs each node a sync, messages and wakeups, regardless of its size.
//
// Callers often propose again as soon as they get a result. New proposals therefore wait until the
// previous batch completes, and then until as many proposals have arrived as that batch had. The
// second wait is limited to twice the latency of the previous batch, and is longer after a large
// batch. A single caller never waits.
//
// The wait may time out because proposals arrive at random or network latency is high. The batcher
// then skips the wait for an exponentially growing number of batches. Unrelated proposals that
// arrive fast enough to fill a batch cannot be distinguished from those of callers that propose in
// a loop. They are delayed too, which reduces the load on the nodes.
type batcher struct {
	startedAt     time.Duration // start time of the previous batch
	targetSize    int           // number of proposals that ends the wait
	deadline      time.Duration // time at which the wait ends regardless
	delayed       bool          // a proposal has been delayed since the previous batch
	backoffLevel  int           // +2 if a wait times out, -1 if it does not
	batchesToSkip int           // number of upcoming batches that skip the wait
}

// flushTime returns the time at which to append the given number of queued proposals to the log.
func (b *batcher) flushTime(now time.Duration, queued int) time.Duration {
	if b.batchesToSkip > 0 || queued >= b.targetSize || now >= b.deadline {
		return now
	}
	b.delayed = true
	return b.deadline
}

// batchStarted records that a batch has been appended to the log.
func (b *batcher) batchStarted(now time.Duration) {
	switch {
	case !b.delayed:
		b.batchesToSkip = max(b.batchesToSkip-1, 0)
	case now < b.deadline:
		b.backoffLevel = max(b.backoffLevel-1, 0)
	default:
		b.batchesToSkip = 1<<(b.backoffLevel/2) - 1
		b.backoffLevel = min(b.backoffLevel+2, maxBackoffLevel)
	}
	b.startedAt = now
	b.targetSize = fullBatchSize
	b.deadline = now + maxBatchWait
	b.delayed = false
}

// batchCompleted records that the previous batch has completed. expected is the number of proposals
// that will be queued if all callers of that batch propose again.
func (b *batcher) batchCompleted(now time.Duration, expected int) {
	b.targetSize = min(expected, fullBatchSize)
	wait := 2*(now-b.startedAt) + time.Duration(max(b.targetSize-fullBatchSize/2, 0))*callerTime
	b.deadline = now + min(wait, maxBatchWait)
}
