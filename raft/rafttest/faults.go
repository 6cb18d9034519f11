package rafttest

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// fault is a failure that a Sim can inject.
type fault struct {
	name string
	// inject starts the fault and, where possible, schedules its repair after duration. It reports
	// whether the fault was applicable to the chosen node.
	inject func(s *Sim, duration time.Duration) bool
}

// faults lists the faults that Swarm.Faults can enable.
var faults = []fault{
	{FaultCrash, (*Sim).crash},
	{FaultBlackout, (*Sim).blackout},
	{FaultPause, (*Sim).pause},
	{FaultOneWay, (*Sim).cutOneWay},
	{FaultIsolation, (*Sim).isolate},
	{FaultPartition, (*Sim).partition},
	{FaultPartial, (*Sim).cutRandomLinks},
	{FaultSlowLink, (*Sim).slowLink},
	{FaultBurst, (*Sim).lossBurst},
	{FaultStall, (*Sim).stallDisk},
	{FaultSync, (*Sim).failSync},
	{FaultFull, (*Sim).fillDisk},
	{FaultBitRot, (*Sim).corruptLog},
	{FaultWipe, (*Sim).wipe},
	{FaultStateLost, (*Sim).loseState},
	{FaultTransfer, (*Sim).transfer},
	{FaultOutOfFDs, (*Sim).exhaustDescriptors},
}

// These are the fault names, used as keys in Swarm.Faults and Coverage. FaultHint is controlled by
// Swarm.HintsEvery instead of Swarm.Faults.
const (
	FaultCrash     = "fault: crash and restart"
	FaultBlackout  = "fault: power cut of all nodes"
	FaultPause     = "fault: node stopped for a while"
	FaultOneWay    = "fault: one direction cut"
	FaultIsolation = "fault: node cut off"
	FaultPartition = "fault: network in two parts"
	FaultPartial   = "fault: some links cut"
	FaultSlowLink  = "fault: slow link"
	FaultBurst     = "fault: heavy loss for a while"
	FaultStall     = "fault: disk stalls"
	FaultSync      = "fault: sync fails"
	FaultFull      = "fault: disk full, and room again"
	FaultBitRot    = "fault: bit rot in the log"
	FaultWipe      = "fault: directory wiped"
	FaultStateLost = "fault: state thrown away"
	FaultTransfer  = "fault: transfer of leadership"
	FaultOutOfFDs  = "fault: no descriptors for a while"
	FaultHint      = "fault: groundless hint"
)

// startFaults schedules the random faults and false hints that the simulation parameters enable.
func (s *Sim) startFaults() {
	w := s.World
	var enabled []fault
	for _, f := range faults {
		if s.Swarm.Faults[f.name] {
			enabled = append(enabled, f)
		}
	}
	if len(enabled) > 0 {
		s.repeat(s.Swarm.FaultEvery, "nemesis", func() {
			f := enabled[w.rand.IntN(len(enabled))]
			if leader := w.Leader(); leader != nil && w.chance(0.5) {
				s.scheduleReads(leader, 10)
			}
			if f.inject(s, w.expDelay(s.Swarm.FaultLasts)) {
				w.coverage.hit(f.name)
				w.trace.record(w.now, nil, f.name, nil)
			}
		})
	}
	if s.Swarm.NotifyEvery > 0 {
		s.repeat(s.Swarm.NotifyEvery, "wants commit", s.changeWantsCommit)
	}
	if s.Swarm.HintsEvery > 0 {
		s.repeat(s.Swarm.HintsEvery, "hint", func() {
			if n, leader := s.randomNode(), w.Leader(); n.Running() && leader != nil && leader != n {
				n.suspect(leader.id)
				w.coverage.hit(FaultHint)
			}
		})
	}
}

// changeWantsCommit sets whether a random node wants the commit index at once, until it restarts.
func (s *Sim) changeWantsCommit() {
	n := s.randomNode()
	if !n.Running() {
		return
	}
	wants := s.World.rand.IntN(2) == 0
	n.call("wants commit", func(e *raft.Engine, _ time.Duration) { e.SetWantsCommit(wants) })
	s.World.coverage.hit(coverWantsCommitChanged)
}

