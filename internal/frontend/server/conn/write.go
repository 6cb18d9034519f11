package conn

import (
	"errors"
	"os"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// chunkSize is the maximum size of a blocking write. Each completed chunk counts as progress.
	chunkSize = 64 << 10
	// maxWorkerBatches is the number of batches that a worker writes to one stream in a row.
	maxWorkerBatches = 4
)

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
		if len(batch) > 0 && s.account.budget != nil {
			s.account.budget.recordProgress(s)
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
	s.out.writingBytes = 0
	if s.fillPending && !s.closed {
		s.fillLocked()
	}
	switch {
	case s.closed:
	case s.out.queued() > 0:
		batch = s.out.takeBatch()
	case s.closing != nil:
		batch, s.closing.goodbye = s.closing.goodbye, nil
	}
	if len(batch) == 0 {
		s.notifyWritableLocked()
		finished = s.closing != nil && !s.closed
		s.writing = finished
		return nil, finished
	}
	s.out.writingBytes = len(batch)
	if s.out.unwritten() < highWaterBytes {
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
		s.out.bulk = append(*s.out.queue(false), frames...)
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

// updateWriteDeadline sets the deadline for the next write, if it has to change.
//
// Setting a deadline costs more than sending a message. A write that cannot block therefore has no
// deadline. For other writes, the timeout is extended by 25%, which lets one deadline cover several
// writes.
func (s *Stream) updateWriteDeadline(mayBlock bool) {
	s.mu.Lock()
	previous := s.writeDeadline
	switch {
	case s.closing != nil:
		s.writeDeadline = s.closing.deadline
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
