package nemesis

import (
	"slices"
	"time"
)

// faultKind identifies a type of fault.
type faultKind string

// category is a group of fault kinds. Only one fault per category is active at a time, but faults
// of different categories overlap.
type category int

const (
	linkFaults           category = iota // degraded links
	partitionFaults                      // cut links
	nodeFaults                           // node processes and disks
	clientAndClockFaults                 // client processes and all clocks
	numCategories
)

// kindInfo describes a fault kind.
type kindInfo struct {
	kind                     faultKind
	category                 category
	minDuration, maxDuration time.Duration
	// exceedsDrift is true if the fault violates the assumed bound on clock drift, so validity
	// deadlines are not checked.
	exceedsDrift bool
	// skewsLeader is true if the fault may disturb the leader's clock, so session expiry times are
	// not checked.
	skewsLeader bool
}

const (
	packetLoss        faultKind = "loss"
	packetDelay       faultKind = "delay"
	packetDuplication faultKind = "duplicate"
	packetReordering  faultKind = "reorder"
	packetCorruption  faultKind = "corrupt"
	bandwidthLimit    faultKind = "bandwidth"
	connectionReset   faultKind = "reset"

	networkSplit        faultKind = "split"
	oneWayCut           faultKind = "one-way cut"
	nodeIsolation       faultKind = "isolated node"
	bridgePartition     faultKind = "bridge partition"
	clientIsolation     faultKind = "isolated client"
	halfOpenConnections faultKind = "half-open"

	killNode     faultKind = "kill node"
	killLeader   faultKind = "kill leader"
	killMinority faultKind = "kill minority"
	killAll      faultKind = "kill all nodes"
	pauseNode    faultKind = "pause node"
	pauseLeader  faultKind = "pause leader"
	slowDisk     faultKind = "slow disk"
	hungDisk     faultKind = "hung disk"
	fullDisk     faultKind = "full disk"
	powerCut     faultKind = "power cut"
	powerCutAll  faultKind = "power cut on all nodes"

	pauseHolder    faultKind = "pause holder"
	killHolder     faultKind = "kill holder"
	nodeWallJump   faultKind = "node wall clock jump"
	clientWallJump faultKind = "client wall clock jump"
	nodeMonoJump   faultKind = "node monotonic clock jump"
	clientMonoJump faultKind = "client monotonic clock jump"
	nodeDrift      faultKind = "node clock drift"
	clientDrift    faultKind = "client clock drift"
	excessiveDrift faultKind = "leader clock drift above 1%"
)

// allKinds returns every fault kind.
func allKinds() []kindInfo {
	const s = time.Second
	return []kindInfo{
		{kind: packetLoss, category: linkFaults, minDuration: 3 * s, maxDuration: 7 * s},
		{kind: packetDelay, category: linkFaults, minDuration: 3 * s, maxDuration: 7 * s},
		{kind: packetDuplication, category: linkFaults, minDuration: 3 * s, maxDuration: 6 * s},
		{kind: packetReordering, category: linkFaults, minDuration: 3 * s, maxDuration: 6 * s},
		{kind: packetCorruption, category: linkFaults, minDuration: 3 * s, maxDuration: 6 * s},
		{kind: bandwidthLimit, category: linkFaults, minDuration: 3 * s, maxDuration: 7 * s},
		{kind: connectionReset, category: linkFaults, minDuration: 2 * s, maxDuration: 4 * s},

		{kind: networkSplit, category: partitionFaults, minDuration: 2 * s, maxDuration: 6 * s},
		{kind: oneWayCut, category: partitionFaults, minDuration: 2 * s, maxDuration: 6 * s},
		{kind: nodeIsolation, category: partitionFaults, minDuration: 2 * s, maxDuration: 6 * s},
		{kind: bridgePartition, category: partitionFaults, minDuration: 2 * s, maxDuration: 6 * s},
		{kind: clientIsolation, category: partitionFaults, minDuration: 2 * s, maxDuration: 6 * s},
		{kind: halfOpenConnections, category: partitionFaults, minDuration: 2 * s, maxDuration: 4 * s},

		{kind: killNode, category: nodeFaults, minDuration: s / 2, maxDuration: 3 * s},
		{kind: killLeader, category: nodeFaults, minDuration: s / 2, maxDuration: 3 * s},
		{kind: killMinority, category: nodeFaults, minDuration: s / 2, maxDuration: 3 * s},
		{kind: killAll, category: nodeFaults, minDuration: s / 2, maxDuration: 2 * s},
		{kind: pauseNode, category: nodeFaults, minDuration: s, maxDuration: 5 * s},
		{kind: pauseLeader, category: nodeFaults, minDuration: s, maxDuration: 5 * s},
		{kind: slowDisk, category: nodeFaults, minDuration: 3 * s, maxDuration: 6 * s},
		{kind: hungDisk, category: nodeFaults, minDuration: 2 * s, maxDuration: 5 * s},
		{kind: fullDisk, category: nodeFaults, minDuration: 3 * s, maxDuration: 6 * s},
		{kind: powerCut, category: nodeFaults, minDuration: s / 2, maxDuration: 2 * s},
		{kind: powerCutAll, category: nodeFaults, minDuration: s / 2, maxDuration: s},

		{kind: pauseHolder, category: clientAndClockFaults, minDuration: 4 * s, maxDuration: 6 * s},
		{kind: killHolder, category: clientAndClockFaults, minDuration: s / 2, maxDuration: 2 * s},
		{kind: nodeWallJump, category: clientAndClockFaults, minDuration: 2 * s, maxDuration: 5 * s},
		{kind: clientWallJump, category: clientAndClockFaults, minDuration: 2 * s, maxDuration: 5 * s},
		{kind: nodeMonoJump, category: clientAndClockFaults, minDuration: 4 * s, maxDuration: 5 * s, skewsLeader: true},
		{kind: clientMonoJump, category: clientAndClockFaults, minDuration: 2 * s, maxDuration: 4 * s},
		{kind: nodeDrift, category: clientAndClockFaults, minDuration: 4 * s, maxDuration: 8 * s},
		{kind: clientDrift, category: clientAndClockFaults, minDuration: 4 * s, maxDuration: 8 * s},
		{
			kind:         excessiveDrift,
			category:     clientAndClockFaults,
			minDuration:  4 * s,
			maxDuration:  8 * s,
			exceedsDrift: true,
			skewsLeader:  true,
		},
	}
}

// kinds returns the fault kinds of a category.
func (c category) kinds() []kindInfo {
	return slices.DeleteFunc(allKinds(), func(k kindInfo) bool { return k.category != c })
}

// info returns the description of a fault kind.
func (k faultKind) info() kindInfo {
	all := allKinds()
	return all[slices.IndexFunc(all, func(i kindInfo) bool { return i.kind == k })]
}
