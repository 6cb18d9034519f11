package rafttest

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/raft"
)

// These are the times of the progress check, in election timeouts.
const (
	// maxOutageTimeouts is the longest time without a successful proposal, for each faulty node
	// that is the leader during that time. Some faults have no symptom until the node leads.
	maxOutageTimeouts = 8
	// slowOutageFactor multiplies that limit if the majority has slow disks or links.
	slowOutageFactor = 3
	// observationTimeouts is the time for which the cluster must keep making progress.
	observationTimeouts = 30
)

// ProgressChecked is the Coverage key of a run that has passed the progress check.
const ProgressChecked = "progress with permanent faults"

// RunProgress is like Run, but adds a progress check before the repair. It repairs only a majority
// of the voters and the links between them, and makes all other faults permanent. Proposals must
// then keep succeeding. The method is from TigerBeetle's "Simulation Testing For Liveness".
//
// RunProgress uses the default batch sizes and windows, so that the time for a follower to catch up
// does not depend on its lag.
func RunProgress(params Swarm) Report {
	params.MaxAppendBytes = 0
	params.MaxInflight = 0
	params.MaxApplyBytes = 0
	params.Network.InOrder = true
	sim := &Sim{Swarm: params, workload: &registerWorkload{params: params}, checksProgress: true}
	return sim.runAndReport(SimOptions{CommandID: registerCommandID})
}

// progressCheck is a client that reaches the cluster only through the healthy majority.
type progressCheck struct {
	sim         *Sim
	majority    []*Node
	maxOutage   time.Duration
	succeededAt time.Duration
	// faultyLeaders holds the nodes outside the majority that have led since succeededAt.
	faultyLeaders map[*Node]bool
}

func (s *Sim) checkProgress() error {
	w := s.World
	s.stopFaults()
	s.configFrozen = true
	w.opt.Times.Snapshot = s.shortDelay() // the time limits exclude snapshot transfers
	if w.chance(0.5) {                    // create a lagging follower
		n := pick(w.rand, s.nodes...)
		s.cut(4*s.Swarm.Election, func(_, to *Node) bool { return to == n })
	}
	if err := w.run(w.now + pick(w.rand, s.Swarm.Heartbeat, 4*s.Swarm.Election)); err != nil {
		return err
	}
	p := &progressCheck{
		sim: s, majority: s.chooseMajority(), maxOutage: maxOutageTimeouts * s.Swarm.Election,
		succeededAt: w.now, faultyLeaders: map[*Node]bool{},
	}
	if p.majority == nil {
		return nil
	}
	p.injectFaults()
	for range 2 {
		if leader := w.Leader(); leader != nil && w.chance(0.4) {
			leader.Transfer(pick(w.rand, s.nodes...).id)
		}
		if err := p.observe(); err != nil {
			return err
		}
	}
	w.coverage.hit(ProgressChecked)
	return nil
}

func (p *progressCheck) injectFaults() {
	s := p.sim
	s.breakLinks(p.majority)
	isSlow := s.World.chance(0.5)
	if isSlow {
		p.maxOutage *= slowOutageFactor
	}
	for _, n := range s.nodes {
		if !slices.Contains(p.majority, n) {
			s.breakNode(n)
			continue
		}
		s.heal(n)
		if isSlow {
			s.slowDown(n)
		}
	}
}

// observe proposes commands for observationTimeouts, and then checks the leader.
func (p *progressCheck) observe() error {
	w, timeout := p.sim.World, p.sim.Swarm.Election
	committed := w.committed().Index
	for end := w.now + observationTimeouts*timeout; w.now < end; {
		p.propose()
		if err := w.run(w.now + timeout/4); err != nil {
			return err
		}
	}
	if err := p.checkLeader(committed); err != nil {
		w.Fail("progress: %v; the healthy majority is %v", err, p.majority)
	}
	return w.err
}

// propose sends a command to each leader that a member of the majority can reach.
func (p *progressCheck) propose() {
	s, w := p.sim, p.sim.World
	for _, n := range s.nodes {
		if !n.isLeader() {
			continue
		}
		if !slices.Contains(p.majority, n) {
			p.faultyLeaders[n] = true
		}
		if len(p.connectedTo(n)) > 0 {
			s.lastCommandID++
			n.Propose(raft.Proposal{Data: registerCommand(0, s.lastCommandID, 0)}, p.handleResult)
		}
	}
	limit := p.maxOutage * time.Duration(max(1, len(p.faultyLeaders)))
	if w.now > p.succeededAt+limit {
		w.Fail("progress: no proposal succeeded for %v; the leader is %v, and the healthy majority is %v",
			limit, w.Leader(), p.majority)
	}
}

func (p *progressCheck) handleResult(r *raft.Request) {
	if r.Err == nil {
		p.succeededAt = p.sim.World.now
		clear(p.faultyLeaders)
	}
}

// connectedTo returns the members of the majority that have links to and from n.
func (p *progressCheck) connectedTo(n *Node) []*Node {
	net := p.sim.World.net
	return slices.DeleteFunc(slices.Clone(p.majority), func(m *Node) bool {
		return !net.Reaches(m.id.Node, n.id.Node) || !net.Reaches(n.id.Node, m.id.Node)
	})
}

// checkLeader returns an error if the leader can serve only until its memory is full, or if a
// healthy node that it reaches has applied nothing after index i.
func (p *progressCheck) checkLeader(i raft.Index) error {
	leader := p.sim.World.Leader()
	if leader == nil {
		return nil // propose limits the time without a leader
	}
	if leader.permanent.writesHang {
		return fmt.Errorf("%v is still the leader although its writes hang", leader)
	}
	for _, n := range p.connectedTo(leader) {
		if leader.engine.Config().IsVoter(n.id) && n.observed.applied <= i {
			return fmt.Errorf("%v is stuck at index %d under the leader %v", n, n.observed.applied, leader)
		}
	}
	return nil
}
