package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/raft"
)

// rawHandshake dials a node, sends the encoded hello raw, and returns the open connection and the
// response.
func rawHandshake(t *testing.T, n *pipeNet, name string, raw []byte) (net.Conn, helloResponse) {
	t.Helper()
	conn, err := n.dial(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(raw); err != nil {
		t.Fatalf("write hello: %v", err)
	}
	body, err := readHandshake(conn, maxResponseBytes)
	if err != nil {
		t.Fatalf("read response: %v", err)
	}
	resp, err := decodeHelloResponse(body)
	if err != nil {
		t.Fatal(err)
	}
	return conn, resp
}

// Messages from a wiped or foreign node are never delivered, and the reason for the rejection is
// returned and logged.
func TestHandshakeRejectsMismatch(t *testing.T) {
	otherVersion := (&hello{kind: connMessages, cluster: testCluster, from: peerA, to: peerB, bootID: 1}).encode()
	binary.LittleEndian.PutUint16(otherVersion[len(magic):], version+1)
	tests := []struct {
		name  string
		hello hello
		raw   []byte
		want  Code
	}{
		{"cluster", hello{connMessages, otherCluster, peerA, peerB, 1, ""}, nil, CodeClusterMismatch},
		{
			"incarnation",
			hello{connMessages, testCluster, peerA, raft.PeerID{Node: 2, Incarnation: 0xbad}, 1, ""},
			nil,
			CodeIdentityMismatch,
		},
		{
			"node",
			hello{connMessages, testCluster, peerA, raft.PeerID{Node: 3, Incarnation: 0xb}, 1, ""},
			nil,
			CodeIdentityMismatch,
		},
		{"no sender", hello{connMessages, testCluster, raft.PeerID{}, peerB, 1, ""}, nil, CodeBadHello},
		{
			"snapshot from another cluster",
			hello{connSnapshot, otherCluster, peerA, peerB, 1, ""},
			nil,
			CodeClusterMismatch,
		},
		{"version", hello{}, otherVersion, CodeVersionMismatch},
		{"valid", hello{connMessages, testCluster, peerA, peerB, 1, ""}, nil, codeOK},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newPipeNet()
				b := net.start(t, peerB)
				raw := test.raw
				if raw == nil {
					raw = test.hello.encode()
				}
				conn, resp := rawHandshake(t, net, b.peer.Address, raw)
				if resp.code != test.want {
					t.Errorf("got code %d (%s), want %d", resp.code, resp.reason, test.want)
				}
				m := raft.Message{Term: 1, Body: raft.Vote{}}
				frame, _ := appendMessage(nil, &m)
				_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
				_, _ = conn.Write(frame)
				if got, want := len(b.messages()), test.want; (got > 0) != (want == codeOK) {
					t.Errorf("got %d delivered messages, want delivery only after a successful handshake", got)
				}
				if test.want != codeOK &&
					b.countLogLines("rejected connection", fmt.Sprintf("code=%d", test.want)) != 1 {
					t.Errorf("want one logged rejection, got log:\n%s", b.log.String())
				}
				_ = conn.Close()
				closeAll(t, b)
			})
		})
	}
}

func TestMisdirectedDialerIsReported(t *testing.T) {
	predecessor := raft.PeerID{Node: 2, Incarnation: 0xbad}
	tests := []struct {
		name  string
		hello hello
		want  []Caller
	}{
		{"cluster", hello{connMessages, otherCluster, peerA, peerB, 1, "a:1"}, []Caller{{otherCluster, peerA, "a:1"}}},
		{"peer", hello{connMessages, testCluster, peerA, predecessor, 1, "a:1"}, []Caller{{testCluster, peerA, "a:1"}}},
		{"match", hello{connMessages, testCluster, peerA, peerB, 1, "a:1"}, nil},
		{"snapshot", hello{connSnapshot, otherCluster, peerA, peerB, 1, "a:1"}, nil},
		{"probe", hello{connProbe, otherCluster, peerA, peerB, 1, "a:1"}, nil},
		{"rpc", hello{connRPC, otherCluster, peerA, peerB, 1, "a:1"}, nil},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newPipeNet()
				var got []Caller
				b := net.open(t, peerB,
					func(o *Options) { o.Events.Misdirected = func(a Caller) { got = append(got, a) } })
				conn, _ := rawHandshake(t, net, b.peer.Address, test.hello.encode())
				_ = conn.Close()
				closeAll(t, b)
				if diff := cmp.Diff(test.want, got); diff != "" {
					t.Errorf("events (-want +got):\n%s", diff)
				}
			})
		})
	}
}

