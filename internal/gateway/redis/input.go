package redis

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
)

const (
	// maxReadAhead limits the pipelined input that is read before its turn.
	maxReadAhead = 256 << 10
	// maxArrivalError is the age of stream.emptyAt at which it is refreshed.
	maxArrivalError = 50 * time.Millisecond
	// inlineGrace is the time for which an inline command runs although its input has ended.
	inlineGrace = 500 * time.Millisecond
	// minReadAhead is the smallest buffer for one read ahead.
	minReadAhead = 512
	// readAheadTimeout limits the wait for the rest of a TLS record.
	readAheadTimeout = 10 * time.Millisecond
)

// A chunk describes a part of stream.ahead.
type chunk struct {
	size    int
	arrival time.Time // lower bound
}

// commandAge returns an upper bound for the time since the current command reached this machine.
func (s *stream) commandAge() time.Duration { return s.since(s.arrival) }

// since is like [time.Since] for the clock that dates input.
func (s *stream) since(t time.Time) time.Duration { return s.pauses.now().Sub(t) }

// hasLeft reports whether the client has closed the connection, and so no longer waits for the
// current command.
//
// A client that closes only its sending side looks the same. Programs such as nc do that and then
// wait for the reply, so inline commands, which no lock library sends, are exempt at first.
func (s *stream) hasLeft() bool {
	if s.reader.WasInline() && s.commandAge() < inlineGrace {
		return false
	}
	return s.readAhead()
}

// readAhead buffers the input that has arrived, and reports whether the client has closed the
// connection. The close can be behind other input, or be a TLS alert that has left the socket.
func (s *stream) readAhead() (closed bool) {
	_, isTLS := s.conn.(*tls.Conn)
	for {
		now := s.pauses.now()
		readable, closed := socket.Poll(s.conn)
		switch {
		case closed || len(s.ahead) >= maxReadAhead:
			return closed
		case !readable && !isTLS:
			s.emptyAt = now
			return false
		}
		s.deadline = time.Now()
		if readable {
			s.deadline = s.deadline.Add(readAheadTimeout)
		}
		_ = s.conn.SetReadDeadline(s.deadline) // on a closed connection, the read fails as well
		s.ahead = slices.Grow(s.ahead, minReadAhead)
		n, err := s.in.Read(s.ahead[len(s.ahead):cap(s.ahead)])
		if n > 0 {
			s.ahead, s.chunks = s.ahead[:len(s.ahead)+n], append(s.chunks, chunk{n, s.emptyAt})
		}
		if err != nil {
			if !readable {
				s.emptyAt = now
			}
			return !errors.Is(err, os.ErrDeadlineExceeded)
		}
	}
}

// takeAhead moves buffered input to b.
func (s *stream) takeAhead(b []byte) int {
	first := &s.chunks[0]
	n := copy(b, s.ahead[:first.size])
	first.size -= n
	s.ahead, s.arrival = s.ahead[n:], first.arrival
	if first.size == 0 {
		s.chunks = s.chunks[1:]
	}
	if len(s.ahead) == 0 {
		s.ahead, s.chunks = nil, nil
	}
	return n
}

// errResumed ends the read of an idle connection after a pause.
var errResumed = errors.New("the process has resumed")

// readIdle is like readConn, but returns errResumed after a pause. The caller then checks whether
// the connection is empty, so that later input does not appear to be as old as the pause.
func (s *stream) readIdle(b []byte) (int, error) {
	woken := make(chan time.Time, 1)
	stop := context.AfterFunc(s.period.ctx, func() {
		now := time.Now()
		_ = s.conn.SetReadDeadline(now) // on a closed connection, the read fails as well
		woken <- now
	})
	n, err := s.readConn(b)
	if !stop() {
		s.deadline = <-woken
		if n == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
			err = errResumed
		}
	}
	return n, err
}

// readConn reads from the connection. No input arrives while a read waits, unless the process is
// paused or overloaded.
func (s *stream) readConn(b []byte) (int, error) {
	start := s.pauses.now()
	before := s.period
	timeout := time.Until(s.due)
	n, err := s.in.Read(b)
	end, after := s.pauses.current()
	s.period = after
	if n == 0 {
		return 0, err
	}
	waited := end.Sub(start)
	if waited > maxArrivalError {
		sinceInput, _ := socket.IdleTimes(s.conn)
		waited -= sinceInput
	}
	if !s.due.IsZero() {
		waited = min(waited, timeout)
	}
	if s.period != before {
		waited = min(waited, before.end.Sub(start))
	}
	s.emptyAt = s.emptyAt.Add(max(waited, 0))
	s.arrival = s.emptyAt
	return n, err
}
