package lockd_test

import (
	"slices"
	"time"

	"github.com/lockd/lockd/membership"
)

// maybeInjectFault injects a fault at random, with a higher probability while a bootstrap is in
// progress.
func (r *race) maybeInjectFault(result *raceResult) {
	probability := r.faultRate
	inProgress, allJoined := false, true
	for _, n := range r.raceNodes[:numRaceNodes] {
		s := n.Config.Disk.BootstrapState()
		inProgress = inProgress || s.Prepared != ""
		allJoined = allJoined && s.Cluster != ""
	}
	if inProgress {
		probability *= 4
	}
	if allJoined || r.rng.Float64() >= probability {
		return
	}
	if r.injectFault() {
		result.contended = true
	}
}

// injectFault picks a random fault and injects it if it is currently allowed. It reports whether it
// did.
func (r *race) injectFault() bool {
	const maxDuration = 4 * time.Second
	n := r.raceNodes[r.rng.IntN(numRaceNodes)]
	other := r.raceNodes[r.rng.IntN(numRaceNodes)]
	switch kind := r.rng.IntN(8); {
	case kind < 3: // crashes are biased toward the coordinator
		for _, candidate := range r.raceNodes[:numRaceNodes] {
			if candidate.Config.Disk.BootstrapState().IsCoordinator && r.rng.IntN(2) == 0 {
				n = candidate
			}
		}
		if !n.isUp || !r.mayCrash(n) {
			return false
		}
		n.crash(r.randDuration(maxDuration), false)
		r.count("crash")
	case kind == 3:
		if !n.isUp || !r.mayCrash(n) || !r.mayWipe(n) {
			return false
		}
		r.wipesLeft--
		n.crash(r.randDuration(maxDuration), true)
		r.count("wipe")
	case kind == 4:
		sideMask := r.rng.Uint64()
		until := time.Now().Add(r.randDuration(maxDuration))
		for i := range numRaceNodes {
			for j := range i {
				if sideMask>>i&1 != sideMask>>j&1 {
					r.cut(i, j, until, r.Net.Cut)
				}
			}
		}
		r.count("partition")
	case kind == 5:
		r.cut(n.index, other.index, time.Now().Add(r.randDuration(maxDuration)), r.Net.Cut)
		r.count("link cut")
	case kind == 6:
		r.cut(n.index, other.index, time.Now().Add(r.randDuration(maxDuration)), r.Net.CutOneWay)
		r.count("one-way cut")
	default:
		if n.index != other.index {
			r.Net.Delay(hostIP(n.index), hostIP(other.index), r.randDuration(maxRaceDelay))
		}
		r.count("delay")
	}
	return true
}

// mayCrash reports whether n may be crashed. If two operators call Init, their nodes must stay up
// until both have a cluster.
func (r *race) mayCrash(n *raceNode) bool {
	return r.callerMayFail || !slices.Contains(r.initCallers, n.index) || r.callersJoined()
}

func (r *race) callersJoined() bool {
	return !slices.ContainsFunc(r.initCallers,
		func(i int) bool { return r.raceNodes[i].Config.Disk.BootstrapState().Cluster == "" })
}

// mayWipe reports whether the disk of n may be wiped. It must not be wiped if the node coordinates
// a bootstrap or has a cluster, or if other nodes could already depend on its stored state.
func (r *race) mayWipe(n *raceNode) bool {
	s := n.Config.Disk.BootstrapState()
	switch {
	case r.wipesLeft == 0 || n.wasCoordinator || s.IsCoordinator || s.Cluster != "" ||
		slices.Contains(r.initCallers, n.index):
		return false
	case r.method == methodInitialCluster:
		return slices.ContainsFunc(r.raceNodes[:numRaceNodes], func(n *raceNode) bool { return !n.everStarted })
	case r.method == methodInit:
		return r.countOf("init call") == 0
	}
	return true
}

// cut disconnects two nodes until the given time. It never separates two nodes on which Init may
// still create a cluster.
func (r *race) cut(i, j int, until time.Time, cutLink func(a, b string)) {
	bothCallInit := slices.Contains(r.initCallers, i) && slices.Contains(r.initCallers, j)
	if i == j || bothCallInit && !r.callersJoined() {
		return
	}
	r.logf("cut n%d from n%d until %s", i+1, j+1, until.Format("04:05.000"))
	r.cuts[nodePair(i, j)] = until
	cutLink(hostIP(i), hostIP(j))
}

