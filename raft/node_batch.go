package raft

import "time"

const (
	fullBatch    = 32                   // proposals; so many wait only for the disk
	maxBatchWait = 5 * time.Millisecond // for the answers to the last batch, and again for its proposers
	maxMisses    = 12
)

// batcher decides how long proposals wait for others (group commit). Every batch costs each node a sync, messages and wake-ups, whatever
// its size.
//
// A caller that gets an answer often proposes again at once. So proposals wait until the last batch is answered, and then until as many
// new ones have come as it had, but no longer than twice the time it took. A caller that is alone never waits. When waits run out, because callers come
// at random or peers are far away, more and more batches go without one. But callers that come at random and fill a batch in time cannot
// be told from those who propose again: they wait too, and the nodes do less work.
type batcher struct {
	began  time.Duration // of the last batch
	want   int           // so many proposals end the wait
	until  time.Duration // and so does this time
	held   bool          // a proposal has waited since the last batch
	misses int           // rises by two with a wait that ran out, and falls by one with any other
	skip   int           // batches that go without a wait
}

// due returns when so many waiting proposals enter the log.
func (b *batcher) due(now time.Duration, waiting int) time.Duration {
	if b.skip > 0 || waiting >= b.want || now >= b.until {
		return now
	}
	b.held = true
	return b.until
}

// begin notes that a batch has entered the log.
func (b *batcher) begin(now time.Duration) {
	switch {
	case !b.held:
		b.skip = max(b.skip-1, 0)
	case now < b.until:
		b.misses = max(b.misses-1, 0)
	default:
		b.skip = 1<<(b.misses/2) - 1
		b.misses = min(b.misses+2, maxMisses)
	}
	b.began, b.want, b.until, b.held = now, fullBatch, now+maxBatchWait, false
}

// answered notes that the last batch is answered, and how many proposals there will be if its callers propose again.
func (b *batcher) answered(now time.Duration, expected int) {
	b.want, b.until = min(expected, fullBatch), now+min(2*(now-b.began), maxBatchWait)
}
