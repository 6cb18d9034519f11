package tcp

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/raft"
)

// When a peer stops reading and its queues fill up, only log traffic is dropped. Heartbeats
// overtake the queued Appends, which arrive as a contiguous prefix.
func TestLogTrafficIsDroppedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.open(t, peerA, func(o *Options) {
			o.Limits = Limits{LogMessages: 100, LogBytes: 1 << 20, UrgentMessages: 50, Write: time.Hour}
		})
		a.startWithPeers(t, b.peer)
		blocked, release := make(chan struct{}), make(chan struct{})
		b.onReceive = func([]raft.Message) {
			if blocked != nil {
				close(blocked)
				blocked = nil
				<-release
			}
		}
		receiverBlocked := blocked
		a.sendHeartbeat(peerB, 0)
		<-receiverBlocked
		const appends, wantHeartbeats = 1000, 40
		a.sendHeartbeat(peerB, 0)
		synctest.Wait() // the writer is now blocked, so messages stay queued
		for i := range raft.Index(appends) {
			a.Send([]raft.Message{newAppend(peerA, peerB, i+1, 5000)})
			if i%(appends/wantHeartbeats) == 0 {
				a.sendHeartbeat(peerB, uint64(i)+1)
			}
		}
		synctest.Wait()
		close(release)
		received := b.messages()[2:]
		heartbeats, lastIndex, lastHeartbeatPos := 0, raft.Index(0), 0
		for i, m := range received {
			switch body := m.Body.(type) {
			case raft.Heartbeat:
				heartbeats++
				lastHeartbeatPos = i
			case raft.Append:
				if body.Prev.Index != lastIndex {
					t.Fatalf("got Append with previous index %d, want %d", body.Prev.Index, lastIndex)
				}
				lastIndex++
			}
		}
		if heartbeats != wantHeartbeats {
			t.Errorf("got %d heartbeats, want %d", heartbeats, wantHeartbeats)
		}
		if stats := a.loadStats(); stats.DroppedLog != appends-uint64(lastIndex) || stats.DroppedUrgent != 0 ||
			stats.DroppedLog == 0 {
			t.Errorf("got %d Appends and stats %+v, want all other Appends dropped and no urgent messages dropped",
				lastIndex, stats)
		}
		if overtaken := len(received) - lastHeartbeatPos; overtaken < 50 {
			t.Errorf("last heartbeat overtook %d messages, want at least 50", overtaken)
		}
		closeAll(t, a, b)
	})
}

// A full urgent queue drops its oldest messages, so a peer that was paused receives current ones.
func TestUrgentQueueKeepsNewest(t *testing.T) {
	ps := &peerSender{t: &Transport{opts: Options{Self: peerA}}, wake: make(chan struct{}, 1), writer: &connWriter{}}
	ps.t.opts.Limits = Limits{LogMessages: 10, LogBytes: 10, UrgentMessages: 100}
	const sent = 10_000
	for round := range uint64(sent) {
		ps.push([]raft.Message{{From: peerA, To: peerB, Body: raft.Heartbeat{Round: round}}})
	}
	got, _ := ps.nextBatch(nil, maxBatchBytes)
	if len(got) < 50 || len(got) > 100 {
		t.Fatalf("got %d queued messages, want 50 to 100", len(got))
	}
	for i, m := range got {
		if want := uint64(sent - len(got) + i); bodyAs[raft.Heartbeat](m).Round != want {
			t.Fatalf("message %d of %d is %v, want round %d", i, len(got), m.Body, want)
		}
	}
	if dropped := ps.t.stats.droppedUrgent.Load(); dropped != sent-uint64(len(got)) {
		t.Errorf("got %d dropped and %d queued messages, want %d in total", dropped, len(got), sent)
	}
}

// Messages whose From field is another node are not sent.
func TestSendDropsForgedSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		a.Send([]raft.Message{{From: raft.PeerID{Node: 3}, To: peerB, Body: raft.TimeoutNow{}}})
		m := a.sendHeartbeat(peerB, 1)
		if diff := cmp.Diff([]raft.Message{m}, b.messages()); diff != "" {
			t.Error(diff)
		}
		closeAll(t, a, b)
	})
}

// Messages sent before the first connection are queued, so a node that has just started does not
// lose its first vote.
func TestMessagesAreQueuedUntilConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA, raft.Peer{ID: peerB, Address: peerB.String()})
		var want []raft.Message
		for i := range uint64(2 * maxDisconnectedMessages) {
			m := a.sendHeartbeat(peerB, i)
			want = append(want, m)
		}
		b := net.start(t, peerB)
		time.Sleep(a.opts.Limits.MaxBackoff)
		got := b.messages()
		if len(got) < maxDisconnectedMessages/2 || len(got) > maxDisconnectedMessages {
			t.Fatalf("got %d messages, want between maxDisconnectedMessages/2 and maxDisconnectedMessages", len(got))
		}
		if diff := cmp.Diff(want[len(want)-len(got):], got); diff != "" {
			t.Error(diff)
		}
		closeAll(t, a, b)
	})
}

