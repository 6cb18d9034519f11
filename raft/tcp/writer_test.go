package tcp

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// loopback returns both ends of a TCP connection.
func loopback(t *testing.T) (client, server net.Conn) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	if client, err = new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String()); err == nil {
		server, err = listener.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

// When the socket fills up in the middle of a frame, the remainder must be written before any later
// message or control frame.
func TestPartialWriteKeepsFramesIntact(t *testing.T) {
	tier.System(t)
	client, server := loopback(t)
	ps := &peerSender{t: &Transport{opts: Options{Self: peerA}}, wake: make(chan struct{}, 1)}
	ps.t.opts.Limits = Limits{LogMessages: 10, LogBytes: 1 << 20, Write: time.Minute}
	w := newConnWriter(ps, newPeerConn(client))
	ps.setWriter(w, "")
	var sent, got raft.Index
	for full := false; !full; {
		full = len(ps.wake) > 0
		sent++
		ps.push([]raft.Message{newAppend(peerA, peerB, sent, 9999)})
	}
	written := make(chan error, 1)
	go func() {
		pongErr := w.conn.send(controlFrame(framePong), time.Minute)
		_, err := w.write()
		written <- errors.Join(pongErr, err, client.Close())
	}()
	r := newFrameReader(server, readBufferBytes, maxFrameBytes)
	f, err := r.next()
	for ; err == nil; f, err = r.next() {
		if f.kind == framePong {
			continue
		}
		got++
		if m, err := decodeMessage(f); err != nil || bodyAs[raft.Append](m).Entries[0].Index() != got {
			t.Fatalf("message %d is corrupt or out of order: %v", got, err)
		}
	}
	if !errors.Is(err, io.EOF) || got != sent {
		t.Fatalf("got %d of %d messages and error %v, want all messages and EOF", got, sent, err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}
