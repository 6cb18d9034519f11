package raft_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memnet"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// testMachine is a state machine that records the commands that it applies.
type testMachine struct {
	beforeApply func() // called before each batch, if set
	// applyErr, if set, makes every batch fail.
	applyErr error
	// result, if set, returns the result of a command.
	result func(command string) any
	// beforeSnapshotRead, if set, is called before each read of a snapshot.
	beforeSnapshotRead func()
	congested          atomic.Bool

	mu       sync.Mutex // guards the fields below
	commands []string
	meta     raft.SnapshotMeta // position of the last applied entry
	durable  raft.SnapshotMeta // returned by Mark
	persist  bool              // advance durable after every batch
}

func (m *testMachine) Apply(b raft.Batch) {
	if m.beforeApply != nil {
		m.beforeApply()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.applyErr != nil {
		b.Fail(m.applyErr)
		return
	}
	for i, e := range b.Entries {
		if e.Kind() == raft.KindCommand {
			m.commands = append(m.commands, string(e.Data()))
			b.Results[i] = len(m.commands)
			if m.result != nil {
				b.Results[i] = m.result(string(e.Data()))
			}
		}
	}
	m.meta = raft.SnapshotMeta{Position: b.Entries[len(b.Entries)-1].Position(), Config: b.Config}
	if m.persist {
		m.durable = m.meta
	}
}

func (m *testMachine) Mark() raft.SnapshotMeta {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.durable
}

func (m *testMachine) IsCongested() bool { return m.congested.Load() }

func (m *testMachine) applied() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.commands)
}

type testSnapshot struct {
	io.Reader
	meta raft.SnapshotMeta
}

func (s testSnapshot) Mark() raft.SnapshotMeta { return s.meta }
func (testSnapshot) Close() error              { return nil }

func (m *testMachine) Snapshot() (raft.Snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var b []byte
	for _, c := range m.commands {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(c))), c...)
	}
	return testSnapshot{hookedReader{bytes.NewReader(b), m.beforeSnapshotRead}, m.meta}, nil
}

func (m *testMachine) Restore(meta raft.SnapshotMeta, r io.Reader) (raft.Installation, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	var commands []string
	for len(b) > 0 {
		n := binary.BigEndian.Uint32(b)
		commands, b = append(commands, string(b[4:4+n])), b[4+n:]
	}
	meta.Installed = true
	return testInstallation{m, commands, meta}, nil
}

type testInstallation struct {
	machine  *testMachine
	commands []string
	meta     raft.SnapshotMeta
}

func (i testInstallation) Commit() error {
	i.machine.mu.Lock()
	defer i.machine.mu.Unlock()
	i.machine.commands, i.machine.meta, i.machine.durable = i.commands, i.meta, i.meta
	return nil
}

func (testInstallation) Discard() {}

// member is a node of a test cluster, together with the state that survives its restarts.
type member struct {
	id            raft.PeerID
	disk          *rafttest.Disk
	machine       *testMachine
	node          *raft.Node
	wrapStorage   func(raft.Storage) raft.Storage // wraps the log, if set
	wrapTransport func(raft.Transport) raft.Transport
	core          raft.Options
	engine        raft.EngineOptions
	events        raft.Events
	fastPath      raft.FastPath
}

// cluster is a set of Nodes for a synctest bubble. They use real WALs on simulated disks and an
// in-memory network.
type cluster struct {
	t       *testing.T
	net     *memnet.Network
	members []*member
}

