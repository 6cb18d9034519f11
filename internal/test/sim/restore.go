package sim

import (
	"bytes"
	"io"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
)

// backup is a saved snapshot of a node's checkpoint.
type backup struct {
	meta    raft.SnapshotMeta
	stream  []byte
	savedAt time.Duration
}

// epoch is the wall clock time at the start of a run.
var epoch = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

func (s *simulation) wallTime(at time.Duration) time.Time { return epoch.Add(at) }

// Found implements rafttest.Bootstrapper. It creates the initial state of a new cluster, from the
// backup if there is one.
func (s *simulation) Found(n *rafttest.Node, first raft.Config) (raft.SnapshotMeta, error) {
	m := s.machines[n.ID()]
	cmd := &locktable.Incarnate{Exact: true}
	for i := range cmd.Incarnation {
		cmd.Incarnation[i] = byte(s.rand.Uint32())
	}
	var saved time.Time
	var counter uint64
	if s.backup != nil {
		if err := m.loadBackup(s.backup); err != nil {
			return raft.SnapshotMeta{}, err
		}
		saved, cmd.Wait = s.wallTime(s.backup.savedAt), s.embargo
		m.replica.View(func(t *locktable.Table) { counter = t.Counter() })
	}
	var err error
	if cmd.Seed, err = locktable.TokenSeed(s.wallTime(s.now), epoch, saved, counter); err != nil {
		return raft.SnapshotMeta{}, err
	}
	meta, err := m.replica.Bootstrap(first, cmd)
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	s.oracle.bootstrap(uint64(meta.Index), uint64(meta.Term), locktable.Encode(cmd))
	m.replica.View(func(t *locktable.Table) { s.oracle.checkState(m.server.nodeIndex, t) })
	return meta, nil
}

// loadBackup replaces the node's state with b, as a restore does.
func (m *stateMachine) loadBackup(b *backup) error {
	store := checkpoint.OpenMemory(m.media)
	discard := func(checkpoint.Record) error { return nil }
	if err := store.Load(discard); err != nil {
		return err
	}
	staged, err := store.Restore(b.meta, bytes.NewReader(b.stream))
	if err != nil {
		return err
	}
	if err := staged.Load(discard); err != nil {
		return err
	}
	if err := staged.Commit(); err != nil {
		return err
	}
	m.open()
	return nil
}

// saveBackup takes a backup from a random node. It does nothing if that node is down or has no
// state.
func (s *simulation) saveBackup() {
	n := s.cluster.Nodes()[s.rand.IntN(len(s.cluster.Nodes()))]
	snapshot, err := n.Machine().Snapshot()
	if !n.Running() || err != nil {
		return
	}
	stream, err := io.ReadAll(snapshot)
	if err != nil {
		s.fail("%v: %v", n, err)
		return
	}
	s.countEvent("backup")
	s.backup = &backup{meta: snapshot.Mark(), stream: stream, savedAt: s.now}
}

// prepareRestore simulates the downtime after all nodes are lost and rolls the oracle back to the
// backup. It reports false if there is no backup or the run has failed.
func (s *simulation) prepareRestore() bool {
	if s.backup == nil || s.err != nil {
		return false
	}
	s.countEvent("restore")
	s.tracef("all nodes lost; restoring the backup at index %d", s.backup.meta.Index)
	downtime := s.randomDuration(0, s.opts.ttl)
	s.embargo = -1
	// In half of the runs, stay down until every hold has expired. The restored cluster then needs
	// no embargo (the period in which it grants no locks).
	if s.chance(500) {
		s.countEvent("restore without embargo")
		downtime, s.embargo = 2*s.opts.ttl+2*s.opts.maxLeaseTTL()+time.Second, 0
	}
	s.run(s.now + downtime)
	s.generation++
	s.clusterStartTime = s.now
	clear(s.machines)
	s.oracle.rollBack(uint64(s.backup.meta.Index))
	return s.err == nil
}
