package raft

import "time"

// writeRetryDelay is the time after which a rejected write is retried.
const writeRetryDelay = 100 * time.Millisecond

// writeQueue holds the Writes of an Engine until they are durable. It keeps them in order, even if
// the disk rejects them or a snapshot must be installed first.
type writeQueue struct {
	active   []Write       // writes that the disk worker is performing
	queued   []Write       // writes for the next job of the disk worker
	deferred []Write       // writes that must wait for a snapshot installation
	err      error         // ErrDiskFull or ErrResourceExhausted if the last write was rejected
	retryAt  time.Duration // time at which to retry the rejected write
}

// add takes ownership of writes and queues them. If afterInstall is set, they and all later writes
// are deferred until releaseDeferred is called.
func (q *writeQueue) add(writes []Write, afterInstall bool) {
	if afterInstall || q.awaitsInstall() {
		q.deferred = append(q.deferred, writes...)
		return
	}
	q.queued = appendOrTake(q.queued, writes)
}

// awaitsInstall reports whether writes are waiting for a snapshot installation.
func (q *writeQueue) awaitsInstall() bool { return q.deferred != nil }

// releaseDeferred queues the deferred writes, once the snapshot is installed.
func (q *writeQueue) releaseDeferred() {
	q.queued = append(q.queued, q.deferred...)
	q.deferred = nil
}

// isReady reports whether there are queued writes that may start now.
func (q *writeQueue) isReady(now time.Duration) bool {
	return len(q.queued) > 0 && (q.err == nil || now >= q.retryAt)
}

// start makes all queued writes active and returns them.
func (q *writeQueue) start() []Write {
	q.active, q.queued = q.queued, nil
	return q.active
}

// complete removes the active writes, which are durable, and returns the last sequence number.
func (q *writeQueue) complete() (seq uint64) {
	seq = q.active[len(q.active)-1].Seq
	q.active, q.err = nil, nil
	return seq
}

// retry returns the active writes to the front of the queue, after the disk has rejected them.
func (q *writeQueue) retry(now time.Duration, cause error) {
	q.err, q.retryAt = cause, now+writeRetryDelay
	q.queued = append(q.active, q.queued...)
	q.active = nil
}