// scheduleReads sends count reads to n, about one per heartbeat interval. This checks for stale
// reads from a leader that was deposed without noticing.
func (s *Sim) scheduleReads(n *Node, count int) {
	if count == 0 || s.Swarm.Reads == 0 {
		return
	}
	s.World.After(s.World.jitter(s.Swarm.Heartbeat), "leader read", func() {
		if n.Running() {
			n.Read(func(*raft.Request) {})
			s.scheduleReads(n, count-1)
		}
	})
}

// repeat calls f at random intervals with the given mean until fault injection stops.
func (s *Sim) repeat(mean time.Duration, label string, f func()) {
	w := s.World
	w.After(w.expDelay(mean), label, func() {
		if !s.faultsStopped {
			f()
			s.repeat(mean, label, f)
		}
	})
}

// randomNode returns a random node. It favors the leader, where faults have the most effect.
func (s *Sim) randomNode() *Node {
	w := s.World
	if leader := w.Leader(); leader != nil && w.chance(0.3) && s.nodes[leader.id.Node-1] == leader {
		return leader
	}
	return s.nodes[w.rand.IntN(len(s.nodes))]
}

// randomRunningNode picks a random node and returns it, or nil if that node is down or paused.
func (s *Sim) randomRunningNode() *Node {
	if n := s.randomNode(); n.Running() && !n.suspension.isActive {
		return n
	}
	return nil
}

func (s *Sim) crash(duration time.Duration) bool {
	n := s.randomRunningNode()
	if n == nil {
		return false
	}
	s.crashNode(n, duration)
	return true
}

func (s *Sim) crashNode(n *Node, downtime time.Duration) {
	s.kill(n, s.World.chance(0.5))
	s.World.After(downtime, "restart", func() { s.start(n) })
}

// CrashNode crashes n and restarts it after downtime. The crash is randomly a process exit or a
// power cut.
func (s *Sim) CrashNode(n *Node, downtime time.Duration) { s.crashNode(n, downtime) }

// kill crashes n. Each other node has a 50% chance of detecting the closed connection.
func (s *Sim) kill(n *Node, powerCut bool) {
	w := s.World
	if !n.Running() {
		return
	}
	n.crash(powerCut)
	for _, other := range s.nodes {
		if other != n && other.Running() && w.chance(0.5) {
			other.after(w.jitter(3*time.Millisecond), "connection reset", func() { other.suspect(n.id) })
		}
	}
}

// crashAt randomly crashes n at a crash point and reports whether it did. Points that are rarely
// reached get a higher probability.
func (s *Sim) crashAt(n *Node, point string) bool {
	probability := s.Swarm.CrashAt
	if point == crashAfterInstall || point == crashAfterReceive {
		probability *= 20
	}
	if s.faultsStopped || !s.World.chance(probability) {
		return false
	}
	s.crashNode(n, s.World.expDelay(s.Swarm.FaultLasts))
	return true
}

func (s *Sim) blackout(duration time.Duration) bool {
	for _, n := range s.nodes {
		if n.Running() {
			n.crash(true)
			s.World.After(s.World.jitter(duration), "restart", func() { s.start(n) })
		}
	}
	return true
}

func (s *Sim) pause(duration time.Duration) bool {
	n := s.randomRunningNode()
	if n == nil {
		return false
	}
	n.pause()
	epoch := n.epoch
	s.World.After(duration, "resume", func() {
		if n.epoch == epoch {
			n.resume()
		}
	})
	return true
}

func (s *Sim) cutOneWay(duration time.Duration) bool {
	a, b := s.randomNode(), s.randomNode()
	if a == b {
		return false
	}
	s.cut(duration, func(from, to *Node) bool { return from == a && to == b })
	return true
}

