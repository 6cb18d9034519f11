package client

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A limitedConn accepts a limited number of bytes without blocking. It calls onWrite once, during
// the next write.
type limitedConn struct {
	net.Conn
	capacity int
	onWrite  func()
	sent     bytes.Buffer
}

func (c *limitedConn) TryWrite(b []byte) (int, error) {
	if f := c.onWrite; f != nil {
		c.onWrite = nil
		f()
	}
	n := min(len(b), c.capacity)
	c.capacity -= n
	return c.sent.Write(b[:n])
}

func statusFrame(t *testing.T, id uint64) (wire.Message, []byte) {
	t.Helper()
	m := &wire.Status{ID: id}
	b, err := wire.Append(nil, m)
	if err != nil {
		t.Fatal(err)
	}
	return m, b
}

// TestSendQueueWritesDirectly checks that flush sends frames without the writer goroutine,
// including frames that are queued during a write.
func TestSendQueueWritesDirectly(t *testing.T) {
	q, conn := newSendQueue(), &limitedConn{capacity: 1 << 20}
	q.directWriter = conn
	first, firstFrame := statusFrame(t, 1)
	second, secondFrame := statusFrame(t, 2)
	conn.onWrite = func() {
		if err := q.put(second); err != nil {
			t.Error(err)
		}
		q.flush(false) // the write in progress sends this frame
		if conn.sent.Len() > 0 {
			t.Errorf("sent %x during another write, want nothing", conn.sent.Bytes())
		}
	}
	if err := q.put(first); err != nil {
		t.Fatal(err)
	}
	q.flush(false)
	if want := append(firstFrame, secondFrame...); !bytes.Equal(conn.sent.Bytes(), want) {
		t.Errorf("sent %x, want %x", conn.sent.Bytes(), want)
	}
	if len(q.wake) > 0 {
		t.Error("the writer goroutine was woken unnecessarily")
	}
}

// TestSendQueuePartialWrite checks that the writer goroutine sends the remainder of a partially
// written frame before any other frame.
func TestSendQueuePartialWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, remote := net.Pipe()
		q, conn := newSendQueue(), &limitedConn{capacity: 3}
		q.directWriter = conn
		done := make(chan struct{})
		var wg sync.WaitGroup
		first, firstFrame := statusFrame(t, 1)
		if err := q.put(first); err != nil {
			t.Fatal(err)
		}
		q.flush(false)
		urgent := &wire.KeepAlive{Number: 7}
		if err := q.put(urgent); err != nil {
			t.Fatal(err)
		}
		q.flush(false)
		reader := wire.NewReader(io.MultiReader(bytes.NewReader(conn.sent.Bytes()), remote), wire.MaxFrameSize)
		wg.Go(func() { _ = q.writeLoop(local, done) })
		for _, want := range []wire.Type{wire.TypeStatus, wire.TypeKeepAlive} {
			m, err := reader.Read()
			if err != nil || m.Type() != want {
				t.Errorf("Read = %v, %v, want type %v", m, err, want)
			}
		}
		close(done)
		wg.Wait()
		if n := conn.sent.Len(); n != 3 || len(firstFrame) <= 3 {
			t.Errorf("wrote %d bytes directly, want 3 bytes of a longer frame", n)
		}
	})
}
