//go:build unix

package socket_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T) (near net.Conn, far *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer func() { _ = listener.Close() }()
	near, err = new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	must(t, err)
	far, err = listener.AcceptTCP()
	must(t, err)
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return near, far
}

func TestWriterFillsTheSocketWithoutWaiting(t *testing.T) {
	near, far := connect(t)
	w, piece := socket.NewWriter(near), make([]byte, 100_001)
	var sent []byte
	for {
		_, _ = rand.Read(piece)
		n, err := w.TryWrite(piece)
		if must(t, err); n == 0 {
			break
		}
		sent = append(sent, piece[:n]...)
	}
	must(t, near.Close())
	if got, err := io.ReadAll(socket.NewReader(far)); err != nil || len(got) == 0 || !bytes.Equal(got, sent) {
		t.Errorf("%d bytes were written, and %d others read: %v", len(sent), len(got), err)
	}
}

func TestReaderFailsLikeTheConnection(t *testing.T) {
	near, far := connect(t)
	r := socket.NewReader(near)
	after := func(cause, want error) {
		t.Helper()
		must(t, cause)
		if n, err := r.Read(make([]byte, 1)); n != 0 || !errors.Is(err, want) {
			t.Errorf("read %d bytes and %v, want %v", n, err, want)
		}
	}
	after(near.SetDeadline(time.Now().Add(time.Millisecond)), os.ErrDeadlineExceeded)
	after(errors.Join(near.SetDeadline(time.Time{}), far.SetLinger(0), far.Close()), syscall.ECONNRESET)
	after(near.Close(), net.ErrClosed)
}

func TestWrapperIsNotBypassed(t *testing.T) {
	_, far := connect(t)
	wrapped := struct{ *net.TCPConn }{far}
	if socket.NewWriter(wrapped) != nil || socket.NewReader(wrapped) != io.Reader(wrapped) {
		t.Error("the socket beneath the wrapper is used")
	}
}
