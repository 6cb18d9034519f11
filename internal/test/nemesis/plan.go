package nemesis

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// scenarioLength is the default duration of a scenario's fault phase.
const scenarioLength = 45 * time.Second

// scenariosPerBlock is the number of consecutive scenarios that together include every fault kind.
// The first such block of scenarios starts at seed 1.
const scenariosPerBlock = 3

// fault is one entry of a plan. Its target is chosen at injection time, because it depends on which
// nodes are running and which one is the leader.
type fault struct {
	kind     faultKind
	start    time.Duration // offset from the start of the scenario
	duration time.Duration
	seed     uint64  // selects the target
	severity float64 // from 0 to 1
}

// plan is the fault schedule of a scenario.
type plan struct {
	seed   uint64
	length time.Duration
	faults []fault // sorted by start time
}

// newPlan generates a plan. The same seed and length always produce the same plan.
func newPlan(seed uint64, length time.Duration) plan {
	p := plan{seed: seed, length: length}
	rng := rand.New(rand.NewPCG(seed, 1))
	for c := range numCategories {
		p.faults = append(p.faults, c.schedule(seed, length, rng)...)
	}
	slices.SortStableFunc(p.faults, func(a, b fault) int { return cmp.Compare(a.start, b.start) })
	return p
}

// schedule generates a category's sequence of faults. It starts with the kinds that are assigned to
// the scenario, and continues with random kinds that do not violate the clock assumptions.
func (c category) schedule(seed uint64, length time.Duration, rng *rand.Rand) []fault {
	var faults []fault
	assigned := c.assignedKinds(seed)
	safeKinds := slices.DeleteFunc(c.kinds(), func(k kindInfo) bool { return k.exceedsDrift || k.skewsLeader })
	randomDuration := func(lo, hi time.Duration) time.Duration {
		return lo + time.Duration(rng.Int64N(int64(hi-lo)))
	}
	for start := randomDuration(time.Second, 3*time.Second); ; {
		var k kindInfo
		if len(assigned) > 0 {
			k, assigned = assigned[0], assigned[1:]
		} else {
			k = safeKinds[rng.IntN(len(safeKinds))]
		}
		f := fault{
			kind:     k.kind,
			start:    start,
			duration: randomDuration(k.minDuration, k.maxDuration),
			seed:     rng.Uint64(),
			severity: rng.Float64(),
		}
		if f.start+f.duration > length {
			return faults
		}
		faults = append(faults, f)
		start += f.duration + randomDuration(time.Second/2, 2*time.Second)
	}
}

// assignedKinds returns the fault kinds of category c that the scenario with this seed must
// include. The kinds are shuffled and distributed among each group of scenariosPerBlock consecutive
// scenarios.
func (c category) assignedKinds(seed uint64) []kindInfo {
	kinds := c.kinds()
	rng := rand.New(rand.NewPCG((seed+scenariosPerBlock-1)/scenariosPerBlock, uint64(c)+2))
	rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	var assigned []kindInfo
	for i := int((seed + scenariosPerBlock - 1) % scenariosPerBlock); i < len(kinds); i += scenariosPerBlock {
		assigned = append(assigned, kinds[i])
	}
	return assigned
}

// counts returns the number of faults of each kind.
func (p plan) counts() map[faultKind]int {
	n := map[faultKind]int{}
	for _, f := range p.faults {
		n[f.kind]++
	}
	return n
}

// clockViolations reports whether the plan exceeds the assumed bound on clock drift, and whether it
// may disturb the leader's clock.
func (p plan) clockViolations() (driftExceeded, leaderSkewed bool) {
	for _, f := range p.faults {
		driftExceeded = driftExceeded || f.kind.info().exceedsDrift
		leaderSkewed = leaderSkewed || f.kind.info().skewsLeader
	}
	return driftExceeded, leaderSkewed
}

// String returns the plan with one line per fault.
func (p plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "plan for seed %d, %v:\n", p.seed, p.length)
	for _, f := range p.faults {
		fmt.Fprintf(&b, "%s\n", f)
	}
	return b.String()
}

// String returns a one-line description of the fault.
func (f fault) String() string {
	return fmt.Sprintf("%6.1fs +%.1fs %s (%.2f)", f.start.Seconds(), f.duration.Seconds(), f.kind, f.severity)
}
