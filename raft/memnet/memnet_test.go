package memnet_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memnet"
	"github.com/lockd/lockd/raft/rafttest"
)

func TestConformance(t *testing.T) {
	rafttest.TestTransport(t, func(*testing.T) rafttest.OpenTransport {
		net := memnet.New(1)
		return func(_ *testing.T, id raft.PeerID) (raft.Transport, string) { return net.Transport(id), "" }
	})
}

// recorder is a raft.Handler that records its calls.
type recorder struct {
	mu          sync.Mutex // guards the fields below
	rounds      []uint64
	hints       []raft.Hint
	snapshotErr error // result of reading the last snapshot
}

func (rec *recorder) Receive(ms []raft.Message) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	for _, m := range ms {
		if heartbeat, ok := m.Body.(raft.Heartbeat); ok {
			rec.rounds = append(rec.rounds, heartbeat.Round)
		}
	}
}

func (rec *recorder) ReceiveSnapshot(_ context.Context, _ raft.SnapshotHeader, r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.snapshotErr = err
	return err
}

func (rec *recorder) Hint(h raft.Hint) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.hints = append(rec.hints, h)
}

// received waits until all goroutines in the bubble are blocked and returns the recorded data.
func (rec *recorder) received() (rounds []uint64, hints []raft.Hint, snapshotErr error) {
	synctest.Wait()
	rec.mu.Lock()
	defer rec.mu.Unlock()
	return slices.Clone(rec.rounds), slices.Clone(rec.hints), rec.snapshotErr
}

var nodeA, nodeB = raft.PeerID{Node: 1}, raft.PeerID{Node: 2}

// startPair starts the transports of nodes a and b and makes them peers.
func startPair(t *testing.T, net *memnet.Network) (trA, trB *memnet.Transport, recA, recB *recorder) {
	t.Helper()
	trA, trB, recA, recB = net.Transport(nodeA), net.Transport(nodeB), &recorder{}, &recorder{}
	for tr, h := range map[*memnet.Transport]*recorder{trA: recA, trB: recB} {
		if err := tr.Start(h); err != nil {
			t.Fatal(err)
		}
		tr.SetPeers([]raft.Peer{{ID: nodeA}, {ID: nodeB}})
	}
	return trA, trB, recA, recB
}

func sendHeartbeats(tr *memnet.Transport, n uint64) {
	for round := range n {
		tr.Send([]raft.Message{{From: nodeA, To: nodeB, Body: raft.Heartbeat{Round: round}}})
	}
}

func TestLinkFaults(t *testing.T) {
	const n = 1000
	tests := []struct {
		name     string
		link     memnet.Link
		min, max int
		ordered  bool
	}{
		{"healthy", memnet.Link{}, n, n, true},
		{"cut", memnet.Link{Cut: true}, 0, 0, true},
		{"drop", memnet.Link{Drop: 0.3}, 600, 800, true},
		{"duplicate", memnet.Link{Duplicate: 0.3}, 1200, 1400, true},
		{"delay", memnet.Link{MinDelay: time.Second, MaxDelay: time.Second}, n, n, false},
		{"jitter", memnet.Link{MinDelay: time.Millisecond, MaxDelay: time.Second}, n, n, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := memnet.New(7)
				trA, trB, _, recB := startPair(t, net)
				net.SetLink(nodeA, nodeB, test.link)
				sendHeartbeats(trA, n)
				if earlyRounds, _, _ := recB.received(); test.link.MinDelay > 0 && len(earlyRounds) > 0 {
					t.Errorf("%d messages arrived before MinDelay, want 0", len(earlyRounds))
				}
				time.Sleep(test.link.MaxDelay)
				rounds, _, _ := recB.received()
				if got := len(rounds); got < test.min || got > test.max {
					t.Errorf("%d of %d messages arrived, want %d to %d", got, n, test.min, test.max)
				}
				inversions := 0
				for i := 1; i < len(rounds); i++ {
					if rounds[i] < rounds[i-1] {
						inversions++
					}
				}
				if test.ordered && inversions > 0 {
					t.Errorf("%d messages arrived out of order, want 0", inversions)
				}
				if test.name == "jitter" && inversions == 0 {
					t.Error("jitter did not reorder any messages")
				}
				_, _ = trA.Close(), trB.Close()
			})
		})
	}
}

func TestCutIsOneWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New(1)
		trA, trB, recA, recB := startPair(t, net)
		net.SetLink(nodeB, nodeA, memnet.Link{Cut: true})
		sendHeartbeats(trA, 1)
		trB.Send([]raft.Message{{From: nodeB, To: nodeA, Body: raft.Heartbeat{}}})
		roundsAtA, _, _ := recA.received()
		roundsAtB, _, _ := recB.received()
		if len(roundsAtA) != 0 || len(roundsAtB) != 1 {
			t.Errorf("got %d messages over the cut direction and %d over the other, want 0 and 1",
				len(roundsAtA), len(roundsAtB))
		}
		net.Crash(nodeB)
		if _, hints, _ := recA.received(); len(hints) != 0 {
			t.Errorf("got hints %v over a cut link, want none", hints)
		}
		_, _ = trA.Close(), trB.Close()
	})
}

func TestCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New(1)
		trA, trB, recA, recB := startPair(t, net)
		net.Crash(nodeB)
		sendHeartbeats(trA, 1)
		if _, hints, _ := recA.received(); len(hints) != 1 || hints[0].Peer != nodeB {
			t.Errorf("after a crash: got hints %v, want one for the crashed node", hints)
		}
		if rounds, _, _ := recB.received(); len(rounds) != 0 {
			t.Error("a crashed node received a message")
		}
		if err := trB.Start(recB); !errors.Is(err, memnet.ErrClosed) {
			t.Errorf("Start after a crash: got %v, want ErrClosed", err)
		}
		restarted, restartedRec := net.Transport(nodeB), &recorder{}
		if err := restarted.Start(restartedRec); err != nil {
			t.Fatal(err)
		}
		sendHeartbeats(trA, 1)
		if rounds, _, _ := restartedRec.received(); len(rounds) != 1 {
			t.Errorf("restarted node received %d messages, want 1", len(rounds))
		}
		_, _, _ = trA.Close(), trB.Close(), restarted.Close()
	})
}

func TestCutAbortsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New(1)
		trA, trB, _, recB := startPair(t, net)
		header := raft.SnapshotHeader{From: nodeA, To: nodeB}
		source, feed := io.Pipe()
		sent := make(chan error, 1)
		go func() { sent <- trA.SendSnapshot(t.Context(), header, source) }()
		if _, err := io.WriteString(feed, strings.Repeat("x", 1000)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		net.SetLink(nodeB, nodeA, memnet.Link{Cut: true})
		_ = feed.Close()
		if err := <-sent; !errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("link cut during the transfer: got error %v, want ErrUnreachable", err)
		}
		if _, _, snapshotErr := recB.received(); snapshotErr == nil {
			t.Error("receiver read an aborted stream without an error")
		}
		if err := trA.SendSnapshot(t.Context(), header, strings.NewReader("x")); !errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("link cut before the transfer: got error %v, want ErrUnreachable", err)
		}
		_, _ = trA.Close(), trB.Close()
	})
}
