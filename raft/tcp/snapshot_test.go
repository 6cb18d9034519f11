package tcp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/raft"
)

var testHeader = raft.SnapshotHeader{
	From:    peerA,
	To:      peerB,
	Term:    3,
	Session: 2,
	Mark: raft.SnapshotMeta{
		Position: raft.Position{Index: 9, Term: 2},
		Config:   raft.Config{Index: 2, Voters: []raft.Peer{{ID: peerA, Address: "a"}}},
	},
}

// zeroReader is an infinite stream of zero bytes.
type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b)
	return b
}

// readStream decodes the snapshot stream in b.
func readStream(b []byte) (header raft.SnapshotHeader, data []byte, err error) {
	s := newStreamReader(bytes.NewReader(b))
	if header, err = s.readHeader(); err != nil {
		return header, nil, err
	}
	data, err = io.ReadAll(s)
	return header, data, err
}

func encodeStream(tb testing.TB, data []byte) []byte {
	tb.Helper()
	var b bytes.Buffer
	if err := writeStream(&b, testHeader, bytes.NewReader(data)); err != nil {
		tb.Fatal(err)
	}
	return b.Bytes()
}

func TestStreamRoundTrip(t *testing.T) {
	for _, size := range []int{0, 1, maxChunkBytes - 1, maxChunkBytes, maxChunkBytes + 1, 3 * maxChunkBytes} {
		data := randomBytes(size)
		header, got, err := readStream(encodeStream(t, data))
		if err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		if diff := cmp.Diff(testHeader, header); diff != "" {
			t.Error(diff)
		}
		if !bytes.Equal(got, data) {
			t.Errorf("data changed in a round trip: wrote %d bytes, read %d", size, len(got))
		}
	}
}

// The reader detects a flipped bit or a truncation at every offset of a stream.
func TestStreamDetectsCorruption(t *testing.T) {
	data := randomBytes(300)
	stream := encodeStream(t, data)
	for i := range stream {
		corrupt := bytes.Clone(stream)
		corrupt[i] ^= 0x10
		if _, _, err := readStream(corrupt); err == nil {
			t.Errorf("flipped bit in byte %d was not detected", i)
		}
		if _, _, err := readStream(stream[:i]); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("truncated at byte %d: got error %v, want ErrUnexpectedEOF", i, err)
		}
	}
}

// Missing, duplicate, reordered and oversized chunks produce errors that include the offset.
func TestStreamRejectsInvalidChunks(t *testing.T) {
	stream := encodeStream(t, randomBytes(3*maxChunkBytes))
	frames := splitFrames(t, stream)
	header, chunk1, chunk2, chunk3, footer := frames[0], frames[1], frames[2], frames[3], frames[4]
	oversizedChunk := appendFrameHeader(nil, frameChunk, chunkHeaderBytes+maxChunkBytes+1)
	oversizedChunk = setChecksum(append(oversizedChunk, make([]byte, chunkHeaderBytes+maxChunkBytes+1)...))
	emptyChunk := setChecksum(append(appendFrameHeader(nil, frameChunk, chunkHeaderBytes),
		make([]byte, chunkHeaderBytes)...))
	keepAlive := controlFrame(frameKeepAlive)
	tests := []struct {
		name   string
		frames [][]byte
		want   string
	}{
		{"complete", [][]byte{keepAlive, header, keepAlive, chunk1, chunk2, keepAlive, chunk3, footer}, ""},
		{
			"missing",
			[][]byte{header, chunk1, chunk3, footer},
			"snapshot at byte 262144: unexpected chunk offset 524288",
		},
		{
			"duplicate",
			[][]byte{header, chunk1, chunk1, chunk2, chunk3, footer},
			"snapshot at byte 262144: unexpected chunk offset 0",
		},
		{
			"reordered",
			[][]byte{header, chunk2, chunk1, chunk3, footer},
			"snapshot at byte 0: unexpected chunk offset 262144",
		},
		{
			"footer too early",
			[][]byte{header, chunk1, footer},
			"snapshot at byte 262144: footer mismatch: expected 786432 bytes",
		},
		{"no footer", [][]byte{header, chunk1, chunk2, chunk3}, "snapshot is truncated at byte 786432"},
		{"too large", [][]byte{header, oversizedChunk}, "snapshot at byte 0: invalid frame of type 97 and size 262157"},
		{"empty chunk", [][]byte{header, emptyChunk}, "snapshot at byte 0: invalid frame of type 97 and size 12"},
		{"no header", [][]byte{chunk1, chunk2}, "snapshot starts with frame type 97"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			_, _, err := readStream(bytes.Join(test.frames, nil))
			if test.want == "" && err != nil ||
				test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got error %v, want %q", err, test.want)
			}
		})
	}
}