// newCluster bootstraps a cluster with the given number of voters but does not start them.
func newCluster(t *testing.T, voters int) *cluster {
	t.Helper()
	c := &cluster{t: t, net: memnet.New(1)}
	var config raft.Config
	for i := range voters {
		config.Voters = append(config.Voters, raft.Peer{ID: raft.PeerID{Node: raft.NodeID(i + 1), Incarnation: 7}})
	}
	for _, p := range config.Voters {
		m := c.add(p.ID)
		log := m.create(t)
		if err := raft.Bootstrap(log, config); err != nil {
			t.Fatal(err)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func (c *cluster) add(id raft.PeerID) *member {
	m := &member{id: id, disk: rafttest.NewDisk(uint64(id.Node)), machine: &testMachine{}}
	m.core = raft.Options{ID: id, Seed: uint64(id.Node)}
	c.members = append(c.members, m)
	return m
}

func (m *member) options() wal.Options {
	return wal.Options{FS: m.disk, SegmentBytes: 64 << 10, Identity: wal.Identity{Cluster: [16]byte{1}, Peer: m.id}}
}

func (m *member) create(t *testing.T) *wal.Log {
	t.Helper()
	log, err := wal.Create(m.options())
	if err != nil {
		t.Fatal(err)
	}
	return log
}

func (c *cluster) start(m *member) {
	c.t.Helper()
	if err := c.tryStart(m); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) tryStart(m *member) error {
	log, err := wal.Open(m.options())
	if err != nil {
		return err
	}
	var storage raft.Storage = log
	if m.wrapStorage != nil {
		storage = m.wrapStorage(log)
	}
	var transport raft.Transport = c.net.Transport(m.id)
	if m.wrapTransport != nil {
		transport = m.wrapTransport(transport)
	}
	m.node, err = raft.Start(raft.NodeOptions{
		Core: m.core, Engine: m.engine, Storage: storage, Transport: transport, Machine: m.machine, Events: m.events,
		FastPath: m.fastPath,
	})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	return nil
}

func (c *cluster) startAll() {
	c.t.Helper()
	for _, m := range c.members {
		c.start(m)
	}
}

func (c *cluster) close() {
	c.t.Helper()
	for _, m := range c.members {
		if m.node != nil && m.node.Err() == nil {
			if err := m.node.Close(); err != nil {
				c.t.Errorf("close %v: %v", m.id, err)
			}
		} else if m.node != nil {
			_ = m.node.Close() // the test expects this node to have failed
		}
	}
}

// leader waits for a leader that is ready and returns it.
func (c *cluster) leader() *member {
	c.t.Helper()
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for range 1000 {
		for _, m := range c.members {
			if m.node == nil || m.node.Err() != nil {
				continue
			}
			if s, _, err := m.node.Status(c.t.Context()); err == nil && s.Role == raft.Leader && s.Ready {
				return m
			}
		}
		<-poll.C
	}
	c.t.Fatal("no leader was elected")
	return nil
}

func (c *cluster) others(m *member) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(o *member) bool { return o == m })
}

func (m *member) propose(ctx context.Context, s string) (raft.Result, error) {
	return m.node.Propose(ctx, raft.Proposal{Data: []byte(s)})
}

func mustPropose(t *testing.T, m *member, s string) raft.Result {
	t.Helper()
	res, err := m.propose(t.Context(), s)
	if err != nil {
		t.Fatalf("propose %q: %v", s, err)
	}
	return res
}

func (m *member) term(t *testing.T) raft.Term {
	t.Helper()
	s, _, err := m.node.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s.Term
}

func TestReadOnAnyNodeObservesAllProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startAll()
		defer c.close()
		leader := c.leader()
		for i := range 10 {
			if res := mustPropose(t, leader, fmt.Sprint(i)); res.Value != i+1 {
				t.Fatalf("proposal %d returned %v, want %d", i, res.Value, i+1)
			}
		}
		for _, m := range c.members {
			if _, err := m.node.Read(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := len(m.machine.applied()); got != 10 {
				t.Errorf("after Read, %v has applied %d commands, want 10", m.id, got)
			}
		}
		_, err := c.others(leader)[0].propose(t.Context(), "x")
		if e, ok := errors.AsType[*raft.NotLeaderError](err); !ok || e.Leader != leader.id {
			t.Errorf("Propose on a follower: got %v, want NotLeaderError with leader %v", err, leader.id)
		}
	})
}

