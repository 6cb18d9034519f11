package fakenet_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
)

// connPair returns the two ends of a connection from host a to host b.
func connPair(t *testing.T, n *fakenet.Network) (a, b net.Conn) {
	t.Helper()
	l, err := n.Host("b").Listen(":7400")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { must(t, l.Close()) }()
	a, err = n.Host("a").Dial(t.Context(), "b:7400")
	if err != nil {
		t.Fatal(err)
	}
	if b, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return a, b
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func mustRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	b := make([]byte, len(want))
	if _, err := io.ReadFull(c, b); err != nil || string(b) != want {
		t.Fatalf("ReadFull = %q, %v; want %q", b, err, want)
	}
}

func mustWrite(t *testing.T, c net.Conn, s string) {
	t.Helper()
	if n, err := c.Write([]byte(s)); n != len(s) || err != nil {
		t.Fatalf("wrote %d bytes of %q: %v", n, s, err)
	}
}

func TestStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connPair(t, fakenet.New())
		mustWrite(t, a, "hello")
		mustWrite(t, a, " world")
		mustRead(t, b, "hello world")
		mustWrite(t, b, "bye")
		mustRead(t, a, "bye")
		if got, want := a.RemoteAddr().String(), b.LocalAddr().String(); got != want || got != "b:7400" {
			t.Errorf("a.RemoteAddr = %s, b.LocalAddr = %s; want b:7400 for both", got, want)
		}
		if got, want := a.LocalAddr().String(), b.RemoteAddr().String(); got != want {
			t.Errorf("a.LocalAddr = %s, b.RemoteAddr = %s; want them equal", got, want)
		}
		mustWrite(t, a, "last")
		must(t, a.Close())
		mustRead(t, b, "last")
		for range 2 {
			if n, err := b.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
				t.Fatalf("Read after peer closed = %d, %v; want 0, EOF", n, err)
			}
		}
		if _, err := b.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Write after peer closed: got %v, want ECONNRESET", err)
		}
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Read after Close: got %v, want net.ErrClosed", err)
		}
		if err := a.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("second Close: got %v, want net.ErrClosed", err)
		}
	})
}

// TestCloseWrite checks that the peer can still write after a half-close.
func TestCloseWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connPair(t, fakenet.New())
		half, ok := a.(interface{ CloseWrite() error })
		if !ok {
			t.Fatalf("%T has no CloseWrite method", a)
		}
		must(t, half.CloseWrite())
		if _, err := b.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("Read after peer's CloseWrite: got %v, want EOF", err)
		}
		mustWrite(t, b, "still")
		mustRead(t, a, "still")
	})
}

// TestWriteBlocksWhenBufferIsFull checks that a write blocks until its deadline passes, the peer
// reads, or the peer closes the connection.
func TestWriteBlocksWhenBufferIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connPair(t, fakenet.New())
		must(t, a.SetWriteDeadline(time.Now().Add(time.Second)))
		big := bytes.Repeat([]byte("x"), 100<<10)
		start := time.Now()
		n, err := a.Write(big)
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != time.Second || n == 0 || n == len(big) {
			t.Fatalf("Write returned %d after %v with error %v, want a partial write that times out after 1s",
				n, time.Since(start), err)
		}
		must(t, a.SetWriteDeadline(time.Time{}))
		done := make(chan error, 1)
		go func() {
			_, err := a.Write(big[n:])
			done <- err
		}()
		synctest.Wait()
		if got, err := io.ReadFull(b, make([]byte, len(big))); err != nil {
			t.Fatalf("ReadFull = %d, %v; want all data", got, err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		go func() {
			_, err := a.Write(big)
			done <- err
		}()
		synctest.Wait()
		must(t, b.Close())
		if err := <-done; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("blocked Write after peer closed: got %v, want ECONNRESET", err)
		}
	})
}

func TestDeadlineChangeAffectsPendingRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connPair(t, fakenet.New())
		must(t, a.SetReadDeadline(time.Now().Add(time.Hour)))
		start := time.Now()
		time.AfterFunc(time.Second, func() { must(t, a.SetReadDeadline(time.Now())) })
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) ||
			time.Since(start) != time.Second {
			t.Fatalf("Read returned after %v with error %v, want a timeout after 1s", time.Since(start), err)
		}
		var timeout net.Error
		if _, err := a.Read(make([]byte, 1)); !errors.As(err, &timeout) || !timeout.Timeout() {
			t.Fatalf("Read after the deadline: got %v, want a timeout", err)
		}
		must(t, a.SetReadDeadline(time.Time{}))
		mustWrite(t, b, "x")
		mustRead(t, a, "x")
	})
}

// TestCut checks that a cut link holds back both data and the peer's close until it is healed.
func TestCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		a, b := connPair(t, n)
		mustWrite(t, a, "1")
		n.CutOneWay("a", "b")
		mustWrite(t, a, "2")
		mustWrite(t, b, "back")
		mustRead(t, a, "back")
		must(t, b.SetReadDeadline(time.Now().Add(time.Minute)))
		if _, err := b.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Read on a cut link: got %v, want a timeout", err)
		}
		must(t, b.SetReadDeadline(time.Time{}))
		n.Cut("a", "b")
		must(t, b.Close())
		mustWrite(t, a, "3")
		n.Heal("a", "b")
		if _, err := a.Write([]byte("4")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Write after Heal: got %v, want ECONNRESET", err)
		}
	})
}

func TestHealDeliversBufferedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		a, b := connPair(t, n)
		n.Cut("a", "b")
		mustWrite(t, a, "123")
		time.AfterFunc(time.Second, func() { n.Heal("a", "b") })
		mustRead(t, b, "123")
	})
}

func TestDialBlocksOnCutLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		l, err := n.Host("b").Listen("b:7400")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { must(t, l.Close()) }()
		n.Cut("a", "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := n.Host("a").Dial(ctx, "b:7400"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Dial on a cut link: got %v, want context.DeadlineExceeded", err)
		}
		time.AfterFunc(time.Second, func() { n.Heal("a", "b") })
		c, err := n.Host("a").Dial(t.Context(), "b:7400")
		if err != nil {
			t.Fatal(err)
		}
		must(t, c.Close())
		n.Cut("a", "c")
		c, err = n.Host("c").Dial(t.Context(), "b:7400")
		if err != nil {
			t.Fatalf("Dial while an unrelated link is cut: %v", err)
		}
		must(t, c.Close())
	})
}

func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		a, b := connPair(t, n)
		n.Delay("a", "b", 100*time.Millisecond)
		start := time.Now()
		mustWrite(t, a, "one")
		time.Sleep(50 * time.Millisecond)
		mustWrite(t, a, "two")
		mustRead(t, b, "one")
		if d := time.Since(start); d != 100*time.Millisecond {
			t.Errorf("first write arrived after %v, want 100ms", d)
		}
		mustRead(t, b, "two")
		if d := time.Since(start); d != 150*time.Millisecond {
			t.Errorf("second write arrived after %v, want 150ms", d)
		}
	})
}

func TestReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		a, b := connPair(t, n)
		n.Cut("a", "b")
		n.Reset("b")
		if _, err := b.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Read on the reset host: got %v, want ECONNRESET", err)
		}
		mustWrite(t, a, "write before heal")
		n.Heal("a", "b")
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Read on the peer after Heal: got %v, want ECONNRESET", err)
		}
	})
}

func TestListen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fakenet.New()
		l, err := n.Host("b").Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addr := l.Addr().String()
		if _, err := n.Host("b").Listen(addr); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("second Listen: got %v, want EADDRINUSE", err)
		}
		for _, bad := range []string{"b", "b:x", "b:70000", "c:1"} {
			if _, err := n.Host("b").Listen(bad); err == nil {
				t.Errorf("Listen(%q) on host b succeeded, want an error", bad)
			}
		}
		c, err := n.Host("a").Dial(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		must(t, l.Close()) // c has not been accepted
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Read on an unaccepted connection: got %v, want ECONNRESET", err)
		}
		must(t, c.Close())
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept after Close: got %v, want net.ErrClosed", err)
		}
		if _, err := n.Host("a").Dial(t.Context(), addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Dial after Close: got %v, want ECONNREFUSED", err)
		}
	})
}
