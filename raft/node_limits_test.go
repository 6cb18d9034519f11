package raft_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memnet"
	"github.com/lockd/lockd/raft/wal"
)

// singleVoter is the Engine of a cluster with one voter. The test acts as its disk and state
// machine.
type singleVoter struct {
	*raft.Engine
	t   *testing.T
	id  raft.PeerID
	now time.Duration
}

func newSingleVoter(t *testing.T, o raft.EngineOptions, learners ...raft.Peer) *singleVoter {
	t.Helper()
	v := &singleVoter{t: t, id: raft.PeerID{Node: 1}}
	base := raft.SnapshotMeta{
		Index: 1, Term: 1,
		Config: raft.Config{Index: 1, Voters: makePeers(1), Learners: learners},
	}
	state := raft.State{Hard: raft.HardState{Term: 1}, Base: base, Last: 1}
	var err error
	if v.Engine, err = raft.NewEngine(0, raft.Options{ID: v.id}, o, state, base); err != nil {
		t.Fatal(err)
	}
	v.Wake(v.now)
	return v
}

// step completes the disk and apply jobs in prev and returns the next Work.
func (v *singleVoter) step(prev raft.Work) raft.Work {
	v.t.Helper()
	v.now += time.Millisecond
	switch {
	case prev.Compact > 0:
		v.CompactDone(raft.Position{Index: prev.Compact, Term: 2}, nil)
	case len(prev.Write) > 0:
		v.WriteDone(v.now, nil)
	}
	if list := prev.Apply.Entries; len(list) > 0 {
		v.Durable(prev.Apply.Last)
		v.ApplyDone(list, make([]any, len(list)))
	}
	if v.now >= v.Deadline() {
		v.Wake(v.now)
	}
	w := v.NextWork(v.now)
	if w.Fatal != nil {
		v.t.Fatal(w.Fatal)
	}
	return w
}

// TestLogIsCompactedUnderLoad proposes during every write, so that the write queue is never empty.
func TestLogIsCompactedUnderLoad(t *testing.T) {
	v := newSingleVoter(t, raft.EngineOptions{KeepEntries: 8})
	var w raft.Work
	for range 100 {
		v.Propose(v.now, &raft.Request{Proposal: raft.Proposal{Data: []byte("x")}})
		if w = v.step(w); w.Compact > 0 {
			return
		}
	}
	s, applied := v.Status()
	t.Errorf("log was not compacted: it starts at %d with %d entries applied and KeepEntries 8",
		s.Base.Index+1, applied)
}

// TestLogOfLargeEntriesIsCompacted exceeds KeepBytes several times over without reaching
// KeepEntries.
func TestLogOfLargeEntriesIsCompacted(t *testing.T) {
	const size, keepBytes = 512 << 10, 8 << 20
	v := newSingleVoter(t, raft.EngineOptions{KeepBytes: keepBytes})
	var w raft.Work
	first, last := raft.Index(0), raft.Index(0)
	for range 200 {
		v.Propose(v.now, &raft.Request{Proposal: raft.Proposal{Data: make([]byte, size)}})
		w = v.step(w)
		first = max(first, w.Compact)
		s, _ := v.Status()
		last = s.Last.Index
		if logBytes := int(last-first) * size; logBytes > 2*keepBytes {
			t.Fatalf("log size = %d MiB, want at most twice the limit of %d MiB", logBytes>>20, keepBytes>>20)
		}
	}
	if last < 100 {
		t.Errorf("got %d entries, want at least 100", last)
	}
}

// TestCompactionWaitsForDurableState checks that nothing is compacted before the state machine
// reports its durable index. If its stored state turns out to be corrupt, the state machine may
// need older entries to rebuild it.
func TestCompactionWaitsForDurableState(t *testing.T) {
	id := raft.PeerID{Node: 1}
	config := raft.Config{Index: 1, Voters: makePeers(1)}
	state := raft.State{
		Hard: raft.HardState{Term: 1},
		Base: raft.SnapshotMeta{Position: raft.Position{Index: 1, Term: 1}, Config: config},
		Last: 1000,
		Runs: []raft.TermRun{{First: 2, Term: 1}},
	}
	meta := raft.SnapshotMeta{Index: 1000, Term: 1, Config: config}
	e, err := raft.NewEngine(0, raft.Options{ID: id}, raft.EngineOptions{KeepEntries: 8}, state, meta)
	if err != nil {
		t.Fatal(err)
	}
	if w := e.NextWork(1); w.Compact != 0 {
		t.Errorf("before Durable: Compact = %d, want 0", w.Compact)
	}
	e.Durable(500)
	if w := e.NextWork(2); w.Compact != 500 {
		t.Errorf("after Durable(500): Compact = %d, want 500", w.Compact)
	}
}

// TestOversizedJointConfigIsRejected requests a valid configuration whose intermediate joint
// configuration has too many peers.
func TestOversizedJointConfigIsRejected(t *testing.T) {
	peers := makePeers(raft.MaxPeers + 1)
	v := newSingleVoter(t, raft.EngineOptions{}, peers[1:raft.MaxPeers]...)
	var w raft.Work
	for range 5 {
		w = v.step(w)
	}
	learnerID := peers[1].ID
	v.Receive(v.now,
		[]raft.Message{{From: learnerID, To: v.id, Term: 2, Body: raft.AppendReply{Session: 1, OK: true, Match: 2}}})
	r := &raft.Request{}
	v.Reconfigure(v.now, 1, raft.Config{Voters: peers[1:2], Learners: peers[2:]}, r)
	v.step(w)
	if !errors.Is(r.Err, raft.ErrBadConfig) {
		t.Errorf("joint configuration with %d peers: got %v, want ErrBadConfig", len(peers), r.Err)
	}
}