// A node that dials an old incarnation of a peer is rejected, logs the reason, and delivers no
// messages to the new incarnation.
func TestOldIncarnationIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		wiped := net.start(t, raft.PeerID{Node: 2, Incarnation: 0xc})
		a := net.start(t, peerA, raft.Peer{ID: peerB, Address: wiped.peer.Address})
		a.sendHeartbeat(peerB, 1)
		time.Sleep(time.Minute)
		if got := wiped.messages(); len(got) > 0 {
			t.Errorf("new incarnation received %v, want no messages", got)
		}
		reason := "wrong peer: dialed 2.b, but reached 2.c"
		if n := wiped.countLogLines("rejected connection", reason); n < 1 || n > 3 {
			t.Errorf("listener logged the rejection %d times in a minute, want 1 to 3:\n%s", n, wiped.log.String())
		}
		if n := a.countLogLines("cannot reach peer", reason); n < 1 || n > 3 {
			t.Errorf("dialer logged the rejection %d times in a minute, want 1 to 3:\n%s", n, a.log.String())
		}
		if _, rejections := a.events(); len(rejections) == 0 || rejections[0].Code != CodeIdentityMismatch ||
			rejections[0].By.ID != wiped.peer.ID {
			t.Errorf("got Refused events %+v, want CodeIdentityMismatch from the new incarnation", rejections)
		}
		closeAll(t, a, wiped)
	})
}

// If two running processes have the same PeerID, the second is rejected. Both the listener and the
// rejected process receive an event.
func TestCloneIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA)
		b := net.open(t, peerB, func(o *Options) { o.Boot = 1 })
		b.startWithPeers(t, a.peer)
		first := b.sendHeartbeat(peerA, 1)
		if diff := cmp.Diff([]raft.Message{first}, a.messages()); diff != "" {
			t.Fatal(diff)
		}
		clone := net.open(t, peerB, func(o *Options) {
			o.Boot = 2
			o.Listener = net.listen("elsewhere")
		})
		clone.startWithPeers(t, a.peer)
		clone.sendHeartbeat(peerA, 666)
		time.Sleep(10 * time.Second)
		second := b.sendHeartbeat(peerA, 2)
		if diff := cmp.Diff([]raft.Message{first, second}, a.messages()); diff != "" {
			t.Error(diff)
		}
		if clones, _ := a.events(); len(clones) == 0 || clones[0].Peer != peerB ||
			clones[0].Boot != 1 || clones[0].Second != 2 {
			t.Errorf("got Clone events %+v, want peerB with boot IDs 1 and 2", clones)
		}
		if _, rejections := clone.events(); len(rejections) == 0 || rejections[0].Code != CodeClone {
			t.Errorf("got Refused events %+v, want CodeClone", rejections)
		}
		if hints := a.receivedHints(); len(hints) > 0 {
			t.Errorf("got hints %v for a running peer, want none", hints)
		}
		closeAll(t, a, b, clone)
	})
}