// A closed peer produces a hint immediately, and another for each refused dial. Backoff limits the
// dial rate.
func TestClosedPeerProducesImmediateHint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		a.sendHeartbeat(peerB, 1)
		time.Sleep(time.Hour)
		closeTime := time.Now()
		closeAll(t, b)
		hints := a.receivedHints()
		if len(hints) == 0 || hints[0].value.Peer != peerB || hints[0].time != closeTime {
			t.Fatalf("got hints %v, want an immediate hint about peerB", hints)
		}
		before := net.dialCount(b.peer.Address)
		time.Sleep(time.Minute)
		dials := net.dialCount(b.peer.Address) - before
		if refused := len(a.receivedHints()) - len(hints); refused != dials {
			t.Errorf("got %d hints, want one for each of %d refused dials", refused, dials)
		}
		if dials < 60 || dials > 140 {
			t.Errorf("got %d dials in a minute, want 60 to 140", dials)
		}
		closeAll(t, a)
	})
}

// A node that only receives from a peer also gets a hint when that peer closes.
func TestHintFromInboundConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA)
		b := net.start(t, peerB, a.peer)
		time.Sleep(time.Hour)
		closeTime := time.Now()
		closeAll(t, b)
		if hints := a.receivedHints(); len(hints) != 1 || hints[0].value.Peer != peerB || hints[0].time != closeTime {
			t.Errorf("got hints %v, want one immediate hint about peerB", hints)
		}
		closeAll(t, a)
	})
}

// A dial whose packets are lost fails after the Connect timeout instead of the kernel's much longer
// one, so a repaired network is detected quickly.
func TestConnectTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials int
		a := newPipeNet().open(t, peerA, func(o *Options) {
			o.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
				dials++
				<-ctx.Done()
				return nil, context.Cause(ctx)
			}
		})
		a.startWithPeers(t, raft.Peer{ID: peerB, Address: peerB.String()})
		time.Sleep(time.Minute)
		synctest.Wait()
		if interval := a.opts.Limits.Connect + a.opts.Limits.MaxBackoff; dials < int(time.Minute/interval) {
			t.Errorf("got %d dials in a minute, want at least one per Connect timeout plus backoff", dials)
		}
		closeAll(t, a)
	})
}

// An inbound connection from a peer interrupts the dial backoff for that peer.
func TestInboundConnectionInterruptsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA, raft.Peer{ID: peerB, Address: peerB.String()})
		time.Sleep(time.Hour)
		synctest.Wait()
		start := time.Now()
		b := net.start(t, peerB, a.peer)
		m := a.sendHeartbeat(peerB, 1)
		if diff := cmp.Diff([]raft.Message{m}, b.messages()); diff != "" || time.Now() != start {
			t.Errorf("delivery took %v, want no delay; messages (-want +got):\n%s", time.Since(start), diff)
		}
		closeAll(t, a, b)
	})
}

// When a peer's address changes, the new address is dialed immediately and the old one is
// abandoned.
func TestNewAddressIsDialedImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA, raft.Peer{ID: peerB, Address: "old"})
		time.Sleep(time.Hour)
		b := net.start(t, peerB)
		start := time.Now()
		a.SetPeers([]raft.Peer{a.peer, b.peer})
		m := a.sendHeartbeat(peerB, 1)
		if diff := cmp.Diff([]raft.Message{m}, b.messages()); diff != "" || time.Now() != start {
			t.Errorf("delivery took %v, want no delay; messages (-want +got):\n%s", time.Since(start), diff)
		}
		before := net.dialCount("old")
		time.Sleep(time.Hour)
		if n := net.dialCount("old") - before; n > 0 {
			t.Errorf("got %d more dials to the old address, want 0", n)
		}
		closeAll(t, a, b)
	})
}