// TestBlockedCallbacksDoNotDelayHeartbeats checks that a blocked state machine or event callback
// delays only the results of proposals.
func TestBlockedCallbacksDoNotDelayHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		release := make(chan struct{})
		for _, m := range c.members {
			m.machine.beforeApply = func() { <-release }
			m.events.Standing = func(raft.SoftState) { <-release }
		}
		c.startAll()
		defer c.close()
		var leader *member
		for leader == nil {
			time.Sleep(10 * time.Millisecond)
			for _, m := range c.members {
				if s, _, err := m.node.Status(t.Context()); err == nil && s.Role == raft.Leader {
					leader = m
				}
			}
		}
		term := leader.term(t)
		done := make(chan error, 1)
		go func() {
			_, err := leader.propose(t.Context(), "x")
			done <- err
		}()
		time.Sleep(time.Minute)
		for _, m := range c.members {
			if got := m.term(t); got != term {
				t.Errorf("%v is in term %d after a minute of blocked callbacks, want %d", m.id, got, term)
			}
		}
		s, applied, err := leader.node.Status(t.Context())
		if err != nil || s.Commit <= applied {
			t.Errorf("got commit %d, applied %d, error %v; want commit > applied", s.Commit, applied, err)
		}
		close(release)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestRestartAppliesOnlyMissingEntries checks that a restarted node applies exactly the entries
// that follow the state machine's durable position.
func TestRestartAppliesOnlyMissingEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		m := c.members[0]
		c.startAll()
		c.leader()
		for i := range 10 {
			mustPropose(t, m, fmt.Sprint(i))
			if i == 4 {
				m.machine.mu.Lock()
				m.machine.durable = m.machine.meta
				m.machine.mu.Unlock()
			}
		}
		c.close()
		m.machine = &testMachine{commands: m.machine.commands[:5], durable: m.machine.durable}
		c.start(m)
		mustPropose(t, c.leader(), "10")
		if got := m.machine.applied(); len(got) != 11 || got[10] != "10" || got[5] != "5" {
			t.Errorf("applied %q, want the commands 0 to 10", got)
		}
		c.close()
		m.machine.durable = raft.SnapshotMeta{Index: 1000, Term: 2}
		if err := c.tryStart(m); !errors.Is(err, raft.ErrLogLost) {
			t.Errorf("start with the state ahead of the log: got %v, want ErrLogLost", err)
		}
		m.node = nil
	})
}

// gatedStorage blocks each write until it can receive from gate, and counts the writes.
type gatedStorage struct {
	raft.Storage
	gate   chan struct{}
	mu     sync.Mutex // guards the field below
	writes int
}

func (g *gatedStorage) Write(ws []raft.Write) error {
	<-g.gate
	g.mu.Lock()
	g.writes++
	g.mu.Unlock()
	return g.Storage.Write(ws)
}

func TestQueuedProposalsShareOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		m := c.members[0]
		gated := &gatedStorage{gate: make(chan struct{}, 100)}
		m.wrapStorage = func(s raft.Storage) raft.Storage { gated.Storage = s; return gated }
		for range 50 {
			gated.gate <- struct{}{}
		}
		c.startAll()
		c.leader()
		for len(gated.gate) > 0 {
			<-gated.gate
		}
		before := gated.writes
		var wg sync.WaitGroup
		for i := range 1000 {
			wg.Go(func() { mustPropose(t, m, fmt.Sprint(i)) })
		}
		synctest.Wait()
		close(gated.gate)
		wg.Wait()
		if got := gated.writes - before; got > 2 {
			t.Errorf("1000 proposals took %d writes, want at most 2", got)
		}
		c.close()
	})
}

