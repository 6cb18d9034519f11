package sim

import (
	"errors"
	"io"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
)

// stateMachine is a node's replicated state machine: the production replica on an in-memory
// checkpoint store. It implements rafttest.Process by passing process events to the node's server.
type stateMachine struct {
	sim     *simulation
	node    *rafttest.Node
	media   *checkpoint.Media
	replica *replica.Replica
	server  *server

	unflushedEntries int // entries applied since the last flush
}

var _ rafttest.Process = (*stateMachine)(nil)

// maxUnflushed is the number of applied entries that forces a flush, because a replica's backlog of
// unflushed changes is bounded.
const maxUnflushed = 500

// maxUnflushedAfterFaults replaces maxUnflushed after the faults end. It is low because a node that
// has lost its state can recover only from a snapshot that is newer than the start of its log.
// Production nodes also flush every change promptly.
const maxUnflushedAfterFaults = 10

func newStateMachine(s *simulation, n *rafttest.Node) *stateMachine {
	m := &stateMachine{sim: s, node: n, media: &checkpoint.Media{}}
	m.server = newServer(m)
	m.open()
	return m
}

// open loads the replica from the durable checkpoint.
func (m *stateMachine) open() {
	r, err := replica.Open(replica.Options{
		Store: checkpoint.OpenMemory(m.media), Applied: m.onApplied, Installed: m.server.onSnapshotInstalled,
	})
	if err != nil {
		m.sim.fail("%v: %v", m.node, err)
		return
	}
	m.replica, m.unflushedEntries = r, 0
	if r.Corruption() != nil {
		m.sim.countEvent("checkpoint corrupt")
	}
}

// Apply implements raft.StateMachine. Entries that no node has applied yet go to the oracle first.
func (m *stateMachine) Apply(b raft.Batch) {
	for _, e := range b.Entries {
		if uint64(e.Index()) <= m.sim.oracle.index() {
			continue
		}
		var data []byte
		if e.Kind() == raft.KindCommand {
			data = e.Data()
		}
		m.sim.oracle.commit(uint64(e.Term()), data)
	}
	m.replica.Apply(b)
	m.unflushedEntries += len(b.Entries)
	switch {
	case m.unflushedEntries >= maxUnflushed, m.sim.faultsEnded && m.unflushedEntries >= maxUnflushedAfterFaults:
		m.flush()
	case m.sim.rand.Float64() < m.sim.raftOptions.Flush:
		m.node.After(m.sim.randomDuration(0, m.sim.config.maxFlushDelay), "flush", m.flushOrCrash)
	}
}

// onApplied is called after each applied entry, like the corresponding callback of the real server.
func (m *stateMachine) onApplied(a replica.Applied) {
	m.sim.oracle.checkState(m.server.nodeIndex, a.Table)
	m.server.onApplied(a)
}

// flushOrCrash flushes the checkpoint. Occasionally it crashes the node just before or after the
// write.
func (m *stateMachine) flushOrCrash() {
	if m.sim.cluster == nil || !m.sim.chance(m.sim.config.flushCrashRate) || m.sim.faultsEnded {
		m.flush()
		return
	}
	crashStep := checkpoint.BeforeFlush
	if m.sim.chance(500) {
		crashStep = checkpoint.AfterFlush
	}
	m.media.Crash = func(step checkpoint.Step) bool { return step == crashStep }
	err := m.replica.Flush()
	m.media.Crash = nil
	if errors.Is(err, checkpoint.ErrCrashed) {
		m.sim.countEvent("crash during a checkpoint flush")
		m.sim.cluster.CrashNode(m.node, m.sim.randomDuration(0, m.sim.opts.ttl))
	}
}

func (m *stateMachine) flush() {
	m.unflushedEntries = 0
	if err := m.replica.Flush(); err != nil && !errors.Is(err, checkpoint.ErrCrashed) {
		m.sim.fail("%v: %v", m.node, err)
		return
	}
	m.sim.countEvent("checkpoint flushed")
}

// Mark implements raft.StateMachine.
func (m *stateMachine) Mark() raft.SnapshotMeta { return m.replica.Mark() }

// LogSynced implements raft.EarlyApplier.
func (m *stateMachine) LogSynced(i raft.Index) { m.replica.LogSynced(i) }

// Snapshot implements raft.StateMachine.
func (m *stateMachine) Snapshot() (raft.Snapshot, error) { return m.replica.Snapshot() }

// Restore implements raft.StateMachine.
func (m *stateMachine) Restore(meta raft.SnapshotMeta, r io.Reader) (raft.Installation, error) {
	return m.replica.Restore(meta, r)
}

// Crash implements rafttest.Machine.
func (m *stateMachine) Crash() { m.open() }

// Lose implements rafttest.Machine.
func (m *stateMachine) Lose() {
	m.media.Corrupt()
	m.open()
}

// Applied implements rafttest.Machine.
func (m *stateMachine) Applied() (pos raft.Position, checksum uint64) {
	m.replica.View(func(t *locktable.Table) {
		index, term := t.Index()
		hash, _ := t.Hash()
		pos, checksum = raft.Position{Index: raft.Index(index), Term: raft.Term(term)}, hash[0]^hash[1]
	})
	return pos, checksum
}

// Started implements rafttest.Process.
func (m *stateMachine) Started() { m.server.onStart() }

// Standing implements rafttest.Process.
func (m *stateMachine) Standing(s raft.SoftState) { m.server.receive(s) }

// Resumed implements rafttest.Process.
func (m *stateMachine) Resumed(paused time.Duration) { m.server.onResume(paused) }

// Ended implements rafttest.Process.
func (m *stateMachine) Ended() { m.server.onStop() }
