package historystore

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/holdorder"
)

const (
	// maxQueueBytes is the size of the unwritten frames of a tier at which records are dropped.
	maxQueueBytes = 8 << 20
	// frameBytes is the payload size at which a frame is sealed.
	frameBytes = 64 << 10
	// minGap is the minimum time between two periods. It is the resolution of times in JSON.
	minGap = time.Millisecond
)

// queue holds the unwritten records of one tier.
type queue struct {
	sealed      []frame // frames that await writing; they are never modified
	sealedBytes int
	open        frame  // frame that receives new records
	sealedIndex uint64 // index of the last frame that was sealed or loaded
	sealedAt    int64  // end of the period of that frame
	// interruptedAt is the end of the last period after which records are missing.
	interruptedAt int64
}

func (q *queue) isFull() bool { return q.sealedBytes+len(q.open.payload) >= maxQueueBytes }

// cover extends the period of the open frame to the time to. If there is no period, it starts one
// after the time start, unless the queue is full. Both times are in Unix nanoseconds.
func (q *queue) cover(start, to int64) {
	switch s := &q.open.span; {
	case !s.isZero():
		s.to = max(s.to, to)
	case !q.isFull():
		// The previous period can be too long. A gap must remain, or no copy would fetch the
		// missing records. A larger overlap means that the wall clock was set back.
		if time.Duration(q.interruptedAt-start) <= holdorder.MaxEntryDelay {
			start = max(start, q.interruptedAt+int64(minGap))
		}
		*s = span{from: start, to: start}
	}
}

// trim removes the times after end from the period of the open frame.
func (q *queue) trim(end int64) {
	s := &q.open.span
	s.to = max(s.from, min(s.to, end))
}

// seal queues the open frame for writing. The period of the next frame continues where it ends.
func (q *queue) seal() {
	q.sealed = append(q.sealed, q.open)
	q.sealedBytes += frameOverhead + len(q.open.payload)
	q.sealedIndex, q.sealedAt = q.open.index, q.open.span.to
	q.open.span.from = q.open.span.to
	if len(q.open.payload) >= frameBytes {
		q.open.payload = make([]byte, 0, frameBytes+frameBytes/8) // the next frame is likely to fill too
	} else {
		q.open.payload = nil
	}
}

// pop removes the first n sealed frames.
func (q *queue) pop(n int) {
	for _, f := range q.sealed[:n] {
		q.sealedBytes -= frameOverhead + len(f.payload)
	}
	q.sealed = append([]frame(nil), q.sealed[n:]...) // a query may be reading the old slice
}
