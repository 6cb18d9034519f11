package rafttest

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/lockd/lockd/raft"
)

// Sim is the simulation of one seed. It runs a Workload on a simulated cluster while injecting
// faults and changing the configuration.
type Sim struct {
	Swarm Swarm  // randomized parameters of the simulation
	World *World // simulated cluster

	workload   Workload
	skipRepair bool // end the run after the fault phase; see SimOptions.Lost
	// nodes[i] is the current incarnation of NodeID i+1.
	nodes          []*Node
	checksProgress bool // see RunProgress
	configFrozen   bool
	faultsStopped  bool
	clientsStopped bool
	lastCommandID  uint64
}

// Report is the result of a simulation.
type Report struct {
	Swarm    Swarm         // parameters of the simulation
	Steps    int           // number of events that ran
	Hash     uint64        // hash of all events; almost certainly differs between different runs
	Time     time.Duration // elapsed virtual time
	Index    raft.Index    // final commit index
	Answered int           // number of successful requests
	Coverage Coverage
	Trace    []string
	Err      error
}

// Run runs a simulation with the parameters in params and a workload that reads and writes
// registers. It injects faults for params.Duration and then repairs them. The cluster must then
// serve requests again, and all nodes must converge.
func Run(params Swarm) Report {
	return RunWith(params, &registerWorkload{params: params}, SimOptions{CommandID: registerCommandID})
}

// SimOptions configures RunWith.
type SimOptions struct {
	// CommandID returns the unique ID of a command, if it has one. The World checks that each ID is
	// applied at only one index.
	CommandID func(data []byte) (id uint64, ok bool)
	// Beside, if not nil, is an external source of events, such as simulated clients. Its events
	// are interleaved with those of the cluster.
	Beside Timeline
	// Lost simulates the loss of the whole cluster. After the fault phase, all nodes lose power and
	// the run ends without a repair phase.
	Lost bool
}

// RunWith is like Run, but uses the given Workload.
func RunWith(params Swarm, workload Workload, o SimOptions) Report {
	sim := &Sim{Swarm: params, workload: workload, skipRepair: o.Lost}
	return sim.runAndReport(o)
}

func (s *Sim) runAndReport(o SimOptions) Report {
	s.World = s.Swarm.newWorld(s.crashAt, s.workload, o)
	err := s.run()
	w := s.World
	report := Report{
		Swarm:    s.Swarm,
		Steps:    w.steps,
		Hash:     w.trace.hash,
		Time:     w.Now(),
		Index:    w.committed().Index,
		Answered: s.workload.Answered(),
		Coverage: w.coverage,
		Err:      err,
	}
	if err != nil {
		report.Trace = w.recentEvents()
	}
	return report
}

func (s *Sim) run() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: at %v: panic: %v\n%s", ErrViolation, s.World.now, r, debug.Stack())
		}
	}()
	if err := s.bootstrap(); err != nil {
		return err
	}
	s.workload.Begin(s)
	s.startFaults()
	s.scheduleReconfigure()
	s.scheduleRestarts()
	if err := s.World.run(s.Swarm.Duration); err != nil {
		return err
	}
	if s.skipRepair {
		for _, n := range s.nodes {
			n.crash(true)
		}
		return nil
	}
	if s.checksProgress {
		if err := s.checkProgress(); err != nil {
			return err
		}
	}
	return s.repair()
}

// bootstrap creates and starts the initial nodes.
func (s *Sim) bootstrap() error {
	var initialConfig raft.Config
	for i := range s.Swarm.Voters + s.Swarm.Spares {
		n := s.newNode(i, 1)
		s.nodes = append(s.nodes, n)
		if i < s.Swarm.Voters {
			initialConfig.Voters = append(initialConfig.Voters, raft.Peer{ID: n.id})
		}
	}
	bootstrapper, fromState := s.workload.(Bootstrapper)
	bootstrapAllVoters := !s.Swarm.Alone
	for i, n := range s.nodes {
		var err error
		switch {
		case fromState && i == 0:
			err = n.bootstrapFromState(bootstrapper, initialConfig)
		case !fromState && (i == 0 || (i < s.Swarm.Voters && bootstrapAllVoters)):
			err = n.bootstrap(initialConfig)
		}
		if err != nil {
			return fmt.Errorf("bootstrap: %w", err)
		}
		if err := n.start(); err != nil {
			return fmt.Errorf("start: %w", err)
		}
	}
	return nil
}

func (s *Sim) newNode(nodeIndex int, incarnation uint64) *Node {
	n := s.World.addNode(raft.PeerID{Node: raft.NodeID(nodeIndex + 1), Incarnation: incarnation})
	if d := s.Swarm.Drift; d > 0 {
		n.setDrift(s.World.rand.Int64N(2*d+1) - d)
	}
	return n
}

// scheduleRestarts periodically restarts a random node if it is down.
func (s *Sim) scheduleRestarts() {
	s.World.After(s.World.jitter(4*s.Swarm.FaultLasts), "supervisor", func() {
		s.start(s.randomNode())
		s.scheduleRestarts()
	})
}

// shortDelay returns the latency of the network and of local operations after the fault phase.
func (s *Sim) shortDelay() time.Duration { return s.Swarm.Heartbeat / 20 }

// stopFaults ends the injection of new faults, and shortens all latencies.
func (s *Sim) stopFaults() {
	w := s.World
	s.faultsStopped = true
	shortDelay := s.shortDelay()
	w.net.setOptions(NetworkOptions{Delay: shortDelay, Jitter: shortDelay, InOrder: s.checksProgress})
	times := &w.opt.Times
	times.Loop = min(times.Loop, shortDelay)
	times.Sync = min(times.Sync, shortDelay)
	times.Apply = min(times.Apply, shortDelay)
	times.Snapshot = min(times.Snapshot, s.Swarm.Election)
}

