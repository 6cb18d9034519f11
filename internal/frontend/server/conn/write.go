package conn

import (
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// bufferSize is the initial capacity of a queue. It fits a few dozen typical responses.
	bufferSize = 2 << 10
	// maxBulkBytes limits the bulk output in one batch, and thus the delay of urgent frames.
	maxBulkBytes = 64 << 10
	// chunkSize is the maximum size of a blocking write. Each completed chunk counts as progress.
	chunkSize = 64 << 10
	// maxWorkerBatches is the number of batches that a worker writes to one stream in a row.
	maxWorkerBatches = 4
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

// queueLocked returns the urgent or the bulk queue, allocating its buffer if necessary.
func (s *Stream) queueLocked(urgent bool) *[]byte {
	q := &s.bulk
	if urgent {
		q = &s.urgent
	}
	if cap(*q) == 0 {
		*q = getBuffer()
	}
	return q
}

// scheduleWriteLocked passes the stream to the workers, unless it already has a writer.
func (s *Stream) scheduleWriteLocked() {
	s.updateBudgetLocked()
	if !s.writing {
		s.writing = true
		s.workers.scheduleWrite(s)
	}
}

// Cork makes the caller responsible for writing the stream, so that sending does not wake a worker.
// It returns false if the stream already has a writer. After a true result, all output waits
// until the caller calls [Stream.Uncork].
func (s *Stream) Cork() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	corked := !s.writing
	s.writing = true
	return corked
}

// Uncork writes the output that was queued since [Stream.Cork]. It does not block: a new goroutine
// writes any output that does not fit in the socket. Uncork may call the fill callback.
func (s *Stream) Uncork() { s.tryFlush() }

// tryFlush writes the queued output without blocking. If the socket is full, or output may remain
// after maxWorkerBatches batches, it starts a goroutine to write the rest.
func (s *Stream) tryFlush() {
	if s.nonblockingWriter == nil {
		go s.flushFunc()
		return
	}
	var batch []byte
	for range maxWorkerBatches {
		batch = s.nextBatch(batch)
		if len(batch) == 0 {
			return
		}
		s.updateWriteDeadline(false)
		n, err := s.nonblockingWriter.TryWrite(batch)
		if err != nil {
			s.failWrite(err)
			return
		}
		if n < len(batch) {
			go s.resumeFlush(batch[n:])
			return
		}
	}
	go s.flushFunc()
}

// resumeFlush writes the remainder of a batch, and then the rest of the queued output.
func (s *Stream) resumeFlush(remainder []byte) {
	if err := s.writeBatch(remainder); err != nil {
		s.failWrite(err)
		return
	}
	s.flush()
}

// flush writes until the queues are empty. It may block.
func (s *Stream) flush() {
	var batch []byte
	for {
		batch = s.nextBatch(batch)
		if len(batch) == 0 {
			return
		}
		if err := s.writeBatch(batch); err != nil {
			s.failWrite(err)
			return
		}
	}
}

// writeBatch writes a batch in chunks, so that a slow but steady reader does not time out.
func (s *Stream) writeBatch(batch []byte) error {
	for len(batch) > 0 {
		s.updateWriteDeadline(true)
		n := min(len(batch), chunkSize)
		if _, err := s.netConn.Write(batch[:n]); err != nil {
			return err
		}
		batch = batch[n:]
		if len(batch) > 0 && s.budget != nil {
			s.budget.recordProgress(s)
		}
	}
	return nil
}

// failWrite closes the stream after a write error. If the peer has closed the connection, it only
// discards the output, so that the reader still receives the peer's last messages.
func (s *Stream) failWrite(err error) {
	if IsClosedByPeer(err) {
		for batch := s.nextBatch(nil); len(batch) > 0; {
			batch = s.nextBatch(batch)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reason == nil && errors.Is(err, os.ErrDeadlineExceeded) {
		s.reason = NewCloseError(wire.TooSlow, "write timed out after "+s.limits.WriteTimeout.String())
	}
	s.closeLocked()
}

// nextBatch recycles the previous batch, and returns the next one. An empty result means that the
// caller is no longer the stream's writer.
func (s *Stream) nextBatch(previous []byte) []byte {
	batch, finished := s.dequeue(previous)
	if finished {
		s.finishShutdown()
	}
	return batch
}

// dequeue is the part of nextBatch that holds the mutex. The result finished is true once the
// Goodbye has been written.
func (s *Stream) dequeue(previous []byte) (batch []byte, finished bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.updateBudgetLocked()
	putBuffer(previous)
	s.writingBytes = 0
	if s.fillPending && !s.closed {
		s.fillLocked()
	}
	switch {
	case s.closed:
	case len(s.urgent)+len(s.bulk) > 0:
		batch = s.takeBatchLocked()
	default:
		batch, s.goodbye = s.goodbye, nil
	}
	if len(batch) == 0 {
		s.notifyWritableLocked()
		finished = s.closing && !s.closed
		s.writing = finished
		return nil, finished
	}
	s.writingBytes = len(batch)
	if s.unwrittenLocked() < highWaterBytes {
		s.notifyWritableLocked()
	}
	return batch, false
}

// fillLocked queues the output of the fill callback. It releases the mutex during the call.
func (s *Stream) fillLocked() {
	s.fillPending = false
	s.mu.Unlock()
	frames := s.fill(getBuffer())
	s.mu.Lock()
	if !s.closed {
		s.bulk = append(*s.queueLocked(false), frames...)
	}
	putBuffer(frames)
}

// finishShutdown half-closes the connection after the Goodbye, and interrupts the reader so that it
// can call Linger.
func (s *Stream) finishShutdown() {
	if c, ok := s.netConn.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite() // the peer may have disconnected already
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.closed = true
		s.updateBudgetLocked()
		close(s.done)
	}
	_ = s.netConn.SetReadDeadline(time.Unix(1, 0))
}

// takeBatchLocked removes and returns all urgent frames, followed by about maxBulkBytes of bulk
// frames. It avoids copying if the batch is exactly one of the queues.
func (s *Stream) takeBatchLocked() []byte {
	n := framePrefixLen(s.bulk, maxBulkBytes)
	switch {
	case len(s.urgent) == 0 && n == len(s.bulk):
		batch := s.bulk
		s.bulk = nil
		return batch
	case n == 0:
		batch := s.urgent
		s.urgent = nil
		return batch
	}
	batch := append(getBuffer(), s.urgent...)
	batch = append(batch, s.bulk[:n]...)
	putBuffer(s.urgent)
	s.urgent = nil
	s.bulk = s.bulk[n:]
	if len(s.bulk) == 0 {
		s.bulk = nil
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

// updateWriteDeadline sets the deadline for the next write, if it has to change.
//
// Setting a deadline costs more than sending a message. A write that cannot block therefore has no
// deadline. For other writes, the timeout is extended by 25%, which lets one deadline cover several
// writes.
func (s *Stream) updateWriteDeadline(mayBlock bool) {
	s.mu.Lock()
	previous := s.writeDeadline
	switch {
	case s.closing:
		s.writeDeadline = s.closeDeadline
	case !mayBlock:
		s.writeDeadline = time.Time{}
	case time.Until(previous) < s.limits.WriteTimeout:
		s.writeDeadline = time.Now().Add(s.limits.WriteTimeout * 5 / 4)
	}
	deadline := s.writeDeadline
	s.mu.Unlock()
	if !deadline.Equal(previous) {
		_ = s.netConn.SetWriteDeadline(deadline) // on error, the write fails too
	}
}
