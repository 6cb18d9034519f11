package checker

import (
	"context"
	"encoding/binary"
	"net"
	"sync"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const frameHeaderSize = 5 // a 4-byte length and a type byte; the length includes the type

// Dial wraps dial so that the frames on its connections are recorded. Outbound frames are recorded
// before they are sent, and inbound frames before the client reads them. TLS connections cannot be
// decoded. If dial is nil, plain TCP is used.
func (r *Recorder) Dial(
	dial func(ctx context.Context, address string) (net.Conn, error),
) func(ctx context.Context, address string) (net.Conn, error) {
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return &recordingConn{Conn: c, r: r, id: r.nextID()}, nil
	}
}

// recordingConn is a connection that records its frames.
type recordingConn struct {
	net.Conn

	r  *Recorder
	id uint64

	in, out frameSplitter
}

func (c *recordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.in.add(b[:n], func(frame []byte) { c.r.writeFrame(c.id, '<', c.r.clock(), frame) })
	return n, err
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.out.add(b, func(frame []byte) { c.r.writeFrame(c.id, '>', c.r.clock(), frame) })
	return c.Conn.Write(b)
}

// frameSplitter splits one direction of a connection into frames.
type frameSplitter struct {
	mu      sync.Mutex // guards the fields below
	buf     []byte     // start of an incomplete frame
	invalid bool       // the stream is not valid framing and is ignored
}

func (s *frameSplitter) add(b []byte, onFrame func(frame []byte)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.invalid {
		return
	}
	s.buf = append(s.buf, b...)
	offset := 0
	for len(s.buf)-offset >= frameHeaderSize {
		size := int(binary.BigEndian.Uint32(s.buf[offset:]))
		if size < 1 || size > wire.MaxFrameSize {
			s.invalid = true
			return
		}
		if len(s.buf)-offset < 4+size {
			break
		}
		frame := s.buf[offset : offset+4+size]
		if shouldRecord(wire.Type(frame[4])) {
			onFrame(frame)
		}
		offset += 4 + size
	}
	s.buf = append(s.buf[:0], s.buf[offset:]...)
}

// shouldRecord reports whether messages of type t concern locks or sessions. Handshake messages
// must not be recorded, because they contain credentials.
func shouldRecord(t wire.Type) bool {
	return t != wire.TypeHello && t != wire.TypeWelcome && t != wire.TypeGoodbye &&
		t != wire.TypeNodes && t != wire.TypeNoQuorum && t != wire.TypeDiskStalled && t != wire.TypeThrottle
}
