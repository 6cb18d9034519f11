package conn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// highWaterBytes is the amount of unwritten output at which a stream stops reading.
	highWaterBytes = 256 << 10

	// readAheadBytes is the size to which the read buffer grows if the peer pipelines its messages.
	// It is within allowanceBytes, so the buffer is not charged to the budget.
	readAheadBytes = 8 << 10

	// After a Goodbye, a stream discards up to maxLingerBytes of input while it waits up to
	// lingerTimeout for the peer to close the connection.
	maxLingerBytes = 1 << 20
	lingerTimeout  = time.Second
)

// ErrClosing is returned by reads from a stream that is shutting down or closed.
var ErrClosing = errors.New("connection is closing")

// ErrGoodbye is the reason for the end of a connection whose peer has sent a Goodbye.
var ErrGoodbye = errors.New("server: peer sent Goodbye")

// IsClosedByPeer reports whether an error of a read or write means that the other side has closed
// or reset the connection.
func IsClosedByPeer(err error) bool {
	const windowsReset = syscall.Errno(10054) // WSAECONNRESET
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, windowsReset)
}

// CloseError is the reason for closing a connection, as carried by a [wire.Goodbye].
type CloseError struct {
	Code wire.Code
	Text string
}

// NewCloseError returns a CloseError with the given code and text.
func NewCloseError(code wire.Code, text string) *CloseError {
	return &CloseError{Code: code, Text: text}
}

// Error returns the code and the text.
func (e *CloseError) Error() string { return e.Code.String() + ": " + e.Text }

// Limits are the size limit and the timeouts of a stream.
type Limits struct {
	QueueBytes   int           // maximum size of the queued output
	BodyTimeout  time.Duration // maximum time from the first to the last byte of a frame
	WriteTimeout time.Duration // maximum time that the peer may block a write
	IdleTimeout  time.Duration // maximum time between incoming frames; 0 means no limit
}

// Stream is a connection with two output queues. Urgent frames are written before bulk frames, and
// the frames within each queue keep their order.
//
// The methods that read or that configure reading must be called from one goroutine, the reader.
// All other methods are safe for concurrent use.
type Stream struct {
	netConn           net.Conn
	nonblockingWriter *socket.Writer // nil if netConn does not support non-blocking writes
	source            source
	limits            *Limits

	noBackpressure bool                  // see DisableBackpressure
	fill           func(b []byte) []byte // see SetFill
	flushFunc      func()                // s.flush, stored so that go statements do not allocate

	mu          sync.Mutex // guards the fields below
	workers     *Workers
	out         output
	account     account
	fillPending bool // Wake was called since the last call to fill
	writing     bool // a worker or goroutine is responsible for the queued output

	closing *farewell     // if not nil, no more frames are accepted
	reason  *CloseError   // see CloseReason
	closed  bool          // nothing more is written
	done    chan struct{} // closed at the same time as the field closed is set

	writable      chan struct{} // closed to wake WaitWritable; nil if there are no waiters
	writeDeadline time.Time     // deadline currently set on netConn
}

// farewell is the last output of a stream that is shutting down.
type farewell struct {
	goodbye  []byte    // final frame; nil once it is being written
	deadline time.Time // for all remaining writes
}

// isClosingLocked reports whether the stream has stopped accepting frames.
func (s *Stream) isClosingLocked() bool { return s.closing != nil || s.closed }

// NewStream returns a stream for c. Its buffers are charged to budget, unless budget is nil. The
// stream accepts frames of up to [wire.MaxHelloSize] bytes until [Stream.SetMaxFrameSize] is
// called.
func NewStream(c net.Conn, workers *Workers, limits *Limits, budget *Budget) *Stream {
	s := &Stream{
		netConn: c, nonblockingWriter: socket.NewWriter(c), workers: workers, limits: limits,
		account: account{budget: budget}, done: make(chan struct{}),
	}
	s.source = source{stream: s, reader: socket.NewReader(c), idleTimeout: limits.IdleTimeout}
	s.source.frames = wire.NewReader(&s.source, wire.MaxHelloSize)
	s.flushFunc = s.flush
	return s
}

// NetConn returns the connection that was passed to [NewStream].
func (s *Stream) NetConn() net.Conn { return s.netConn }

// Done returns a channel that is closed when the stream has permanently stopped writing.
func (s *Stream) Done() <-chan struct{} { return s.done }

// Reconfigure replaces the limits and the budget. Only the reader may call it, and only before
// anything is sent.
func (s *Stream) Reconfigure(limits *Limits, budget *Budget) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limits = limits
	s.source.idleTimeout = limits.IdleTimeout
	s.account.budget = budget
}

// SetIdleTimeout overrides [Limits.IdleTimeout]. Only the reader may call it.
func (s *Stream) SetIdleTimeout(d time.Duration) { s.source.idleTimeout = d }

// SetMaxFrameSize sets the maximum size of incoming frames. Only the reader may call it.
func (s *Stream) SetMaxFrameSize(n int) { s.source.frames.SetLimit(n) }

// DisableBackpressure makes the stream read regardless of its unwritten output. On a connection
// between nodes, the side that sends requests must call it. Otherwise each side could wait for the
// other to read, and they would deadlock. It must be called before the stream is used.
func (s *Stream) DisableBackpressure() { s.noBackpressure = true }

// SetFill sets the fill callback, which appends frames to b and returns the extended slice. After
// [Stream.Wake], the goroutine that writes the stream calls the callback and queues the result as
// bulk output. This lets the stream's owner batch messages until they can be written. SetFill must
// be called before the first Wake.
func (s *Stream) SetFill(fill func(b []byte) []byte) { s.fill = fill }