// repair stops all faults and checks that the cluster recovers.
func (s *Sim) repair() error {
	w, electionTimeout := s.World, s.Swarm.Election
	s.stopFaults()
	s.configFrozen = false
	w.net.heal()
	for _, n := range s.nodes {
		s.heal(n)
	}
	s.workload.Calm() // notifies the workload that faults have stopped
	// Allow extra time for lagging nodes, because replication may be limited to one entry in
	// flight.
	timeout := 40*electionTimeout + 20*time.Second + time.Duration(s.maxLag())*10*s.shortDelay()
	if err := s.waitFor("a leader", 20*electionTimeout, func() error {
		if n := w.Leader(); n == nil || !n.isReadyLeader() {
			return fmt.Errorf("the leader is %v", n)
		}
		return nil
	}); err != nil {
		return err
	}
	countSuccesses := s.workload.Answered
	succeeded := countSuccesses()
	if err := s.waitFor("a successful request", timeout, func() error {
		if countSuccesses() <= succeeded {
			return fmt.Errorf("the number of successful requests is still %d", succeeded)
		}
		return nil
	}); err != nil {
		return err
	}
	if err := s.waitFor("a stable configuration", timeout, s.checkConfigStable); err != nil {
		return err
	}
	checkWorkloadDone := s.workload.Quiet
	if err := s.waitFor("the workload to finish", timeout+maxDrainTime, checkWorkloadDone); err != nil {
		return err
	}
	// Check again, because latent corruption may have been detected in the meantime.
	if err := s.waitFor("a stable configuration", timeout, s.checkConfigStable); err != nil {
		return err
	}
	s.clientsStopped = true
	return s.waitFor("all nodes to converge", timeout, s.checkConverged)
}

// maxDrainTime is the extra time allowed for the workload to finish.
const maxDrainTime = 5 * time.Minute

// Nodes returns the current incarnation of each NodeID, in order. The caller must not modify the
// slice.
func (s *Sim) Nodes() []*Node { return s.nodes }

// heal clears all faults of n, and resumes or restarts it.
func (s *Sim) heal(n *Node) {
	n.permanent = permanentFaults{}
	n.store.stalledUntil, n.store.failSync = 0, false
	n.store.setFull(false)
	n.store.setOutOfFDs(false)
	n.resume()
	if !n.Running() {
		s.start(n)
	}
}

// maxLag returns the number of committed entries that the slowest node is missing.
func (s *Sim) maxLag() (entries raft.Index) {
	for _, n := range s.nodes {
		entries = max(entries, s.World.checker.commit.Index-min(s.World.checker.commit.Index, n.store.mem.last()))
	}
	return entries
}

// waitFor runs the World until cond returns nil. It reports a liveness violation after timeout.
func (s *Sim) waitFor(desc string, timeout time.Duration, cond func() error) error {
	w := s.World
	start := w.now
	for {
		err := cond()
		if err == nil {
			return nil
		}
		if w.now-start > timeout {
			w.Fail("liveness: timed out waiting for %s, %v after faults stopped: %v", desc, timeout, err)
		}
		if err := w.run(w.now + s.Swarm.Heartbeat); err != nil {
			return err
		}
	}
}

// isReadyLeader reports whether the node is the leader and has committed an entry in its term.
func (n *Node) isReadyLeader() bool {
	if !n.isLeader() {
		return false
	}
	status, _ := n.engine.Status()
	return status.Ready
}

// checkConfigStable returns an error if there is no leader, or if its configuration is joint or
// contains a decommissioned node.
func (s *Sim) checkConfigStable() error {
	leader := s.World.Leader()
	if leader == nil {
		return fmt.Errorf("no leader")
	}
	config := leader.engine.Config()
	if config.Joint() {
		return fmt.Errorf("configuration %+v is joint", config)
	}
	for _, p := range config.Peers() {
		if s.World.nodes[p.ID].decommissioned {
			return fmt.Errorf("decommissioned node %v is still a member", p.ID)
		}
	}
	return nil
}

// checkConverged returns an error if the log or state of any member differs from the leader's.
func (s *Sim) checkConverged() error {
	leader := s.World.Leader()
	if leader == nil {
		return fmt.Errorf("no leader")
	}
	want, applied := leader.engine.Status()
	if want.Commit != want.Last.Index || applied != want.Commit {
		return fmt.Errorf("%v: last index %d, commit index %d, applied index %d",
			leader, want.Last.Index, want.Commit, applied)
	}
	_, wantHash := leader.machine.Applied()
	for _, p := range leader.engine.Config().Peers() {
		n := s.World.nodes[p.ID]
		if n.engine == nil {
			return fmt.Errorf("%v is not running", n)
		}
		got, applied := n.engine.Status()
		_, gotHash := n.machine.Applied()
		if got.Last != want.Last || got.Commit != want.Commit || applied != want.Commit ||
			gotHash != wantHash || got.Stateless {
			return fmt.Errorf(
				"%v has last %+v, commit %d, applied %d, state %x; leader %v has last %+v, applied %d, state %x",
				n, got.Last, got.Commit, applied, gotHash, leader, want.Last, want.Commit, wantHash)
		}
		if logHash := n.store.mem.hash(); logHash != leader.store.mem.hash() {
			return fmt.Errorf("the log of %v differs from that of %v", n, leader)
		}
	}
	return nil
}
