package tcp

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/lockd/lockd/raft"
)

// FuzzFrames checks that any input decodes to messages or an error, and that each decoded message
// encodes to the same bytes.
func FuzzFrames(f *testing.F) {
	var all []byte
	for _, body := range wireBodies {
		b := mustEncode(f, sampleMessage(body))
		f.Add(b)
		all = append(all, b...)
	}
	f.Add(all)
	f.Add(controlFrame(framePing))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := newFrameReader(bytes.NewReader(b), readBufferBytes, maxFrameBytes)
		for offset := 0; ; {
			frame, err := r.next()
			if err != nil {
				return
			}
			start := offset
			offset += frameHeaderBytes + len(frame.body)
			m, err := decodeMessage(frame)
			if err != nil {
				if !errors.Is(err, errFrame) {
					t.Fatalf("error %v does not wrap errFrame", err)
				}
				return
			}
			if encoded := mustEncode(t, m); !bytes.Equal(encoded, b[start:offset]) {
				t.Fatalf("re-encoding %x produced %x", b[start:offset], encoded)
			}
		}
	})
}

// FuzzHandshake checks that any input decodes to a hello, a response or an error, and that decoded
// values encode to the same bytes.
func FuzzHandshake(f *testing.F) {
	h := hello{kind: connMessages, cluster: testCluster, from: peerA, to: peerB, bootID: 1, address: "host:7401"}
	f.Add(h.encode())
	resp := helloResponse{
		code:     CodeClusterMismatch,
		reason:   "reason",
		identity: Identity{Cluster: testCluster, ID: peerB, Status: Status{Detail: []byte("x")}},
	}
	f.Add(resp.encode())
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		body, err := readHandshake(bytes.NewReader(b), max(maxHelloBytes, maxResponseBytes))
		if err != nil {
			return
		}
		if h, err := decodeHello(body); err == nil && !bytes.HasPrefix(b, h.encode()) {
			t.Errorf("re-encoding hello %+v produced different bytes", h)
		}
		if resp, err := decodeHelloResponse(body); err == nil && !bytes.HasPrefix(b, resp.encode()) {
			t.Errorf("re-encoding response %+v produced different bytes", resp)
		}
	})
}

// FuzzSnapshotStream checks that any input decodes to a complete snapshot or an error, and that the
// data is never larger than the input.
func FuzzSnapshotStream(f *testing.F) {
	for _, size := range []int{0, 1, 1000} {
		f.Add(encodeStream(f, randomBytes(size)))
	}
	f.Add(appendHeader(controlFrame(frameKeepAlive), testHeader))
	f.Fuzz(func(t *testing.T, b []byte) {
		header, data, err := readStream(b)
		if err != nil {
			return
		}
		if len(data) > len(b) {
			t.Errorf("decoded %d bytes of data from %d bytes of input", len(data), len(b))
		}
		var encoded bytes.Buffer
		if err := writeStream(&encoded, header, bytes.NewReader(data)); err != nil {
			t.Fatal(err)
		}
		gotHeader, gotData, err := readStream(encoded.Bytes())
		if err != nil || !bytes.Equal(gotData, data) || gotHeader.Mark.Position != header.Mark.Position {
			t.Errorf("snapshot changed in a round trip (error: %v)", err)
		}
	})
}

// FuzzSnapshotResult checks that the sender of a snapshot reports success only if the input
// contains an acceptance, and that it treats EOF as an unreachable peer.
func FuzzSnapshotResult(f *testing.F) {
	f.Add(append(controlFrame(frameKeepAlive), encodeResult(nil)...))
	f.Add(encodeResult(errors.New("no")))
	f.Fuzz(func(t *testing.T, b []byte) {
		accepted := bytes.Contains(b, encodeResult(nil))
		if err := readResult(bytes.NewReader(b), raft.PeerID{Node: 1}); err == nil && !accepted {
			t.Errorf("input %x was treated as an acceptance", b)
		} else if err != nil && errors.Is(err, io.EOF) && !errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("got error %v at EOF, want ErrUnreachable", err)
		}
	})
}
