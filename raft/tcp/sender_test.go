package tcp

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// loopback returns both ends of a TCP connection.
func loopback(t *testing.T) (near, far net.Conn) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	if near, err = new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String()); err == nil {
		far, err = listener.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return near, far
}

// Send writes until the socket is full, in the middle of a frame. Neither a later message nor a control frame may come before its rest.
func TestFullSocketTearsNoFrame(t *testing.T) {
	near, far := loopback(t)
	l := &lane{t: &Transport{o: Options{Self: peerA}}, wake: make(chan struct{}, 1)}
	l.t.o.Limits = Limits{LogMessages: 10, LogBytes: 1 << 20, Write: time.Minute}
	s := newSender(l, newLink(near))
	l.setSender(s)
	var sent, got raft.Index
	for full := false; !full; {
		full = len(l.wake) > 0
		sent++
		l.push([]raft.Message{command(peerA, peerB, sent, 9999)})
	}
	written := make(chan error, 1)
	go func() {
		pongErr := s.link.send(controlFrame(framePong), time.Minute)
		_, err := s.write()
		written <- errors.Join(pongErr, err, near.Close())
	}()
	r := newFrameReader(far, readBuffer, maxFrameBytes)
	f, err := r.next()
	for ; err == nil; f, err = r.next() {
		if f.kind == framePong {
			continue
		}
		got++
		if m, err := decodeMessage(f); err != nil || body[raft.Append](m).Entries[0].Index() != got {
			t.Fatalf("message %d is damaged or out of order: %v", got, err)
		}
	}
	if !errors.Is(err, io.EOF) || got != sent {
		t.Fatalf("%d of %d messages arrived, and then: %v", got, sent, err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}
