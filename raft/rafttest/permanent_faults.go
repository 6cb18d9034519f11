package rafttest

import (
	"slices"
	"time"

	"github.com/lockd/lockd/raft"
)

// permanentFaults holds the faults of a node that last for the whole progress check.
type permanentFaults struct {
	isDown       bool
	writesHang   bool
	readsHang    bool          // reads of the log and of snapshots
	machineHangs bool          // applying entries and installing snapshots
	syncDelay    time.Duration // mean extra time for a log write
}

// afterUnlessHung is like after, but then waits for as long as *hangs is true.
func (n *Node) afterUnlessHung(hangs *bool, d time.Duration, label string, f func()) {
	n.after(d, label, func() {
		if *hangs {
			n.afterUnlessHung(hangs, n.world.opt.Core.ElectionTimeout, label, f)
			return
		}
		f()
	})
}

// chooseMajority returns a minimal set of nodes with intact data that is a quorum in every node's
// configuration, or nil if there is none. The set usually excludes the leader.
func (s *Sim) chooseMajority() []*Node {
	w := s.World
	var configs []raft.Config
	var majority []*Node
	for _, n := range s.nodes {
		config, err := n.latestConfig()
		if err != nil || len(config.Voters) == 0 {
			continue
		}
		configs = append(configs, config)
		if !n.hasLostData() {
			majority = append(majority, n)
		}
	}
	isQuorum := func(nodes []*Node) bool {
		isMember := func(id raft.PeerID) bool { return slices.Contains(nodes, w.nodes[id]) }
		return !slices.ContainsFunc(configs, func(c raft.Config) bool { return !hasQuorum(c, isMember) })
	}
	if !isQuorum(majority) {
		return nil
	}
	exclude := func(n *Node) {
		rest := slices.DeleteFunc(slices.Clone(majority), func(m *Node) bool { return m == n })
		if isQuorum(rest) {
			majority = rest
		}
	}
	if w.chance(0.8) {
		exclude(w.Leader())
	}
	for _, i := range w.rand.Perm(len(s.nodes)) {
		exclude(s.nodes[i])
	}
	return majority
}

// breakNode makes the faults of n permanent, and adds random ones.
func (s *Sim) breakNode(n *Node) {
	w := s.World
	n.permanent = pick(w.rand,
		permanentFaults{},
		permanentFaults{isDown: true},
		permanentFaults{writesHang: true},
		permanentFaults{writesHang: true},
		permanentFaults{readsHang: true},
		permanentFaults{machineHangs: true},
		permanentFaults{writesHang: true, readsHang: true, machineHangs: true},
		permanentFaults{syncDelay: 8 * s.Swarm.Election},
	)
	if n.store.stalledUntil > w.now {
		n.permanent.writesHang = true
	}
	if n.permanent.isDown || !n.Running() {
		n.permanent.isDown = true
		s.kill(n, w.chance(0.5))
	}
	w.trace.record(w.now, n, "stays broken", n.permanent)
}

// breakLinks repairs the links within the majority. It makes the cuts of all other links permanent,
// and adds random ones, each in one direction.
func (s *Sim) breakLinks(majority []*Node) {
	w := s.World
	cutRate := pick(w.rand, 0, 0.15, 0.3)
	for _, from := range s.nodes {
		for _, to := range s.nodes {
			l := w.net.link(from.id.Node, to.id.Node)
			isInternal := slices.Contains(majority, from) && slices.Contains(majority, to)
			l.cut = !isInternal && from != to && (l.cut || w.chance(cutRate))
			l.extraDelay, l.isPermanent = 0, true
			if l.cut {
				w.trace.record(w.now, from, "stays cut from", to.String())
			}
		}
	}
}

// slowDown gives n a slow disk or a distant site, or both. Neither counts as a fault.
func (s *Sim) slowDown(n *Node) {
	w := s.World
	n.permanent.syncDelay = s.Swarm.Election * time.Duration(pick(w.rand, 0, 1, 3, 6)) / 10
	distance := s.Swarm.Election * time.Duration(pick(w.rand, 0, 0, 5, 15)) / 100
	for _, other := range s.nodes {
		w.net.link(n.id.Node, other.id.Node).extraDelay = distance
		w.net.link(other.id.Node, n.id.Node).extraDelay = distance
	}
	w.trace.record(w.now, n, "has sync and link delays of", []time.Duration{n.permanent.syncDelay, distance})
}
