package conn

import (
	"io"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// reserveTimeout is how long a large incoming frame may wait for memory. While the frame waits, the
// client's keepalives cannot be read. After this timeout the connection is closed, so that the
// client can use another node.
const reserveTimeout = 2 * time.Second

// source is the input of a stream's [wire.Reader]. It sets the read deadlines and reserves memory
// for large frames. Only the stream's reader uses it.
type source struct {
	stream          *Stream
	reader          io.Reader
	frames          *wire.Reader  // decodes the bytes that Read returns
	idleTimeout     time.Duration // 0 means no timeout
	handshakeDone   bool          // if true, the body and idle timeouts apply
	bodyDeadlineSet bool          // the deadline for the current frame has been set
	deadline        time.Time     // read deadline currently set on the connection
}

// Read implements [io.Reader].
func (src *source) Read(p []byte) (int, error) {
	s := src.stream
	// Only the reader writes reservedBytes and budget, so it can read them without the mutex.
	if size := src.frames.Needed(); size > allowanceBytes && s.account.reservedBytes == 0 && s.account.budget != nil {
		src.reserve(size)
	}
	if src.handshakeDone {
		src.updateDeadline()
	}
	// Check for a shutdown after updateDeadline. finishShutdown interrupts the reader by setting a
	// deadline in the past, and updateDeadline could have overwritten that deadline.
	s.mu.Lock()
	closing := s.isClosingLocked()
	s.mu.Unlock()
	if closing {
		return 0, ErrClosing
	}
	return src.reader.Read(p)
}

// updateDeadline sets the body deadline once per frame. Between frames, it renews the idle deadline
// when half of the timeout has elapsed.
func (src *source) updateDeadline() {
	now, idleTimeout := time.Now(), src.idleTimeout
	switch {
	case src.frames.Buffered() > 0:
		if !src.bodyDeadlineSet {
			src.bodyDeadlineSet = true
			src.setDeadline(now.Add(src.stream.limits.BodyTimeout))
		}
	case idleTimeout == 0:
		if !src.deadline.IsZero() {
			src.setDeadline(time.Time{})
		}
	case src.deadline.Sub(now) < idleTimeout/2 || src.deadline.Sub(now) > idleTimeout:
		src.setDeadline(now.Add(idleTimeout))
	}
}

func (src *source) setDeadline(t time.Time) {
	src.deadline = t
	_ = src.stream.netConn.SetReadDeadline(t) // on error, the read fails too
}

// endFrame resets the per-frame state and releases the frame's reservation.
func (src *source) endFrame() {
	src.bodyDeadlineSet = false
	if src.stream.account.reservedBytes > 0 {
		src.setReserved(0)
	}
}

// reserve blocks until there is memory for an incoming frame of the given size. A frame that is
// small enough to be a command waits only if the memory usage has reached twice the budget's limit.
// This exception keeps larger frames from starving commands.
func (src *source) reserve(size int) {
	s := src.stream
	if size <= wire.MaxCommandSize+allowanceBytes && s.account.budget.used.Load() < 2*s.account.budget.limit {
		src.setReserved(size)
		return
	}
	timer := time.AfterFunc(reserveTimeout, func() {
		const text = "not enough memory to receive a large request; retry in a second or use another node"
		s.Shutdown(NewCloseError(wire.Overloaded, text))
	})
	defer timer.Stop()
	s.account.budget.Admit(s, func() { src.setReserved(size) })
}

func (src *source) setReserved(size int) {
	s := src.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	s.account.reservedBytes = size
	s.updateBudgetLocked()
}