// A clone that dials the node it was copied from is detected.
func TestCloneOfListenerIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA)
		conn, got := rawHandshake(t, net, a.peer.Address,
			(&hello{connMessages, testCluster, peerA, peerA, a.opts.Boot + 1, ""}).encode())
		if clones, _ := a.events(); got.code != CodeClone || len(clones) != 1 {
			t.Errorf("got code %d (%s) and Clone events %+v, want CodeClone and one event",
				got.code, got.reason, clones)
		}
		_ = conn.Close()
		conn, got = rawHandshake(t, net, a.peer.Address,
			(&hello{connMessages, testCluster, peerA, peerA, a.opts.Boot, ""}).encode())
		if clones, _ := a.events(); got.code != CodeIdentityMismatch || len(clones) != 1 {
			t.Errorf("same boot ID: got code %d (%s) and Clone events %+v, want CodeIdentityMismatch and no new event",
				got.code, got.reason, clones)
		}
		_ = conn.Close()
		closeAll(t, a)
	})
}

// The stale connection of a dead process does not respond to pings, so the restarted process is
// accepted after the CloneCheck timeout.
func TestCloneCheckAllowsRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA)
		staleConn, _ := rawHandshake(t, net, a.peer.Address,
			(&hello{connMessages, testCluster, peerB, peerA, 1, ""}).encode())
		// The remote kernel still accepts data.
		go func() { _, _ = io.Copy(io.Discard, staleConn) }()
		start := time.Now()
		newConn, got := rawHandshake(t, net, a.peer.Address,
			(&hello{connMessages, testCluster, peerB, peerA, 2, ""}).encode())
		if clones, _ := a.events(); got.code != codeOK || len(clones) > 0 {
			t.Errorf("got code %d (%s) and Clone events %+v, want codeOK and no events", got.code, got.reason, clones)
		}
		if elapsed, want := time.Since(start), a.opts.Limits.CloneCheck; elapsed != want {
			t.Errorf("handshake took %v, want %v", elapsed, want)
		}
		m := raft.Message{From: peerB, To: peerA, Term: 1, Body: raft.TimeoutNow{}}
		frame, _ := appendMessage(nil, &m)
		_, _ = newConn.Write(frame)
		if diff := cmp.Diff([]raft.Message{m}, a.messages()); diff != "" {
			t.Error(diff)
		}
		_, _ = staleConn.Close(), newConn.Close()
		closeAll(t, a)
	})
}

// Probe works before Start, so that a bootstrapping node can learn the incarnation of every listed
// node, and whether that node's log is empty.
func TestProbeReturnsIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		prober := net.open(t, peerA, nil)
		b := net.open(t, peerB, func(o *Options) { o.Boot = 7 })
		want := Identity{Cluster: testCluster, ID: peerB, Boot: 7}
		got, err := prober.Probe(t.Context(), b.peer.Address)
		if err != nil || cmp.Diff(want, got) != "" {
			t.Errorf("Probe before SetStatus (-want +got):\n%v\nerror: %v", cmp.Diff(want, got), err)
		}
		want.Status = Status{Empty: true, Detail: []byte("2 of 3")}
		b.SetStatus(want.Status)
		got, err = prober.Probe(t.Context(), b.peer.Address)
		if err != nil || cmp.Diff(want, got) != "" {
			t.Errorf("Probe after SetStatus (-want +got):\n%v\nerror: %v", cmp.Diff(want, got), err)
		}
		b.SetPeers([]raft.Peer{prober.peer})
		b.SetPeers(nil)
		b.SetStatus(want.Status)
		if got, err := prober.Probe(t.Context(), b.peer.Address); err != nil || got.Status.Empty {
			t.Errorf("Probe after SetPeers = %+v, %v; want a status that is not Empty", got, err)
		}
		foreign := net.open(t, raft.PeerID{Node: 3}, func(o *Options) { o.Cluster = otherCluster })
		if got, err := prober.Probe(t.Context(), foreign.peer.Address); err != nil || got.Cluster != otherCluster {
			t.Errorf("Probe of another cluster = %+v, %v; want otherCluster", got, err)
		}
		if _, err := prober.Probe(t.Context(), "nowhere"); !errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("Probe of an unknown address: got error %v, want ErrUnreachable", err)
		}
		closeAll(t, prober, b, foreign)
	})
}

