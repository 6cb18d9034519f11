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
	"github.com/lockd/lockd/internal/test/tier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T) (client net.Conn, server *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer func() { _ = listener.Close() }()
	client, err = new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	must(t, err)
	server, err = listener.AcceptTCP()
	must(t, err)
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func TestTryWriteDoesNotBlock(t *testing.T) {
	tier.System(t)
	client, server := connect(t)
	w, chunk := socket.NewWriter(client), make([]byte, 100_001)
	var sent []byte
	for {
		_, _ = rand.Read(chunk)
		n, err := w.TryWrite(chunk)
		if must(t, err); n == 0 {
			break
		}
		sent = append(sent, chunk[:n]...)
	}
	must(t, client.Close())
	if got, err := io.ReadAll(socket.NewReader(server)); err != nil || len(got) == 0 || !bytes.Equal(got, sent) {
		t.Errorf("wrote %d bytes, but read %d bytes that differ (error: %v)", len(sent), len(got), err)
	}
}

func TestReaderErrors(t *testing.T) {
	tier.System(t)
	client, server := connect(t)
	r := socket.NewReader(client)
	checkReadError := func(setupErr, want error) {
		t.Helper()
		must(t, setupErr)
		if n, err := r.Read(make([]byte, 1)); n != 0 || !errors.Is(err, want) {
			t.Errorf("Read() = %d, %v; want 0, %v", n, err, want)
		}
	}
	checkReadError(client.SetDeadline(time.Now().Add(time.Millisecond)), os.ErrDeadlineExceeded)
	checkReadError(errors.Join(client.SetDeadline(time.Time{}), server.SetLinger(0), server.Close()),
		syscall.ECONNRESET)
	checkReadError(client.Close(), net.ErrClosed)
}

func TestWrapperIsNotBypassed(t *testing.T) {
	tier.System(t)
	_, server := connect(t)
	wrapped := struct{ *net.TCPConn }{server}
	if socket.NewWriter(wrapped) != nil || socket.NewReader(wrapped) != io.Reader(wrapped) {
		t.Error("NewWriter or NewReader bypassed the wrapper")
	}
}

func TestPollReportsDataAndClose(t *testing.T) {
	tier.System(t)
	client, server := connect(t)
	expect := func(wantReadable, wantClosed bool) {
		t.Helper()
		if readable, closed := socket.Poll(server); readable != wantReadable || closed != wantClosed {
			t.Errorf("Poll = %t, %t; want %t, %t", readable, closed, wantReadable, wantClosed)
		}
	}
	expect(false, false)
	_, err := client.Write([]byte("ab"))
	must(t, err)
	_, err = server.Read(make([]byte, 1))
	must(t, err)
	expect(true, false)
	must(t, client.Close())
	_, err = io.ReadAll(server)
	must(t, err)
	expect(true, true)
}

func TestEmptyReadDoesNotWait(t *testing.T) {
	tier.System(t)
	client, _ := connect(t)
	if n, err := socket.NewReader(client).Read(nil); n != 0 || err != nil {
		t.Errorf("got %d, %v, want 0, nil", n, err)
	}
}
