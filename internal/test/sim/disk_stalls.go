package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/raft/rafttest"
)

// electionWindow is the time around a leader change in which a new disk stall can leave the cluster
// without a leader.
const electionWindow = 100 * time.Millisecond

// stallMonitor records the events that excuse the loss of a lock during disk stalls.
type stallMonitor struct {
	starts, leaderChanges []time.Duration
}

// interruptedElection reports whether a stall began during an election, which needs disks.
func (m *stallMonitor) interruptedElection() bool {
	return slices.ContainsFunc(m.starts, func(start time.Duration) bool {
		return slices.ContainsFunc(m.leaderChanges,
			func(change time.Duration) bool { return (start - change).Abs() < electionWindow })
	})
}

// useOnlyDiskStalls disables all other faults, and selects the timing of a production cluster.
func (o *options) useOnlyDiskStalls() {
	const ms = time.Millisecond
	c, r := o.client, o.raft
	c.ttl = 6 * time.Second
	c.graceRate = 0
	c.stallRate = 0
	c.maxHoldTime, c.lockCount = 3*c.ttl, 8 // a holder that is already releasing has nothing to lose
	c.disconnectInterval = 0
	c.pauseInterval = 0
	c.suspendInterval = 0
	c.killInterval = 0
	c.exitInterval = 0
	r.Voters = min(r.Voters, 3)
	r.Spares = 0
	r.Duration = 90 * time.Second
	r.Heartbeat, r.Election = 60*ms, time.Second
	r.Faults = nil
	r.CrashAt = 0
	r.HintsEvery = 0
	r.Changes = false
	r.Times = rafttest.Times{Sync: 2 * ms, Snapshot: ms}
	r.Network = rafttest.NetworkOptions{Delay: ms, InOrder: true}
	r.MaxAppendBytes = 0
	r.MaxApplyBytes = 0
	r.KeepEntries = 0
	*o = options{client: c, raft: r, maxPeerLatency: ms, maxProposeDelay: ms, maxFlushDelay: o.maxFlushDelay}
	o.onlyDiskStalls = true
}

// scheduleDiskStalls repeatedly stalls most disks, a moment or a few seconds apart.
func (s *simulation) scheduleDiskStalls() {
	s.onHoldsLost = func(p *clientProcess) {
		if !s.stalls.interruptedElection() {
			s.fail("client %d lost its locks during a disk stall", p.id)
		}
	}
	s.runAfter(5*time.Second, func() { // the first election needs disks
		s.repeat(2*s.opts.ttl, func() {
			spread := []time.Duration{0, 10 * time.Millisecond, 3 * time.Second}[s.rand.IntN(3)]
			for _, n := range s.cluster.Nodes() {
				if s.chance(750) {
					s.runAfter(s.randomDuration(0, spread), func() { s.stallDisk(n) })
				}
			}
		})
	})
}

func (s *simulation) stallDisk(n *rafttest.Node) {
	if s.faultsEnded {
		return
	}
	s.countEvent("long disk stall")
	s.tracef("the disk of %v stalls", n)
	s.stalls.starts = append(s.stalls.starts, s.now)
	n.StallDisk(s.randomDuration(0, 3*s.opts.ttl))
}