func (s *Sim) isolate(duration time.Duration) bool {
	n := s.randomNode()
	cutInbound, cutOutbound := true, true
	switch s.World.rand.IntN(4) {
	case 0:
		cutInbound = false
	case 1:
		cutOutbound = false
	}
	s.cut(duration, func(from, to *Node) bool { return (from == n && cutOutbound) || (to == n && cutInbound) })
	return true
}

func (s *Sim) partition(duration time.Duration) bool {
	sideMask := s.World.rand.IntN(1 << len(s.nodes))
	s.cut(duration, func(from, to *Node) bool { return sideMask>>from.id.Node&1 != sideMask>>to.id.Node&1 })
	return true
}

func (s *Sim) cutRandomLinks(duration time.Duration) bool {
	seed := s.World.rand.Uint64()
	s.cut(duration, func(from, to *Node) bool {
		low, high := min(from.id.Node, to.id.Node), max(from.id.Node, to.id.Node)
		return mix(seed, uint64(low)<<8|uint64(high))%3 == 0
	})
	return true
}

// cut cuts the links for which match returns true, and restores them after duration.
func (s *Sim) cut(duration time.Duration, match func(from, to *Node) bool) {
	set := func(cut bool) {
		for _, from := range s.nodes {
			for _, to := range s.nodes {
				if from != to && match(from, to) {
					s.World.net.cut(from.id.Node, to.id.Node, cut)
				}
			}
		}
	}
	set(true)
	nodesAtCut := s.nodes
	s.World.After(duration, "links restored", func() {
		currentNodes := s.nodes
		s.nodes = nodesAtCut
		set(false)
		s.nodes = currentNodes
	})
}

func (s *Sim) slowLink(duration time.Duration) bool {
	a, b := s.randomNode(), s.randomNode()
	s.World.net.slow(a.id.Node, b.id.Node, s.World.expDelay(2*s.Swarm.Heartbeat))
	s.World.After(duration, "link speed restored", func() { s.World.net.slow(a.id.Node, b.id.Node, 0) })
	return a != b
}

func (s *Sim) lossBurst(duration time.Duration) bool {
	lossyOptions := s.Swarm.Network
	lossyOptions.Loss = 0.3
	s.World.net.setOptions(lossyOptions)
	s.World.After(duration, "loss burst ends", func() {
		if !s.faultsStopped {
			s.World.net.setOptions(s.Swarm.Network)
		}
	})
	return true
}

func (s *Sim) stallDisk(duration time.Duration) bool {
	n := s.randomRunningNode()
	if n == nil {
		return false
	}
	n.StallDisk(duration + s.World.expDelay(s.Swarm.Election))
	return true
}

func (s *Sim) failSync(duration time.Duration) bool {
	n := s.randomRunningNode()
	if n == nil {
		return false
	}
	n.store.failSync, n.expectFatal = true, true
	s.World.After(duration, "restart", func() { s.start(n) })
	return true
}

func (s *Sim) fillDisk(duration time.Duration) bool {
	n := s.randomRunningNode()
	if n == nil || n.store.diskFull {
		return false
	}
	n.store.setFull(true)
	n.engine.LowDisk(true)
	s.World.After(duration, "disk space freed", func() {
		n.store.setFull(false)
		if n.Running() {
			n.engine.LowDisk(false)
		}
	})
	return true
}

func (s *Sim) exhaustDescriptors(duration time.Duration) bool {
	n := s.randomRunningNode()
	if n == nil || n.store.outOfFDs {
		return false
	}
	n.store.setOutOfFDs(true)
	s.World.After(duration, "file descriptors freed", func() { n.store.setOutOfFDs(false) })
	return true
}

// transfer starts a leadership transfer. Sometimes it also cuts all links to the leader, so that
// the leader misses the election of its successor.
func (s *Sim) transfer(duration time.Duration) bool {
	leader := s.World.Leader()
	if leader == nil || leader.suspension.isActive {
		return false
	}
	to := raft.PeerID{}
	if s.World.chance(0.7) {
		to = s.randomNode().id
	}
	leader.Transfer(to)
	if s.World.chance(0.3) {
		s.cut(duration, func(_, to *Node) bool { return to == leader })
	}
	return true
}