// repair ends all faults and corrects misconfigured nodes, as an operator would.
func (r *race) repair(result *raceResult) {
	r.logf("repairing all faults")
	r.bridgeSwitchAt = time.Time{}
	r.healAndStartAll(result)
	for _, n := range r.raceNodes {
		if n.fixConfig != nil {
			n.crash(0, false)
			n.fixConfig(&n.Config)
			r.healAndStartAll(result)
		}
	}
	// BootstrapExpect requires an exact number of nodes, so stop the surplus nodes until a cluster
	// exists.
	if r.expectedNodes == 0 || r.expectedNodes == numRaceNodes {
		return
	}
	for deadline := time.Now().Add(raceRecoveryTime); time.Now().Before(deadline) &&
		(r.anyPrepared() || !r.allDiscovered()) && !r.hasCluster(); r.tick() {
		r.step(result) // let pending bootstraps and discovery finish first
	}
	if r.hasCluster() {
		return
	}
	surplus := numRaceNodes - r.expectedNodes
	for _, n := range r.raceNodes[:numRaceNodes] {
		if surplus > 0 {
			surplus--
			n.crash(time.Hour, false)
		}
	}
	for deadline := time.Now().Add(raceRecoveryTime); time.Now().Before(deadline) && !r.hasCluster(); r.tick() {
		r.step(result)
	}
	r.healAndStartAll(result)
}

func (r *race) hasCluster() bool {
	return slices.ContainsFunc(r.raceNodes,
		func(n *raceNode) bool { return n.Config.Disk.BootstrapState().Cluster != "" })
}

func (r *race) anyPrepared() bool {
	return slices.ContainsFunc(r.raceNodes,
		func(n *raceNode) bool { return n.Config.Disk.BootstrapState().Prepared != "" })
}

// allDiscovered reports whether every node sees all other nodes as alive in gossip.
func (r *race) allDiscovered() bool {
	for _, n := range r.raceNodes[:numRaceNodes] {
		alive := 0
		if s := n.running(); s != nil {
			members, _ := s.GossipMembers() // empty until the node is listening
			for _, m := range members {
				if m.Status == membership.Alive.String() {
					alive++
				}
			}
		}
		if alive < numRaceNodes {
			return false
		}
	}
	return true
}

// healAndStartAll heals the network and starts all stopped nodes.
func (r *race) healAndStartAll(result *raceResult) {
	for p := range r.cuts {
		r.heal(p)
	}
	for _, n := range r.raceNodes {
		if !n.isUp {
			n.startAt = time.Now()
		}
	}
	for slices.ContainsFunc(r.raceNodes, func(n *raceNode) bool { return !n.isUp }) {
		r.step(result)
		r.tick()
	}
}

const bridgeNode = 2 // index of the node that switches sides; see setUpBridge

// setUpBridge partitions the network so that the first three nodes can only reach each other. The
// third node is the bridge: switchBridge later crashes it and restarts it in the partition of the
// last two nodes. The ideal moment is after the first two nodes have created a cluster, but before
// the bridge has learned of it. The bridge's prepared state must then prevent a second bootstrap.
func (r *race) setUpBridge(startSpread time.Duration) {
	r.faultRate = 0
	r.bridgeSwitchAt = time.Now().Add(startSpread/2 + r.randDuration(3*time.Second))
	for i := range numRaceNodes {
		for j := range i {
			if j <= bridgeNode && bridgeNode < i {
				r.cut(i, j, r.bridgeSwitchAt.Add(time.Minute), r.Net.Cut)
			}
		}
	}
}

func (r *race) switchBridge(result *raceResult) {
	n := r.raceNodes[bridgeNode]
	createdWithoutBridge := n.Config.Disk.BootstrapState().Cluster == "" &&
		slices.ContainsFunc(r.raceNodes[:bridgeNode],
			func(n *raceNode) bool { return n.Config.Disk.BootstrapState().Cluster != "" })
	if r.bridgeSwitchAt.IsZero() || time.Now().Before(r.bridgeSwitchAt) && !createdWithoutBridge || !n.isUp {
		return
	}
	r.bridgeSwitchAt = time.Time{}
	for i := range numRaceNodes {
		switch {
		case i < bridgeNode:
			r.cut(i, bridgeNode, time.Now().Add(time.Minute), r.Net.Cut)
		case i > bridgeNode:
			r.heal(nodePair(i, bridgeNode))
		}
	}
	n.crash(r.randDuration(time.Second), false)
	r.count("crash")
	r.count("partition")
	result.contended = true
}
