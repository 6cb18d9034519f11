package rafttest

import (
	"errors"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// Loss of durable data is limited so that the cluster can always recover. At most a minority of the
// voters may be missing their log or state at any time, and no loss is injected during a
// configuration change.

// canLoseData reports whether n can lose its durable data within those limits.
func (s *Sim) canLoseData(n *Node) bool {
	w := s.World
	leader := w.Leader()
	if leader == nil || !leader.isReadyLeader() ||
		w.now < w.checker.lastConfigChange+2*time.Second+8*s.Swarm.Heartbeat {
		return false
	}
	config := leader.engine.Config()
	if config.Joint() || config.Index > w.checker.commit.Index {
		return false
	}
	for _, other := range s.nodes {
		if c, err := other.latestConfig(); err != nil || c.Index > config.Index || other.suspension.isActive {
			return false
		}
	}
	if !config.IsVoter(n.id) {
		return !n.hasLostData()
	}
	votersWithLoss := 1
	for _, p := range config.Voters {
		if w.nodes[p.ID].hasLostData() {
			votersWithLoss++
		}
	}
	return !n.hasLostData() && votersWithLoss <= (len(config.Voters)-1)/2
}

// latestConfig returns the node's most recent configuration.
func (n *Node) latestConfig() (raft.Config, error) {
	if n.engine != nil {
		return n.engine.Config(), nil
	}
	return n.store.mem.config()
}

// hasLostData reports whether the node has lost its log, or a state that it cannot rebuild from its
// log.
func (n *Node) hasLostData() bool {
	if n.decommissioned || n.store.corrupted {
		return true
	}
	if n.engine != nil {
		status, _ := n.engine.Status()
		return status.Stateless
	}
	return n.machine.Mark().Index < n.store.mem.base.Index
}

func (s *Sim) corruptLog(duration time.Duration) bool {
	n := s.randomNode()
	if !n.Running() || !s.canLoseData(n) || !n.store.corrupt() {
		return false
	}
	n.expectFatal = true
	s.World.After(duration, "restart", func() { s.crashNode(n, 0) })
	return true
}

func (s *Sim) wipe(duration time.Duration) bool {
	n := s.randomNode()
	if n.decommissioned || !s.canLoseData(n) {
		return false
	}
	s.kill(n, true)
	n.decommissioned = true
	s.replace(n, duration)
	return true
}

// loseState discards the state of a node's state machine. It often picks the leader and restarts it
// immediately. That node has the longest log and is likely to be reelected, which tests a leader
// without state.
func (s *Sim) loseState(duration time.Duration) bool {
	n := s.randomNode()
	if leader := s.World.Leader(); leader != nil && s.World.chance(0.5) {
		n, duration = leader, 0
	}
	if !s.canLoseData(n) {
		return false
	}
	s.kill(n, s.World.chance(0.5))
	n.machine.Lose()
	s.World.After(duration, "restart", func() { s.start(n) })
	return true
}

// start starts n. If its log is corrupt, n is decommissioned and replaced.
func (s *Sim) start(n *Node) {
	if n.Running() || n.decommissioned || n.permanent.isDown || s.nodes[n.id.Node-1] != n {
		return
	}
	err := n.start()
	switch {
	case err == nil:
	case errors.Is(err, wal.ErrCorrupt) && n.store.corrupted:
		s.World.coverage.hit(coverNodeDecommissioned)
		n.decommissioned = true
		s.replace(n, time.Second)
	case n.store.diskFull:
	case n.store.syncFailPending:
		n.store.syncFailPending = false
	default:
		s.World.Fail("%v failed to start: %v", n, err)
	}
}

// replace creates a successor for the decommissioned node n and starts it after delay.
func (s *Sim) replace(n *Node, delay time.Duration) {
	nodeIndex := int(n.id.Node - 1)
	successor := s.newNode(nodeIndex, n.id.Incarnation+1)
	s.nodes[nodeIndex] = successor
	s.World.After(delay, "replacement starts", func() { s.start(successor) })
}
