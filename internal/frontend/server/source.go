package server

import (
	"io"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// source is what the Reader of a stream reads: the connection, with the deadline of what is awaited.
type source struct {
	s     *stream
	conn  io.Reader
	idle  time.Duration // without a frame, after which the connection is closed; 0: never
	hello bool          // Hello has been accepted: its deadline is over
	timed bool          // the deadline of the present frame is set
	armed time.Time     // read deadline of the connection
}

// Read implements [io.Reader].
func (s *source) Read(p []byte) (int, error) {
	if frame := s.s.in.Awaited(); frame > freeBytes && s.s.partial == 0 && s.s.buffers != nil { // nobody else sets them
		s.begin(frame)
	}
	if s.hello {
		s.arm()
	}
	s.s.mu.Lock()
	left := s.s.leaving || s.s.closed
	s.s.mu.Unlock()
	if left { // looked at behind the deadline: finish sets another one
		return 0, errLeft
	}
	return s.conn.Read(p)
}

// arm sets the deadline for the rest of a frame once, and one for the time between frames now and then.
func (s *source) arm() {
	now, idle := time.Now(), s.idle
	switch {
	case s.s.in.Buffered() > 0:
		if !s.timed {
			s.timed = true
			s.set(now.Add(s.s.limits.BodyTimeout))
		}
	case idle == 0:
		if !s.armed.IsZero() {
			s.set(time.Time{})
		}
	case s.armed.Sub(now) < idle/2 || s.armed.Sub(now) > idle:
		s.set(now.Add(idle))
	}
}

func (s *source) set(at time.Time) {
	s.armed = at
	_ = s.s.net.SetReadDeadline(at) // of a closed connection: the read tells
}

// whole tells that the present frame has been read.
func (s *source) whole() {
	s.timed = false
	if s.s.partial > 0 {
		s.keep(0)
	}
}

// begin waits until there is memory for a large frame. No command is as large as frames can be: those have some of their own.
func (s *source) begin(frame int) {
	m := s.s.buffers
	if frame <= wire.CommandMax+freeBytes && m.used.Load() < 2*m.most {
		s.keep(frame)
		return
	}
	refuse := time.AfterFunc(frameWait, func() {
		s.s.leave(&closeError{wire.Overloaded, "the rest of a large request would have to wait for memory; try again in a second, or another node"})
	})
	defer refuse.Stop()
	m.takeIn(s.s, func() { s.keep(frame) })
}

// keep notes for how large a frame there is memory.
func (s *source) keep(frame int) {
	s.s.mu.Lock()
	defer s.s.mu.Unlock()
	s.s.partial = frame
	s.s.count()
}
