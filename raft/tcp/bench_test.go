package tcp

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// benchNode replies to every heartbeat and acknowledges the last Append of each received batch.
type benchNode struct {
	*Transport
	replies chan raft.Message
	batches int
}

func (n *benchNode) Receive(ms []raft.Message) {
	n.batches++
	var last raft.Message
	for _, m := range ms {
		switch body := m.Body.(type) {
		case raft.Heartbeat:
			n.Send([]raft.Message{{From: m.To, To: m.From, Term: m.Term, Body: raft.HeartbeatReply{Round: body.Round}}})
		case raft.Append:
			last = raft.Message{
				From: m.To,
				To:   m.From,
				Term: m.Term,
				Body: raft.AppendReply{OK: true, Match: body.Prev.Index + raft.Index(len(body.Entries))},
			}
		default:
			n.replies <- m
		}
	}
	if last.Body != nil {
		n.Send([]raft.Message{last})
	}
}

func (*benchNode) ReceiveSnapshot(_ context.Context, _ raft.SnapshotHeader, r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func (*benchNode) Hint(raft.Hint) {}

func newBenchPair(b *testing.B) (local, remote *benchNode) {
	b.Helper()
	var peers []raft.Peer
	nodes := make([]*benchNode, 2)
	for i, id := range []raft.PeerID{peerA, peerB} {
		tr, err := New(Options{Cluster: testCluster, Self: id, Listen: "127.0.0.1:0"})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = tr.Close() })
		nodes[i] = &benchNode{Transport: tr, replies: make(chan raft.Message, 1<<16)}
		peers = append(peers, raft.Peer{ID: id, Address: tr.Addr().String()})
	}
	for _, n := range nodes {
		if err := n.Start(n); err != nil {
			b.Fatal(err)
		}
		n.SetPeers(peers)
	}
	nodes[0].Send([]raft.Message{{From: peerA, To: peerB, Term: 1, Body: raft.Heartbeat{}}})
	<-nodes[0].replies
	return nodes[0], nodes[1]
}

// BenchmarkRoundTrip measures the latency of one heartbeat and its reply.
func BenchmarkRoundTrip(b *testing.B) {
	local, _ := newBenchPair(b)
	ms := []raft.Message{{From: peerA, To: peerB, Term: 1, Body: raft.Heartbeat{Round: 1}}}
	latencies := make([]time.Duration, 0, 1<<20)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		start := time.Now()
		local.Send(ms)
		<-local.replies
		latencies = append(latencies, time.Since(start))
	}
	b.StopTimer()
	slices.Sort(latencies)
	b.ReportMetric(float64(latencies[len(latencies)/2].Nanoseconds())/1e3, "p50-µs")
	b.ReportMetric(float64(latencies[len(latencies)*99/100].Nanoseconds())/1e3, "p99-µs")
}

// BenchmarkStream measures the throughput of pipelined, acknowledged Appends. Each operation is one
// 128-byte entry.
func BenchmarkStream(b *testing.B) {
	for _, batch := range []int{1, 64} {
		b.Run(map[int]string{1: "batch=1", 64: "batch=64"}[batch], func(b *testing.B) {
			benchStream(b, batch)
		})
	}
}

func benchStream(b *testing.B, batch int) {
	b.Helper()
	local, remote := newBenchPair(b)
	const dataBytes, window = 128, 8 << 10
	total := (b.N/batch + 1) * batch
	ringSize := min(total, 1<<16/batch*batch)
	entries := make([]raft.Entry, ringSize)
	for i := range entries {
		entries[i] = raft.NewEntry(raft.Position{Index: raft.Index(i + 1), Term: 1},
			raft.KindCommand, make([]byte, dataBytes))
	}
	bodies := make([]raft.Body, ringSize/batch)
	for i := range bodies {
		prev := raft.Position{Index: raft.Index(i * batch), Term: 1}
		bodies[i] = raft.Append{Prev: prev, Entries: entries[i*batch : (i+1)*batch]}
	}
	ms := make([]raft.Message, 1)
	b.SetBytes(int64(dataBytes + raft.EntryHeaderBytes))
	b.ReportAllocs()
	b.ResetTimer()
	inFlight, acked := 0, 0
	for sent := 0; sent < total; sent += batch {
		for inFlight >= window {
			inFlight -= ackedEntries(<-local.replies, &acked, ringSize)
		}
		ms[0] = raft.Message{From: peerA, To: peerB, Term: 1, Body: bodies[sent/batch%len(bodies)]}
		local.Send(ms)
		inFlight += batch
	}
	for inFlight > 0 {
		inFlight -= ackedEntries(<-local.replies, &acked, ringSize)
	}
	b.StopTimer()
	if dropped := local.loadStats().DroppedLog; dropped > 0 {
		b.Errorf("got %d dropped messages, want 0", dropped)
	}
	b.ReportMetric(float64(total)/float64(remote.batches), "entries/receive")
}

// ackedEntries returns the number of entries that m newly acknowledges, and updates *acked. Indexes
// wrap around at ringSize.
func ackedEntries(m raft.Message, acked *int, ringSize int) int {
	match := int(bodyAs[raft.AppendReply](m).Match)
	n := (match - *acked + ringSize) % ringSize
	if n == 0 {
		n = ringSize
	}
	*acked = match % ringSize
	return n
}

// BenchmarkSnapshot measures the throughput of a 64 MiB snapshot.
func BenchmarkSnapshot(b *testing.B) {
	const size = 64 << 20
	local, _ := newBenchPair(b)
	b.SetBytes(size)
	b.ReportAllocs()
	for range b.N {
		if err := local.SendSnapshot(b.Context(), testHeader, io.LimitReader(zeroReader{}, size)); err != nil {
			b.Fatal(err)
		}
	}
}