// TestFailedSyncStopsNode checks that a failed fsync is fatal, because the contents of the disk are
// unknown afterward.
func TestFailedSyncStopsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startAll()
		defer c.close()
		leader := c.leader()
		leader.disk.FailSync(1)
		if _, err := leader.propose(t.Context(), "x"); !errors.Is(err, raft.ErrUnknown) {
			t.Errorf("Propose: got %v, want ErrUnknown", err)
		}
		<-leader.node.Done()
		if err := leader.node.Err(); err == nil {
			t.Error("Err() = nil, want the sync error")
		}
		if _, err := leader.propose(t.Context(), "y"); !errors.Is(err, raft.ErrClosed) {
			t.Errorf("Propose on a stopped node: got %v, want ErrClosed", err)
		}
		c.net.Crash(leader.id)
		mustPropose(t, c.leader(), "z")
	})
}

// TestReadsFailAfterStateMachineFails checks that a node whose state machine has failed does not
// serve reads, which would miss the unapplied entries.
func TestReadsFailAfterStateMachineFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startAll()
		defer c.close()
		leader := c.leader()
		follower := c.members[0]
		if follower == leader {
			follower = c.members[1]
		}
		errApply := errors.New("unknown command")
		follower.machine.mu.Lock()
		follower.machine.applyErr = errApply
		follower.machine.mu.Unlock()
		mustPropose(t, leader, "x")
		for range 2 {
			if index, err := follower.node.Read(t.Context()); !errors.Is(err, errApply) {
				t.Errorf("Read = %d, %v with commands %v applied; want the state machine's error",
					index, err, follower.machine.applied())
			}
			mustPropose(t, leader, "y")
		}
		leader.machine.mu.Lock()
		leader.machine.applyErr = errApply
		leader.machine.mu.Unlock()
		for _, want := range []error{raft.ErrUnknown, raft.ErrClosed} {
			if _, err := leader.propose(t.Context(), "z"); !errors.Is(err, want) || !errors.Is(err, errApply) {
				t.Errorf("Propose: got %v, want %v and the state machine's error", err, want)
			}
		}
	})
}

func TestRejectedWritesAreRetried(t *testing.T) {
	tests := []struct {
		name                    string
		want                    error
		injectFault, clearFault func(d *rafttest.Disk)
	}{
		{
			"disk full",
			raft.ErrDiskFull,
			func(d *rafttest.Disk) { d.SetCapacity(d.Used()) },
			func(d *rafttest.Disk) { d.SetCapacity(0) },
		},
		{
			"out of file descriptors",
			raft.ErrResourceExhausted,
			func(d *rafttest.Disk) { d.FailCalls(1, 1<<30, syscall.EMFILE) },
			func(d *rafttest.Disk) { d.FailCalls(0, 0, 0) },
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				m := c.members[0]
				var reported []error
				m.events.Refused = func(err error) { reported = append(reported, err) }
				c.startAll()
				defer c.close()
				mustPropose(t, c.leader(), "first")
				test.injectFault(m.disk)
				largeCommand := string(make([]byte, 20<<10))
				var err error
				for range 20 {
					ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
					_, err = m.propose(ctx, largeCommand)
					cancel()
					if errors.Is(err, test.want) {
						break
					}
				}
				if !errors.Is(err, test.want) {
					t.Fatalf("got %v, want %v", err, test.want)
				}
				test.clearFault(m.disk)
				time.Sleep(5 * time.Second)
				mustPropose(t, c.leader(), "last")
				if err := m.node.Err(); err != nil {
					t.Errorf("Err() = %v, want nil", err)
				}
				synctest.Wait()
				if len(reported) != 2 || !errors.Is(reported[0], test.want) || reported[1] != nil {
					t.Errorf("Refused was called with %v, want the write error and then nil", reported)
				}
			})
		})
	}
}