func splitFrames(t *testing.T, b []byte) (frames [][]byte) {
	t.Helper()
	for len(b) > 0 {
		n := 4 + int(binary.LittleEndian.Uint32(b))
		frames, b = append(frames, b[:n]), b[n:]
	}
	return frames
}

// resumedConn simulates a process that was paused past its read deadline while data arrived.
type resumedConn struct {
	net.Conn
	reads int
}

func (*resumedConn) SetReadDeadline(time.Time) error { return nil }

func (c *resumedConn) Read(p []byte) (int, error) {
	if c.reads++; c.reads == 1 {
		return 0, os.ErrDeadlineExceeded
	}
	return len(p), nil
}

func TestIdleTimeoutToleratesProcessPause(t *testing.T) {
	if n, err := withIdleTimeout(&resumedConn{}, time.Second).Read(make([]byte, 8)); n != 8 || err != nil {
		t.Errorf("first Read after a pause = %d, %v; want 8, nil", n, err)
	}
}

// slowReader delays its first Read.
type slowReader struct {
	delay time.Duration
	data  io.Reader
}

func (r *slowReader) Read(p []byte) (int, error) {
	<-time.NewTimer(r.delay).C
	r.delay = 0
	return r.data.Read(p)
}

// A transfer does not time out while application code on either side is slow.
func TestSnapshotToleratesSlowApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		data := randomBytes(1 << 20)
		b.onSnapshot = func(_ context.Context, r io.Reader) error {
			time.Sleep(time.Hour)
			got, err := io.ReadAll(r)
			time.Sleep(time.Hour)
			if !bytes.Equal(got, data) {
				t.Errorf("received data differs: got %d bytes, sent %d", len(got), len(data))
			}
			return err
		}
		start := time.Now()
		if err := a.SendSnapshot(t.Context(), testHeader, &slowReader{time.Hour, bytes.NewReader(data)}); err != nil {
			t.Error(err)
		}
		if elapsed := time.Since(start); elapsed < 2*time.Hour {
			t.Errorf("transfer took %v, want at least 2h", elapsed)
		}
		closeAll(t, a, b)
	})
}

// The receiver times out if the sender's host stops responding.
func TestSnapshotReceiverIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		errc := make(chan error, 1)
		b.onSnapshot = func(_ context.Context, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			errc <- err
			return err
		}
		conn, _ := rawHandshake(t, net, b.peer.Address,
			(&hello{connSnapshot, testCluster, peerA, peerB, 1, ""}).encode())
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		stream := encodeStream(t, randomBytes(2*maxChunkBytes))
		if _, err := conn.Write(stream[:len(stream)-maxChunkBytes]); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		err := <-errc
		if elapsed, want := time.Since(start), b.opts.Limits.Silence; elapsed != want ||
			!strings.Contains(err.Error(), "truncated at byte 262144: no data received for 10s") {
			t.Errorf("failed after %v, want an idle timeout after %v (error: %v)", elapsed, want, err)
		}
		_ = conn.Close()
		closeAll(t, b)
	})
}

