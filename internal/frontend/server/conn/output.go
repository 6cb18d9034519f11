package conn

import (
	"encoding/binary"
	"sync"
)

const (
	// bufferSize is the initial capacity of a queue. It fits a few dozen typical responses.
	bufferSize = 2 << 10
	// maxBulkBytes limits the bulk output in one batch, and thus the delay of urgent frames.
	maxBulkBytes = 64 << 10
)

// bufferPool holds the backing arrays of queues. It stores array pointers, because storing a slice
// in a sync.Pool allocates.
var bufferPool = sync.Pool{New: func() any { return new([bufferSize]byte) }}

func getBuffer() []byte {
	array, ok := bufferPool.Get().(*[bufferSize]byte)
	if !ok {
		return nil
	}
	return array[:0]
}

// putBuffer returns b to the pool, unless it has grown.
func putBuffer(b []byte) {
	if cap(b) == bufferSize {
		bufferPool.Put((*[bufferSize]byte)(b[:bufferSize]))
	}
}

// output holds the frames that a stream has not written yet. The stream's mutex guards it.
type output struct {
	urgent, bulk []byte // queues of complete frames
	writingBytes int    // size of the batch that is being written
}

// queued returns the size of both queues.
func (o *output) queued() int { return len(o.urgent) + len(o.bulk) }

// unwritten returns the size of the output that is queued or being written.
func (o *output) unwritten() int { return o.queued() + o.writingBytes }

// discard empties both queues.
func (o *output) discard() { o.urgent, o.bulk = nil, nil }

// queue returns the urgent or the bulk queue, allocating its buffer if necessary.
func (o *output) queue(urgent bool) *[]byte {
	q := &o.bulk
	if urgent {
		q = &o.urgent
	}
	if cap(*q) == 0 {
		*q = getBuffer()
	}
	return q
}

// takeBatch removes and returns all urgent frames, followed by about maxBulkBytes of bulk frames.
// It avoids copying if the batch is exactly one of the queues.
func (o *output) takeBatch() []byte {
	n := framePrefixLen(o.bulk, maxBulkBytes)
	switch {
	case len(o.urgent) == 0 && n == len(o.bulk):
		batch := o.bulk
		o.bulk = nil
		return batch
	case n == 0:
		batch := o.urgent
		o.urgent = nil
		return batch
	}
	batch := append(getBuffer(), o.urgent...)
	batch = append(batch, o.bulk[:n]...)
	putBuffer(o.urgent)
	o.urgent = nil
	o.bulk = o.bulk[n:]
	if len(o.bulk) == 0 {
		o.bulk = nil
	}
	return batch
}

// framePrefixLen returns the length of the longest run of frames at the start of b that fits in
// limit bytes. The first frame is included regardless of its size.
func framePrefixLen(b []byte, limit int) int {
	n := 0
	for n < len(b) {
		size := 4 + int(binary.BigEndian.Uint32(b[n:]))
		if n > 0 && n+size > limit {
			break
		}
		n += size
	}
	return n
}