// TestOutcomeIsUnknownWhenLeadershipEnds checks that a proposal is not reported as rejected while
// it may still be committed.
func TestOutcomeIsUnknownWhenLeadershipEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startAll()
		defer c.close()
		leader := c.leader()
		c.net.Isolate(leader.id, true)
		if _, err := leader.propose(t.Context(), "x"); !errors.Is(err, raft.ErrUnknown) {
			t.Errorf("Propose on a leader that lost its quorum: got %v, want ErrUnknown", err)
		}
		c.net.Isolate(leader.id, false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := leader.propose(ctx, "y"); errors.Is(err, raft.ErrUnknown) {
			t.Errorf("Propose on a former leader: got %v, want a definite outcome", err)
		}
	})
}

func TestOverloadedLeaderRejectsProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for _, m := range c.members {
			m.core.MaxUncommittedBytes = 10_000
		}
		c.startAll()
		defer c.close()
		leader := c.leader()
		c.net.Isolate(leader.id, true)
		var wg sync.WaitGroup
		var mu sync.Mutex
		numBusy := 0
		for range 100 {
			wg.Go(func() {
				if _, err := leader.propose(t.Context(), string(make([]byte, 1000))); errors.Is(err, raft.ErrBusy) {
					mu.Lock()
					numBusy++
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		if numBusy < 90 || numBusy == 100 {
			t.Errorf("%d of 100 proposals got ErrBusy, want 90 to 99", numBusy)
		}
		wrongTerm := raft.Proposal{Term: leader.term(t) + 1, Data: []byte("x")}
		if _, err := leader.node.Propose(t.Context(), wrongTerm); !errors.Is(err, raft.ErrTermMismatch) {
			t.Errorf("Propose for another term: got %v, want ErrTermMismatch", err)
		}
	})
}

// TestNewPeerGetsSnapshotThenLog checks that a new learner receives the compacted entries as a
// snapshot and the rest from the log.
func TestNewPeerGetsSnapshotThenLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for _, m := range c.members {
			m.machine.persist = true
			m.engine = raft.EngineOptions{KeepEntries: 10}
		}
		c.startAll()
		defer c.close()
		leader := c.leader()
		for i := range 2000 {
			mustPropose(t, leader, fmt.Sprintf("%060d", i))
		}
		s, _, err := leader.node.Status(t.Context())
		if err != nil || s.Base.Index == 0 {
			t.Fatalf("log was not compacted: base %v, error %v", s.Base, err)
		}
		m := c.add(raft.PeerID{Node: 9, Incarnation: 9})
		if err := m.create(t).Close(); err != nil {
			t.Fatal(err)
		}
		c.start(m)
		next := s.Config
		next.Learners = []raft.Peer{{ID: m.id}}
		if _, err := leader.node.Reconfigure(t.Context(), s.Config.Index, next); err != nil {
			t.Fatal(err)
		}
		if _, err := m.node.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := m.machine.applied(); !slices.Equal(got, leader.machine.applied()) {
			t.Errorf("learner's %d commands differ from the leader's %d", len(got), len(leader.machine.applied()))
		}
		if !m.machine.Mark().Installed {
			t.Error("learner did not install a snapshot")
		}
	})
}

func TestClosedNodeReturnsErrClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start(c.members[0]) // one node of three cannot elect a leader
		node := c.members[0].node
		errs := make(chan error, 1)
		go func() {
			_, err := node.Read(t.Context())
			errs <- err
		}()
		synctest.Wait()
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-errs; !errors.Is(err, raft.ErrClosed) {
			t.Errorf("Read pending during Close: got %v, want ErrClosed", err)
		}
		if _, err := node.Read(t.Context()); !errors.Is(err, raft.ErrClosed) {
			t.Errorf("Read after Close: got %v, want ErrClosed", err)
		}
		_, err := node.Propose(t.Context(), raft.Proposal{})
		if !errors.Is(err, raft.ErrClosed) || errors.Is(err, raft.ErrUnknown) {
			t.Errorf("Propose after Close: got %v, want ErrClosed", err)
		}
	})
}