// stubTransport discards outgoing messages. The test acts as the peers by calling its Handler.
type stubTransport struct{ raft.Handler }

func (tr *stubTransport) Start(h raft.Handler) error { tr.Handler = h; return nil }
func (*stubTransport) SetPeers([]raft.Peer)          {}
func (*stubTransport) Send([]raft.Message)           {}
func (*stubTransport) Close() error                  { return nil }
func (*stubTransport) SendSnapshot(context.Context, raft.SnapshotHeader, io.Reader) error {
	return raft.ErrUnreachable
}

// installCounter is a state machine that counts committed and discarded installations.
type installCounter struct {
	testMachine

	committed, discarded atomic.Int32
}

func (s *installCounter) Restore(raft.SnapshotMeta, io.Reader) (raft.Installation, error) {
	return s, nil
}
func (s *installCounter) Commit() error { s.committed.Add(1); return nil }

func (s *installCounter) Discard() { s.discarded.Add(1) }

// startWithStubTransport starts a node whose peers are simulated by the test.
func startWithStubTransport(t *testing.T, m *member, machine raft.StateMachine) (*raft.Node, *stubTransport) {
	t.Helper()
	if err := m.create(t).Close(); err != nil {
		t.Fatal(err)
	}
	log, err := wal.Open(m.options())
	if err != nil {
		t.Fatal(err)
	}
	tr := &stubTransport{}
	n, err := raft.Start(raft.NodeOptions{Core: m.core, Storage: log, Transport: tr, Machine: machine})
	if err != nil {
		t.Fatal(err)
	}
	return n, tr
}

// TestCloseDiscardsStagedSnapshot closes a node while a snapshot is waiting to be installed.
func TestCloseDiscardsStagedSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newCluster(t, 0).add(raft.PeerID{Node: 2, Incarnation: 7})
		gate := make(chan struct{})
		machine := &installCounter{}
		machine.beforeApply = func() { <-gate }
		n, tr := startWithStubTransport(t, m, machine)
		leader, config := raft.PeerID{Node: 1, Incarnation: 7}, raft.Config{Voters: makePeers(1)}
		first := raft.NewEntry(raft.Position{Index: 1, Term: 1}, raft.KindConfig, config.AppendBinary(nil))
		tr.Receive([]raft.Message{{From: leader, To: m.id, Term: 1, Body: raft.Append{
			Session: 1, Entries: []raft.Entry{first}, Commit: 1,
		}}})
		synctest.Wait() // the state machine is blocked in Apply
		config.Index = 1
		header := raft.SnapshotHeader{From: leader, To: m.id, Term: 1, Session: 1, Mark: raft.SnapshotMeta{
			Position: raft.Position{Index: 9, Term: 1}, Config: config,
		}}
		if err := tr.ReceiveSnapshot(t.Context(), header, strings.NewReader("")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the snapshot is waiting for the apply worker
		closed := make(chan error)
		go func() { closed <- n.Close() }()
		synctest.Wait()
		close(gate)
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if c, d := machine.committed.Load(), machine.discarded.Load(); c != 0 || d != 1 {
			t.Errorf("got %d commits and %d discards, want 0 and 1", c, d)
		}
	})
}

// TestStatusWithCanceledContext lets the race detector verify that a canceled caller does not read
// the result while the loop writes it.
func TestStatusWithCanceledContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := startWithStubTransport(t, newCluster(t, 0).add(raft.PeerID{Node: 2, Incarnation: 7}), &testMachine{})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		canceled := 0
		for range 50 {
			if s, _, err := n.Status(ctx); err != nil && s.Term == 0 && s.Role == 0 {
				canceled++
			}
		}
		if canceled == 0 {
			t.Error("all 50 calls to Status succeeded, want at least one to fail with the canceled context")
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestFollowerReadWithHighLatency uses a network so slow that every reply arrives after the
// follower has retried its request.
func TestFollowerReadWithHighLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startAll()
		defer c.close()
		follower := c.others(c.leader())[0]
		for _, a := range c.members {
			for _, b := range c.members {
				c.net.SetLink(a.id, b.id, memnet.Link{MinDelay: 60 * time.Millisecond, MaxDelay: 61 * time.Millisecond})
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if _, err := follower.node.Read(ctx); err != nil {
			t.Errorf("read: %v", err)
		}
	})
}

// TestStalledDiskDoesNotAccumulateReplies repeatedly sends an Append to a follower whose write
// never completes.
func TestStalledDiskDoesNotAccumulateReplies(t *testing.T) {
	peers := makePeers(2)
	base := raft.SnapshotMeta{Index: 1, Term: 1, Config: raft.Config{Index: 1, Voters: peers}}
	core, err := raft.NewCore(0, raft.Options{ID: peers[1].ID},
		raft.State{Hard: raft.HardState{Term: 1}, Base: base, Last: 1}, base)
	if err != nil {
		t.Fatal(err)
	}
	entry := raft.NewEntry(raft.Position{Index: 2, Term: 1}, raft.KindNoop, nil)
	msg := raft.Message{From: peers[0].ID, To: peers[1].ID, Term: 1, Body: raft.Append{
		Session: 1, Prev: base.Position, Entries: []raft.Entry{entry},
	}}
	var now time.Duration
	var last uint64
	writes := 0
	for ; now < time.Hour; now += 100 * time.Millisecond {
		core.Step(now, msg)
		for _, w := range core.Output().Writes {
			writes++
			last = w.Seq
		}
	}
	if writes > 50 {
		t.Errorf("%d writes accumulated in an hour, want at most 50", writes)
	}
	core.Persisted(now, last)
	core.Step(now, msg)
	if sent := core.Output().Send; len(sent) != 1 {
		t.Errorf("after the disk recovered: sent %v, want one reply", sent)
	}
}
