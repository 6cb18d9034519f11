package rafttest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

func snapshotHeader(from, to *transportNode, peers []raft.Peer) raft.SnapshotHeader {
	return raft.SnapshotHeader{
		From:    from.id,
		To:      to.id,
		Term:    5,
		Session: 6,
		Mark: raft.SnapshotMeta{
			Position: raft.Position{Index: 100, Term: 4},
			Config:   raft.Config{Index: 6, Voters: peers[:1], Learners: peers[1:2]},
		},
	}
}

func testSnapshot(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	header := snapshotHeader(a, b, t.peers)
	for _, size := range []int{0, 1, 256 << 10, 3<<20 + 17} {
		data := randomBytes(size)
		var gotHeader raft.SnapshotHeader
		var got []byte
		b.onSnapshot = func(_ context.Context, header raft.SnapshotHeader, r io.Reader) (err error) {
			gotHeader = header
			got, err = io.ReadAll(r)
			return err
		}
		if err := a.tr.SendSnapshot(t.Context(), header, bytes.NewReader(data)); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		if !reflect.DeepEqual(gotHeader, header) {
			t.Errorf("header: got %+v, want %+v", gotHeader, header)
		}
		if !bytes.Equal(got, data) {
			t.Errorf("received data differs: sent %d bytes, got %d", size, len(got))
		}
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
}

func testSnapshotRejected(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	b.onSnapshot = func(_ context.Context, _ raft.SnapshotHeader, r io.Reader) error {
		_, _ = io.CopyN(io.Discard, r, 10)
		return errors.New("rejected by test handler")
	}
	err := a.tr.SendSnapshot(t.Context(), snapshotHeader(a, b, t.peers), bytes.NewReader(randomBytes(8<<20)))
	if err == nil || !strings.Contains(err.Error(), "rejected by test handler") {
		t.Errorf("got error %v, want the receiver's error text", err)
	}
}

// failingReader returns data and then err. If unblock is not nil, it waits for that channel to be
// closed before returning err.
type failingReader struct {
	data    io.Reader
	unblock chan struct{}
	err     error
}

func (s *failingReader) Read(p []byte) (int, error) {
	if n, err := s.data.Read(p); err == nil {
		return n, nil
	}
	if s.unblock != nil {
		<-s.unblock
	}
	return 0, s.err
}

// observeSnapshot sets a snapshot handler on receiver. The handler closes started after reading 1
// MiB, and sends its final error on result.
func observeSnapshot(receiver *transportNode) (started chan struct{}, result chan error) {
	started, result = make(chan struct{}), make(chan error, 1)
	receiver.onSnapshot = func(_ context.Context, _ raft.SnapshotHeader, r io.Reader) error {
		if _, err := io.CopyN(io.Discard, r, 1<<20); err != nil {
			result <- err
			return err
		}
		close(started)
		_, err := io.Copy(io.Discard, r)
		result <- err
		return err
	}
	return started, result
}

func waitForResult(t *testing.T, desc string, c <-chan error) error {
	t.Helper()
	select {
	case err := <-c:
		return err
	case <-time.After(waitTimeout):
		t.Fatalf("timed out waiting for %s", desc)
		return nil
	}
}

func testSnapshotSourceFails(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	_, result := observeSnapshot(b)
	errSource := errors.New("source failed")
	err := a.tr.SendSnapshot(t.Context(), snapshotHeader(a, b, t.peers),
		&failingReader{data: bytes.NewReader(randomBytes(2 << 20)), err: errSource})
	if !errors.Is(err, errSource) {
		t.Errorf("got error %v, want the source's error", err)
	}
	if err := waitForResult(t.T, "ReceiveSnapshot to return", result); err == nil {
		t.Error("receiver read a truncated snapshot without an error")
	}
}

func testSnapshotSenderDies(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	started, result := observeSnapshot(b)
	source := &failingReader{data: bytes.NewReader(randomBytes(2 << 20)), unblock: make(chan struct{}), err: io.EOF}
	sent := make(chan error, 1)
	go func() { sent <- a.tr.SendSnapshot(t.Context(), snapshotHeader(a, b, t.peers), source) }()
	<-started
	if err := a.tr.Close(); err != nil {
		t.Fatal(err)
	}
	close(source.unblock)
	if err := waitForResult(t.T, "SendSnapshot to return", sent); err == nil {
		t.Error("SendSnapshot on a closed transport succeeded, want an error")
	}
	if err := waitForResult(t.T, "ReceiveSnapshot to return", result); err == nil {
		t.Error("receiver read a truncated snapshot without an error")
	}
}

func testSnapshotReceiverDies(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	started, result := observeSnapshot(b)
	sent := make(chan error, 1)
	header := snapshotHeader(a, b, t.peers)
	go func() { sent <- a.tr.SendSnapshot(t.Context(), header, infiniteReader{}) }()
	<-started
	if err := b.tr.Close(); err != nil {
		t.Fatal(err)
	}
	if err := waitForResult(t.T, "SendSnapshot to return", sent); err == nil {
		t.Error("SendSnapshot to a closed peer succeeded, want an error")
	}
	if err := waitForResult(t.T, "ReceiveSnapshot to return", result); err == nil {
		t.Error("receiver read a truncated snapshot without an error")
	}
	if err := a.tr.SendSnapshot(t.Context(), header, strings.NewReader("x")); !errors.Is(err, raft.ErrUnreachable) {
		t.Errorf("SendSnapshot after the peer closed: got error %v, want ErrUnreachable", err)
	}
}

type infiniteReader struct{}

func (infiniteReader) Read(p []byte) (int, error) { return len(p), nil }

func testSnapshotCanceled(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	started, result := observeSnapshot(b)
	ctx, cancel := context.WithCancel(t.Context())
	sent := make(chan error, 1)
	go func() { sent <- a.tr.SendSnapshot(ctx, snapshotHeader(a, b, t.peers), infiniteReader{}) }()
	<-started
	cancel()
	if err := waitForResult(t.T, "SendSnapshot to return", sent); !errors.Is(err, context.Canceled) {
		t.Errorf("got error %v, want context.Canceled", err)
	}
	if err := waitForResult(t.T, "ReceiveSnapshot to return", result); err == nil {
		t.Error("receiver read a truncated snapshot without an error")
	}
}