// The sender times out if the receiver's host stops responding.
func TestSnapshotSenderIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		listener := net.listen("unresponsive")
		a := net.start(t, peerA, raft.Peer{ID: peerB, Address: "unresponsive"})
		sent := make(chan error, 1)
		go func() { sent <- a.SendSnapshot(t.Context(), testHeader, zeroReader{}) }()
		for range 2 { // one connection for messages and one for the snapshot
			conn, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			_, _ = readHandshake(conn, maxHelloBytes)
			resp := helloResponse{identity: Identity{Cluster: testCluster, ID: peerB}}
			_, _ = conn.Write(resp.encode())
			defer func() { _ = conn.Close() }()
		}
		start := time.Now()
		err := <-sent
		if elapsed, want := time.Since(start), a.opts.Limits.Silence; elapsed != want ||
			!errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("failed after %v, want ErrUnreachable after %v (error: %v)", elapsed, want, err)
		}
		closeAll(t, a)
		_ = listener.Close()
	})
}

// A snapshot is rejected if the Handler returns nil without reading all of its data.
func TestSnapshotReceiverMustReadAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		b.onSnapshot = func(_ context.Context, r io.Reader) error {
			_, err := io.CopyN(io.Discard, r, 1000)
			return err
		}
		var rejected *SnapshotRejectedError
		err := a.SendSnapshot(t.Context(), testHeader, bytes.NewReader(randomBytes(1001)))
		if !errors.As(err, &rejected) || !strings.Contains(rejected.Reason, "read only the first 1000 bytes") {
			t.Errorf("got error %v, want a SnapshotRejectedError at byte 1000", err)
		}
		if err := a.SendSnapshot(t.Context(), testHeader, bytes.NewReader(randomBytes(1000))); err != nil {
			t.Errorf("handler read all data but not EOF: got error %v, want nil", err)
		}
		closeAll(t, a, b)
	})
}

// The sender and receiver in a snapshot header must match the handshake.
func TestSnapshotRejectsForgedSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		b.onSnapshot = func(context.Context, io.Reader) error {
			t.Error("snapshot with a forged sender was delivered")
			return nil
		}
		otherPeer := raft.PeerID{Node: 3}
		conn, _ := rawHandshake(t, net, b.peer.Address,
			(&hello{connSnapshot, testCluster, otherPeer, peerB, 1, ""}).encode())
		go func() { _, _ = conn.Write(encodeStream(t, randomBytes(10))) }()
		f, err := newFrameReader(conn, readBufferBytes, maxResultBytes).next()
		if err != nil || f.kind != frameResult || f.body[0] != 1 ||
			!strings.Contains(string(f.body), "snapshot header (from 1.a to 2.b) does not match") {
			t.Errorf("got frame type %d, body %q, error %v; want a rejection", f.kind, f.body, err)
		}
		_ = conn.Close()
		closeAll(t, b)
	})
}

// A node receives at most maxSnapshots snapshots concurrently and rejects additional ones.
func TestConcurrentSnapshotLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		b.onSnapshot = func(_ context.Context, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			return err
		}
		ctx, cancel := context.WithCancel(t.Context())
		errc := make(chan error, maxSnapshots)
		for range maxSnapshots {
			go func() { errc <- a.SendSnapshot(ctx, testHeader, &slowReader{time.Hour, zeroReader{}}) }()
		}
		synctest.Wait()
		var rejection *HandshakeError
		if err := a.SendSnapshot(ctx, testHeader, zeroReader{}); !errors.As(err, &rejection) ||
			rejection.Code != CodeBusy {
			t.Errorf("got error %v, want CodeBusy", err)
		}
		cancel()
		for range maxSnapshots {
			if err := <-errc; !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		synctest.Wait()
		if err := a.SendSnapshot(t.Context(), testHeader, bytes.NewReader(randomBytes(10))); err != nil {
			t.Errorf("SendSnapshot after the other transfers finished: %v", err)
		}
		closeAll(t, a, b)
	})
}
