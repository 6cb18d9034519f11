package conn

import (
	"io"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// reserveTimeout is how long a large incoming frame may wait for memory. The frame blocks the
// keepalives behind it, so after this time the client is better served by another node.
const reserveTimeout = 2 * time.Second

// source is the input of a stream's [wire.Reader]. It sets the read deadlines and reserves memory
// for large frames. Only the stream's reader uses it.
type source struct {
	stream          *Stream
	reader          io.Reader
	idleTimeout     time.Duration // 0 means no timeout
	handshakeDone   bool          // the body and idle timeouts apply
	bodyDeadlineSet bool          // the deadline for the current frame has been set
	deadline        time.Time     // read deadline currently set on the connection
}

// Read implements [io.Reader].
func (r *source) Read(p []byte) (int, error) {
	s := r.stream
	// Only the reader writes reservedBytes and budget, so it can read them without the mutex.
	if size := s.in.Needed(); size > allowanceBytes && s.reservedBytes == 0 && s.budget != nil {
		r.reserve(size)
	}
	if r.handshakeDone {
		r.updateDeadline()
	}
	// This check must follow updateDeadline, which could overwrite the deadline with which
	// finishShutdown interrupts the reader.
	s.mu.Lock()
	closing := s.closing || s.closed
	s.mu.Unlock()
	if closing {
		return 0, ErrClosing
	}
	return r.reader.Read(p)
}

// updateDeadline sets the body deadline once per frame. Between frames, it renews the idle deadline
// when half of the timeout has elapsed.
func (r *source) updateDeadline() {
	now, idle := time.Now(), r.idleTimeout
	switch {
	case r.stream.in.Buffered() > 0:
		if !r.bodyDeadlineSet {
			r.bodyDeadlineSet = true
			r.setDeadline(now.Add(r.stream.limits.BodyTimeout))
		}
	case idle == 0:
		if !r.deadline.IsZero() {
			r.setDeadline(time.Time{})
		}
	case r.deadline.Sub(now) < idle/2 || r.deadline.Sub(now) > idle:
		r.setDeadline(now.Add(idle))
	}
}

func (r *source) setDeadline(t time.Time) {
	r.deadline = t
	_ = r.stream.netConn.SetReadDeadline(t) // on error, the read fails too
}

// endFrame resets the per-frame state and releases the frame's reservation.
func (r *source) endFrame() {
	r.bodyDeadlineSet = false
	if r.stream.reservedBytes > 0 {
		r.setReserved(0)
	}
}

// reserve blocks until there is memory for an incoming frame of the given size. Frames that are
// small enough to be commands do not wait until the usage reaches twice the budget, so that larger
// frames cannot starve them.
func (r *source) reserve(size int) {
	s := r.stream
	if size <= wire.MaxCommandSize+allowanceBytes && s.budget.used.Load() < 2*s.budget.limit {
		r.setReserved(size)
		return
	}
	timer := time.AfterFunc(reserveTimeout, func() {
		const text = "not enough memory to receive a large request; retry in a second or use another node"
		s.Shutdown(NewCloseError(wire.Overloaded, text))
	})
	defer timer.Stop()
	s.budget.Admit(s, func() { r.setReserved(size) })
}

func (r *source) setReserved(size int) {
	s := r.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reservedBytes = size
	s.updateBudgetLocked()
}
