package rafttest

import (
	"slices"

	"github.com/lockd/lockd/raft"
)

// scheduleReconfigure simulates an administrator who periodically changes the configuration. Nodes
// that have lost their log are replaced by their successors. While faults are being injected and no
// member has lost data, random membership changes are made too.
func (s *Sim) scheduleReconfigure() {
	w := s.World
	w.After(w.jitter(4*s.Swarm.Election), "reconfiguration", func() {
		s.reconfigure()
		s.scheduleReconfigure()
	})
}

func (s *Sim) reconfigure() {
	w := s.World
	leader := w.Leader()
	if leader == nil || leader.suspension.isActive || s.configFrozen {
		return
	}
	config := leader.engine.Config()
	next, change := s.nextRepair(config)
	if change == "" {
		// Swarm.Changes enables random configuration changes.
		if s.faultsStopped || !s.Swarm.Changes || s.hasMemberWithDataLoss(config) || w.chance(0.5) {
			return
		}
		next, change = s.randomChange(config)
	}
	if change == "" {
		return
	}
	base := config.Index
	if w.chance(0.02) {
		base-- // use a stale base index, which the leader must reject
	}
	delay := w.jitter(2 * (w.opt.Times.Sync + w.opt.Network.Delay))
	switch {
	case w.chance(0.3):
		w.After(delay, "overlapping reconfiguration", s.reconfigure)
	case !s.faultsStopped && s.Swarm.Faults[FaultCrash] && w.chance(0.3):
		w.After(delay, "crash during reconfiguration", func() { s.crashNode(leader, w.expDelay(s.Swarm.FaultLasts)) })
	}
	leader.reconfigure(base, next, func(r *raft.Request) {
		if r.Err != nil {
			w.coverage.hit(errorEvent(r.Err))
			return
		}
		w.coverage.hit(change)
	})
}

func (s *Sim) hasMemberWithDataLoss(c raft.Config) bool {
	return slices.ContainsFunc(c.Peers(), func(p raft.Peer) bool { return s.World.nodes[p.ID].hasLostData() })
}

// nextRepair returns the next configuration change toward replacing a decommissioned node. The
// successor joins as a learner and becomes a voter once it has caught up. If no member is
// decommissioned, change is "".
func (s *Sim) nextRepair(c raft.Config) (next raft.Config, change string) {
	next = raft.Config{Voters: slices.Clone(c.Voters), Learners: slices.Clone(c.Learners)}
	for i, p := range c.Learners {
		if s.World.nodes[p.ID].decommissioned {
			next.Learners = slices.Delete(next.Learners, i, i+1)
			return next, coverLearnerRemoved
		}
	}
	for i, p := range c.Voters {
		if !s.World.nodes[p.ID].decommissioned {
			continue
		}
		successor := raft.Peer{ID: s.nodes[p.ID.Node-1].id}
		learnerIdx := slices.Index(c.Learners, successor)
		if learnerIdx < 0 {
			next.Learners = append(next.Learners, successor)
			return next, coverLearnerAdded
		}
		next.Learners = slices.Delete(next.Learners, learnerIdx, learnerIdx+1)
		next.Voters[i] = successor
		return next, coverVoterReplaced
	}
	return next, ""
}

// randomChange returns a random modification of c and its Coverage key. If it finds no applicable
// change, change is "".
func (s *Sim) randomChange(c raft.Config) (next raft.Config, change string) {
	r := s.World.rand
	next = raft.Config{Voters: slices.Clone(c.Voters), Learners: slices.Clone(c.Learners)}
	n := s.nodes[r.IntN(len(s.nodes))]
	p := raft.Peer{ID: n.id}
	voterIdx, learnerIdx := slices.Index(c.Voters, p), slices.Index(c.Learners, p)
	switch {
	case voterIdx >= 0 && len(c.Voters) > 1 && r.IntN(2) == 0:
		next.Voters = slices.Delete(next.Voters, voterIdx, voterIdx+1)
		if r.IntN(2) == 0 {
			return s.maybePromoteLearners(next, coverVoterRemoved)
		}
		next.Learners = append(next.Learners, p)
		return next, coverVoterDemoted
	case learnerIdx >= 0 && r.IntN(4) == 0:
		next.Learners = slices.Delete(next.Learners, learnerIdx, learnerIdx+1)
		return next, coverLearnerRemoved
	case learnerIdx >= 0:
		next.Learners = slices.Delete(next.Learners, learnerIdx, learnerIdx+1)
		next.Voters = append(next.Voters, p)
		return next, coverLearnerPromoted
	case voterIdx < 0:
		next.Learners = append(next.Learners, p)
		return next, coverLearnerAdded
	}
	return next, ""
}

// maybePromoteLearners promotes all learners with probability 1/2, so that one change can both add
// and remove voters.
func (s *Sim) maybePromoteLearners(c raft.Config, change string) (raft.Config, string) {
	if s.World.chance(0.5) {
		c.Voters, c.Learners = append(c.Voters, c.Learners...), nil
	}
	return c, change
}
