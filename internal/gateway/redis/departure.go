package redis

import (
	"crypto/tls"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
)

const (
	// maxReadAhead limits the pipelined input that hasLeft reads to find the end of the stream.
	maxReadAhead = 256 << 10
	// inlineGrace is the time for which an inline command runs although its input has ended.
	inlineGrace = 500 * time.Millisecond
	// minReadAhead is the smallest buffer for one such read.
	minReadAhead = 512
	// readAheadTimeout limits the wait for the rest of a TLS record.
	readAheadTimeout = 10 * time.Millisecond
)

// commandAge returns the time since the current command reached this machine.
func (s *stream) commandAge() time.Duration {
	return max(time.Since(s.received), socket.InputAge(s.conn))
}

// hasLeft reports whether the client has closed the connection, and so no longer waits for the
// current command.
//
// A client that closes only its sending side looks the same. Programs such as nc do that and then
// wait for the reply, so inline commands, which no lock library sends, are exempt at first.
func (s *stream) hasLeft() bool {
	if s.reader.WasInline() && s.commandAge() < inlineGrace {
		return false
	}
	// The close can be behind other input, or be a TLS alert that has already left the socket.
	_, isTLS := s.conn.(*tls.Conn)
	for {
		readable, closed := socket.Poll(s.conn)
		if closed || (!readable && !isTLS) || len(s.ahead) >= maxReadAhead {
			return closed
		}
		s.deadline = time.Now()
		if readable {
			s.deadline = s.deadline.Add(readAheadTimeout)
		}
		_ = s.conn.SetReadDeadline(s.deadline) // on a closed connection, the read fails as well
		s.ahead = slices.Grow(s.ahead, minReadAhead)
		n, err := s.in.Read(s.ahead[len(s.ahead):cap(s.ahead)])
		s.ahead = s.ahead[:len(s.ahead)+n]
		if err != nil {
			return !errors.Is(err, os.ErrDeadlineExceeded)
		}
	}
}
