package redis

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/platform/socket"
)

const (
	// requestTimeout is the time in which a client must complete a TLS handshake or a command that
	// it has started to send. Idle connections have no timeout.
	requestTimeout = 10 * time.Second

	// writeTimeout is the time in which a client must accept a batch of replies.
	writeTimeout = 10 * time.Second

	// lingerTimeout is the maximum time for which a closing connection discards input.
	lingerTimeout = time.Second

	// flushSize is the size at which replies are sent although more commands are buffered.
	flushSize = 32 << 10

	// maxIdleBuffer is the largest reply buffer that a connection keeps for reuse.
	maxIdleBuffer = 1 << 10
)

// A stream reads commands from a connection and writes replies to it. It queues replies until it
// runs out of input or is flushed. Only interrupt is safe for concurrent use.
type stream struct {
	conn   net.Conn
	in     io.Reader
	writer *socket.Writer // nil if conn does not support non-blocking writes
	reader *resp.Reader

	ahead   []byte         // input that readAhead has buffered
	chunks  []chunk        // the parts of ahead
	emptyAt time.Time      // all input that is still in the connection arrived after this time
	arrival time.Time      // the current command arrived after this time
	pauses  *pauseDetector // its clock is that of emptyAt, arrival and chunks
	period  *period        // in which the last read ended

	out      []byte // replies that have not been sent
	writeErr error  // the first failed write, after which the replies are incomplete

	expires     time.Time // when reads start to fail even on an idle connection; zero for never
	inCommand   bool      // a command is partially read
	due         time.Time // deadline of the wait, or of the command once it needs another read
	deadline    time.Time // read deadline that is set on conn
	interrupted atomic.Bool
}

func newStream(conn net.Conn, pauses *pauseDetector) *stream {
	s := &stream{conn: conn, in: socket.NewReader(conn), writer: socket.NewWriter(conn)}
	now, period := pauses.current()
	_, age := socket.IdleTimes(conn) // the connection may have waited to be accepted
	s.pauses = pauses
	s.period = period
	s.emptyAt = now.Add(-age)
	s.reader = resp.NewReader(s)
	return s
}

// handshake completes the TLS handshake, if the connection uses TLS.
func (s *stream) handshake(timeout time.Duration) error {
	conn, ok := s.conn.(*tls.Conn)
	if !ok {
		return nil
	}
	deadline := time.Now().Add(timeout)
	_ = conn.SetWriteDeadline(deadline)
	if err := s.setReadDeadline(deadline); err != nil {
		return err
	}
	defer func() { _ = conn.SetWriteDeadline(time.Time{}) }()
	return conn.Handshake() //nolint:noctx // the deadline and interrupt bound the handshake
}

// errIdle reports that no command has arrived. The stream remains usable.
var errIdle = errors.New("connection is idle")

// wait blocks until the first byte of a command has arrived. It returns errIdle if that has not
// happened by the given time, unless the time is zero.
func (s *stream) wait(until time.Time) error {
	if s.interrupted.Load() {
		return net.ErrClosed
	}
	if len(s.out) >= flushSize {
		if err := s.flush(); err != nil {
			return err
		}
	}
	s.inCommand, s.due = false, until
	err := s.reader.Wait()
	for errors.Is(err, errResumed) {
		err = s.reader.Wait()
	}
	if !until.IsZero() && s.writeErr == nil && errors.Is(err, os.ErrDeadlineExceeded) {
		return errIdle
	}
	return err
}

// readCommand reads a command that has started to arrive.
func (s *stream) readCommand(limits resp.Limits) ([]string, error) {
	s.inCommand, s.due = true, time.Time{}
	return s.reader.ReadCommand(limits)
}

// Read supplies s.reader with input. It first sends the pending replies, because the client may be
// waiting for them.
func (s *stream) Read(b []byte) (int, error) {
	if err := s.flush(); err != nil {
		return 0, err
	}
	if len(s.ahead) > 0 {
		return s.takeAhead(b), nil
	}
	if s.inCommand && s.due.IsZero() {
		s.due = time.Now().Add(requestTimeout)
	}
	deadline := s.due
	if deadline.IsZero() || (!s.expires.IsZero() && s.expires.Before(deadline)) {
		deadline = s.expires
	}
	if err := s.setReadDeadline(deadline); err != nil {
		return 0, err
	}
	if s.due.IsZero() {
		return s.readIdle(b)
	}
	return s.readConn(b)
}

// setReadDeadline fails after interrupt, whose deadline it may have replaced.
func (s *stream) setReadDeadline(deadline time.Time) error {
	if !deadline.Equal(s.deadline) {
		s.deadline = deadline
		_ = s.conn.SetReadDeadline(deadline) // on a closed connection, the read fails as well
	}
	if s.interrupted.Load() {
		return net.ErrClosed
	}
	return nil
}

// interrupt makes the current read and all later reads fail. Replies can still be sent.
func (s *stream) interrupt() {
	s.interrupted.Store(true)
	_ = s.conn.SetReadDeadline(time.Now())
}

// write queues a reply in the given protocol version.
func (s *stream) write(reply resp.Value, version int) {
	s.out = resp.Append(s.out, reply, version)
}

// flush sends the queued replies. After an error, all later calls fail.
func (s *stream) flush() error { return s.flushBy(time.Time{}) }

// flushBy is like flush, but sends nothing after the deadline, unless that is zero.
func (s *stream) flushBy(deadline time.Time) error {
	if s.since(s.emptyAt) > maxArrivalError {
		s.readAhead() // before the client can react to the replies
	}
	if s.writeErr == nil {
		s.writeErr = s.send(deadline)
	}
	return s.writeErr
}

func (s *stream) send(deadline time.Time) error {
	if !deadline.IsZero() && time.Now().After(deadline) {
		return os.ErrDeadlineExceeded
	}
	out := s.out
	s.out = out[:0]
	if cap(out) > maxIdleBuffer {
		s.out = nil
	}
	if s.writer != nil && len(out) > 0 {
		n, err := s.writer.TryWrite(out)
		if err != nil {
			return err
		}
		out = out[n:]
	}
	if len(out) == 0 {
		return nil
	}
	if deadline.IsZero() || time.Until(deadline) > writeTimeout {
		deadline = time.Now().Add(writeTimeout)
	}
	_ = s.conn.SetWriteDeadline(deadline)
	_, err := s.conn.Write(out)
	_ = s.conn.SetWriteDeadline(time.Time{})
	return err
}

// reject sends an error to a new connection and closes it.
func (s *stream) reject(text string) {
	if s.handshake(lingerTimeout) == nil {
		s.write(resp.NewError(text), 2)
	}
	s.close()
}

// close sends the queued replies and closes the connection.
//
// Closing a socket that has unread input resets the connection, and the client could lose the last
// replies. After sending replies, close therefore waits briefly for the client to close its side.
func (s *stream) close() {
	if len(s.out) > 0 && s.flush() == nil {
		if conn, ok := s.conn.(interface{ CloseWrite() error }); ok && conn.CloseWrite() == nil {
			_ = s.conn.SetReadDeadline(time.Now().Add(lingerTimeout))
			_, _ = io.Copy(io.Discard, s.conn)
		}
	}
	_ = s.conn.Close()
}