// A node rejects message connections before Start, and receives messages soon after it.
func TestConnectionsRejectedBeforeStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.open(t, peerB, nil)
		a := net.start(t, peerA, b.peer)
		time.Sleep(time.Second)
		if _, rejections := a.events(); len(rejections) == 0 || rejections[0].Code != CodeNotReady {
			t.Errorf("got Refused events %+v, want CodeNotReady", rejections)
		}
		b.startWithPeers(t)
		m := a.sendHeartbeat(peerB, 1)
		time.Sleep(a.opts.Limits.MaxBackoff)
		if diff := cmp.Diff([]raft.Message{m}, b.messages()); diff != "" {
			t.Error(diff)
		}
		closeAll(t, a, b)
	})
}

// Connections that never send a hello are limited in number and block real peers only until the
// handshake timeout.
func TestPendingHandshakeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA)
		const numConns = 1000
		closed := 0
		for range numConns {
			conn, err := net.dial(t.Context(), a.peer.Address)
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				_, _ = io.Copy(io.Discard, conn)
				a.withLock(func() { closed++ })
			}()
		}
		synctest.Wait()
		a.withLock(func() {
			if closed != numConns-maxHandshakes {
				t.Errorf("%d of %d connections were closed immediately, want all but %d",
					closed, numConns, maxHandshakes)
			}
		})
		time.Sleep(a.opts.Limits.Handshake + 2*time.Second)
		b := net.start(t, peerB, a.peer)
		m := b.sendHeartbeat(peerA, 1)
		if diff := cmp.Diff([]raft.Message{m}, a.messages()); diff != "" {
			t.Error(diff)
		}
		if n := a.countLogLines("rejected connection"); n > 4 {
			t.Errorf("got %d logged rejections, want at most 4", n)
		}
		closeAll(t, a, b)
	})
}

// A malformed handshake or frame closes the connection and has no other effect.
func TestMalformedInputClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA)
		conn, err := net.dial(t.Context(), a.peer.Address)
		if err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = conn.Write([]byte("GET / HTTP/1.1\r\nHost: a\r\n\r\n")) }()
		if b, err := io.ReadAll(conn); len(b) > 0 || err != nil {
			t.Errorf("got response %q, error %v; want a clean close without a response", b, err)
		}
		_ = conn.Close()
		if a.countLogLines("rejected connection", "GET / HT") != 1 {
			t.Errorf("want one logged rejection, got log:\n%s", a.log.String())
		}
		for _, bad := range [][]byte{
			{0, 0, 0, 0, 1}, // zero length
			{255, 255, 255, 255, byte(frameHeartbeat)}, // 4 GiB
			{2, 0, 0, 0, byte(frameHeartbeat), 7},      // too short
			{1, 0, 0, 0, 200},                          // unknown type
			{1, 0, 0, 0, byte(framePing)},              // wrong direction
		} {
			conn, _ := rawHandshake(t, net, a.peer.Address,
				(&hello{connMessages, testCluster, peerB, peerA, 1, ""}).encode())
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			_, _ = conn.Write(bad)
			if b, err := io.ReadAll(conn); len(b) > 0 || err != nil {
				t.Errorf("frame %v: got response %q, error %v; want a clean close without a response", bad, b, err)
			}
			_ = conn.Close()
		}
		if n := a.countLogLines("closed inbound peer connection", "bad frame"); n != 5 {
			t.Errorf("got %d logged bad frames, want 5:\n%s", n, a.log.String())
		}
		if hints := a.receivedHints(); len(hints) > 0 {
			t.Errorf("got hints %v after bad frames, want none", hints)
		}
		closeAll(t, a)
	})
}