// SetWorkers assigns future writes to w.
func (s *Stream) SetWorkers(w *Workers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.workers = w
}

// ReadHandshake reads a message before [Stream.EndHandshake]. The caller is responsible for setting
// a deadline on the connection.
func (s *Stream) ReadHandshake() (wire.Message, error) { return s.source.frames.Read() }

// EndHandshake enables read-ahead and the body and idle timeouts. Only the reader may call it.
func (s *Stream) EndHandshake() {
	s.source.handshakeDone = true
	s.source.frames.SetReadAhead(readAheadBytes)
}

// Read waits until the stream has capacity for a response, and then returns the next message. A
// timeout is reported as a *[CloseError]. The stream remains usable after a *[wire.BodyError].
func (s *Stream) Read() (wire.Message, error) {
	if err := s.WaitWritable(); err != nil {
		return nil, err
	}
	m, err := s.source.frames.Read()
	s.source.endFrame()
	if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
		return m, err
	}
	if s.source.frames.Buffered() > 0 {
		return nil, NewCloseError(wire.TooSlow, "frame not received in full within "+s.limits.BodyTimeout.String())
	}
	return nil, NewCloseError(wire.TooSlow, "connection idle for "+s.source.idleTimeout.String())
}

// WaitWritable blocks while the stream has too much unwritten output. It returns [ErrClosing] if
// the stream is shutting down or closed.
func (s *Stream) WaitWritable() error {
	for {
		s.mu.Lock()
		if s.isClosingLocked() {
			s.mu.Unlock()
			return ErrClosing
		}
		if s.noBackpressure || s.out.unwritten() < highWaterBytes {
			s.mu.Unlock()
			return nil
		}
		if s.writable == nil {
			s.writable = make(chan struct{})
		}
		writable := s.writable
		s.mu.Unlock()
		<-writable
	}
}

// notifyWritableLocked wakes the callers of WaitWritable.
func (s *Stream) notifyWritableLocked() {
	if s.writable != nil {
		close(s.writable)
		s.writable = nil
	}
}

// Send queues a message without blocking. It returns an error only if m cannot be encoded. A stream
// that is shutting down or closed discards the message.
func (s *Stream) Send(m wire.Message, urgent bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosingLocked() {
		return nil
	}
	q := s.out.queue(urgent)
	b, err := wire.Append(*q, m)
	if err != nil {
		return err
	}
	*q = b
	s.checkOverflowLocked()
	s.scheduleWriteLocked()
	return nil
}

// SendFrames is like [Stream.Send] for frames that are already encoded. It copies frames.
func (s *Stream) SendFrames(frames []byte, urgent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosingLocked() || len(frames) == 0 {
		return
	}
	q := s.out.queue(urgent)
	*q = append(*q, frames...)
	s.checkOverflowLocked()
	s.scheduleWriteLocked()
}

// checkOverflowLocked discards the queued output and shuts the stream down if the output exceeds
// the limit.
func (s *Stream) checkOverflowLocked() {
	if s.out.queued() > s.limits.QueueBytes {
		s.out.discard()
		s.fillPending = false
		s.shutdownLocked(NewCloseError(wire.TooSlow, "unread output exceeds the node's queue limit"))
	}
}

// Wake schedules a call to the fill callback. It does not block.
func (s *Stream) Wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isClosingLocked() {
		s.fillPending = true
		s.scheduleWriteLocked()
	}
}

// Shutdown closes the stream gracefully, without blocking. The stream stops accepting frames, and
// writes its queued output followed by a Goodbye with the given reason.
func (s *Stream) Shutdown(reason *CloseError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isClosingLocked() {
		s.shutdownLocked(reason)
		s.scheduleWriteLocked()
	}
}

func (s *Stream) shutdownLocked(reason *CloseError) {
	s.closing = &farewell{deadline: time.Now().Add(s.limits.WriteTimeout)}
	s.reason = reason
	s.notifyWritableLocked()
	if b, err := wire.Append(nil, &wire.Goodbye{Code: reason.Code, Text: wire.TruncateText(reason.Text)}); err == nil {
		s.closing.goodbye = b
	}
}

// Abort is like [Stream.Close], but also records a reason unless the stream already has one.
func (s *Stream) Abort(reason *CloseError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reason == nil {
		s.reason = reason
	}
	s.closeLocked()
}

// Close closes the connection immediately, without a Goodbye, and discards the queued output. It is
// idempotent. It has no effect once the Goodbye of a shutdown has been written.
func (s *Stream) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeLocked()
}

func (s *Stream) closeLocked() {
	if s.closed {
		return
	}
	s.closed = true
	s.out.discard()
	s.updateBudgetLocked()
	s.notifyWritableLocked()
	close(s.done)
	_ = Unwrap(s.netConn).Close() // unblocks pending reads and writes
}

// CloseReason returns the reason for which this side closed the stream, or nil if there is none.
func (s *Stream) CloseReason() *CloseError {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// Linger waits for the last frame to be written, waits briefly for the peer to close its side, and
// then closes the connection. Closing earlier could reset the connection and discard output that
// the peer has not read yet. The reader calls Linger after its last read.
func (s *Stream) Linger() {
	<-s.done
	_ = s.netConn.SetReadDeadline(time.Now().Add(lingerTimeout)) // on error, the read fails too
	_, _ = io.CopyN(io.Discard, s.netConn, maxLingerBytes)
	_ = s.netConn.Close()
}

// Unwrap returns the connection underlying a TLS connection, or else c itself. Closing the result
// does not send a TLS alert, and therefore cannot block.
func Unwrap(c net.Conn) net.Conn {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return wrapper.NetConn()
	}
	return c
}
