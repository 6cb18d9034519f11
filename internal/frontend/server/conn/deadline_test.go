package conn_test

import (
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// newTCPStream returns a stream on a loopback connection, and the peer's side.
func newTCPStream(t *testing.T, writeTimeout time.Duration) (*conn.Stream, net.Conn) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	remote, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = remote.Close() })
	local, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	s := conn.NewStream(local, conn.NewWorkers(), &conn.Limits{QueueBytes: 1 << 30, WriteTimeout: writeTimeout}, nil)
	t.Cleanup(s.Close)
	if socket.NewWriter(local) == nil {
		t.Skip("this platform has no non-blocking writes")
	}
	return s, remote
}

// overfill writes more than the socket buffers hold, and returns the number of bytes.
func overfill(t *testing.T, s *conn.Stream) int64 {
	t.Helper()
	const count = 256
	frame, err := wire.Append(nil, &wire.SetValue{Value: make([]byte, 60<<10)})
	if err != nil {
		t.Fatal(err)
	}
	s.Cork()
	for range count {
		s.SendFrames(frame, true)
	}
	s.Uncork()
	return int64(count * len(frame))
}

// TestOnlyBlockingWritesSetDeadline checks that a response costs no timer, and that the deadline of
// a blocking write does not remain set, where it would fail a later write.
func TestOnlyBlockingWritesSetDeadline(t *testing.T) {
	tier.System(t)
	s, peer := newTCPStream(t, time.Hour)
	checkDirectWrite := func(when string) {
		t.Helper()
		for !s.Cork() { // the blocking writer is about to exit
			runtime.Gosched()
		}
		send(t, s, &wire.KeepAliveResponse{}, true)
		s.Uncork()
		if _, err := wire.NewReader(peer, wire.MaxFrameSize).Read(); err != nil || s.HasWriteDeadline() {
			t.Fatalf("%s: got error %v and deadline %t, want neither", when, err, s.HasWriteDeadline())
		}
	}
	checkDirectWrite("first write")
	if _, err := io.CopyN(io.Discard, peer, overfill(t, s)); err != nil || !s.HasWriteDeadline() {
		t.Fatalf("blocking write: got error %v and deadline %t, want only a deadline", err, s.HasWriteDeadline())
	}
	checkDirectWrite("after a blocking write")
}

func TestWriteToFullSocketTimesOut(t *testing.T) {
	tier.System(t)
	s, _ := newTCPStream(t, time.Millisecond)
	overfill(t, s)
	<-s.Done()
	checkTooSlow(t, s.CloseReason())
}