// Two nodes that have both moved connect in both directions once either has the other's address.
// A wrong suggestion neither delivers a message to another node nor hides the listed address.
func TestMovedPeersConnectAtSuggestedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		a := net.start(t, peerA, raft.Peer{ID: peerB, Address: "old b"})
		b := net.start(t, peerB, raft.Peer{ID: peerA, Address: "old a"})
		peerC := raft.PeerID{Node: 3, Incarnation: 0xc}
		a.SetPeers([]raft.Peer{{ID: peerB, Address: "old b"}, {ID: peerC, Address: peerC.String()}})
		a.SuggestAddress(peerC, b.peer.Address)
		time.Sleep(time.Minute)
		c := net.start(t, peerC)
		a.SuggestAddress(peerB, c.peer.Address)
		time.Sleep(time.Minute)
		a.sendHeartbeat(peerB, 1)
		toC := a.sendHeartbeat(peerC, 1)
		if diff := cmp.Diff([]raft.Message{toC}, c.messages()); diff != "" {
			t.Errorf("messages after wrong suggestions (-want +got):\n%s", diff)
		}

		a.SuggestAddress(peerB, b.peer.Address)
		b.sendHeartbeat(peerA, 1)
		time.Sleep(time.Minute)
		if toA, toB := len(a.messages()), len(b.messages()); toA != 1 || toB != 1 {
			t.Errorf("a received %d messages and b %d, want 1 each", toA, toB)
		}
		if address, connected := b.PeerAddress(peerA); address != a.peer.Address || !connected {
			t.Errorf("PeerAddress = %q, %t; want %q, true", address, connected, a.peer.Address)
		}
		closeAll(t, a, b, c)
	})
}

// A disconnect caused by a configuration change produces no hint on either side.
func TestPeerRemovalProducesNoHint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		b.SetPeers([]raft.Peer{a.peer})
		a.sendHeartbeat(peerB, 1)
		b.sendHeartbeat(peerA, 1)
		if len(a.messages()) != 1 || len(b.messages()) != 1 {
			t.Fatal("nodes are not connected")
		}
		a.SetPeers(nil)
		time.Sleep(time.Minute)
		for _, nd := range []*node{a, b} {
			if hints := nd.receivedHints(); len(hints) > 0 {
				t.Errorf("node %v got hints %v, want none", nd.peer.ID, hints)
			}
		}
		closeAll(t, a, b)
	})
}

// The connection to a paused process with a full socket is closed after the Write timeout.
func TestWriteTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := newPipeNet()
		listener := pipes.listen("stopped")
		var conns []net.Conn
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				conns = append(conns, conn)
				_, _ = readHandshake(conn, maxHelloBytes)
				resp := helloResponse{identity: Identity{Cluster: testCluster, ID: peerB}}
				_, _ = conn.Write(resp.encode())
			}
		}()
		a := pipes.start(t, peerA, raft.Peer{ID: peerB, Address: "stopped"})
		synctest.Wait()
		start := time.Now()
		a.sendHeartbeat(peerB, 1)
		time.Sleep(a.opts.Limits.Write)
		hints := a.receivedHints()
		if len(hints) != 1 || hints[0].time.Sub(start) != a.opts.Limits.Write {
			t.Errorf("got hints %v, want one after the Write timeout", hints)
		}
		closeAll(t, a)
		_ = listener.Close()
		<-done
		for _, conn := range conns {
			_ = conn.Close()
		}
	})
}

// A snapshot with a blocked receiver does not delay other messages.
func TestSnapshotDoesNotBlockHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.start(t, peerB)
		a := net.start(t, peerA, b.peer)
		release := make(chan struct{})
		b.onSnapshot = func(_ context.Context, r io.Reader) error {
			<-release
			_, err := io.Copy(io.Discard, r)
			return err
		}
		sent := make(chan error, 1)
		go func() { sent <- a.SendSnapshot(t.Context(), testHeader, io.LimitReader(zeroReader{}, 10<<20)) }()
		time.Sleep(time.Minute)
		m := a.sendHeartbeat(peerB, 1)
		if diff := cmp.Diff([]raft.Message{m}, b.messages()); diff != "" {
			t.Error(diff)
		}
		close(release)
		if err := <-sent; err != nil {
			t.Error(err)
		}
		closeAll(t, a, b)
	})
}

func TestQueue(t *testing.T) {
	var q queue
	next, want := uint64(0), uint64(0)
	push := func(n int) {
		for range n {
			q.push(&raft.Message{Body: raft.Heartbeat{Round: next}}, 3)
			next++
		}
	}
	pop := func(n int) {
		t.Helper()
		for range n {
			m, size := q.pop()
			if got := bodyAs[raft.Heartbeat](m).Round; got != want || size != 3 {
				t.Fatalf("got round %d with size %d, want round %d with size 3", got, size, want)
			}
			want++
		}
	}
	for range 1000 {
		push(7)
		pop(5)
		push(1)
		pop(3)
	}
	push(100)
	q.dropOldest(40)
	want += 40
	if q.len() != 60 || q.bytes != 180 {
		t.Errorf("got %d messages and %d bytes, want 60 and 180", q.len(), q.bytes)
	}
	pop(60)
	if cap(q.items) > 512 {
		t.Errorf("got capacity %d for at most 100 messages, want at most 512", cap(q.items))
	}
}

type transportStats struct{ DroppedLog, DroppedUrgent uint64 }

// loadStats returns the current counter values.
func (t *Transport) loadStats() transportStats {
	return transportStats{DroppedLog: t.stats.droppedLog.Load(), DroppedUrgent: t.stats.droppedUrgent.Load()}
}
