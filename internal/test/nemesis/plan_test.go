package nemesis

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

func TestPlanIsDeterministic(t *testing.T) {
	tier.Full(t)
	different := 0
	for seed := range uint64(50) {
		p := newPlan(seed, scenarioLength)
		if again := newPlan(seed, scenarioLength); p.String() != again.String() {
			t.Errorf("seed %d produced different plans:\n%s\nand\n%s", seed, p, again)
		}
		if next := newPlan(seed+1, scenarioLength); next.faults[0] != p.faults[0] {
			different++
		}
	}
	if different < 45 {
		t.Errorf("%d of 50 plans differ from the next seed's, want at least 45", different)
	}
}

func TestConsecutivePlansCoverAllFaultKinds(t *testing.T) {
	tier.Full(t)
	for first := uint64(1); first < 300; first += scenariosPerBlock {
		counts := map[faultKind]int{}
		for seed := first; seed < first+scenariosPerBlock; seed++ {
			for k, n := range newPlan(seed, scenarioLength).counts() {
				counts[k] += n
			}
		}
		for _, k := range allKinds() {
			if counts[k.kind] == 0 {
				t.Errorf("seeds %d to %d contain no %q fault", first, first+scenariosPerBlock-1, k.kind)
			}
		}
	}
}

func TestPlanOverlapsOnlyAcrossCategories(t *testing.T) {
	tier.Full(t)
	for seed := range uint64(200) {
		var categoryEnd [numCategories]time.Duration
		overlaps := 0
		var latestEnd time.Duration
		p := newPlan(seed, scenarioLength)
		for _, f := range p.faults {
			c := f.kind.info().category
			if f.start < categoryEnd[c] {
				t.Errorf("seed %d: %s overlaps the previous fault of its category", seed, f)
			}
			if f.start < latestEnd {
				overlaps++
			}
			if categoryEnd[c] = f.start + f.duration; categoryEnd[c] > p.length {
				t.Errorf("seed %d: %s ends after the plan", seed, f)
			}
			latestEnd = max(latestEnd, categoryEnd[c])
		}
		if overlaps < 10 {
			t.Errorf("seed %d: got %d overlapping faults, want at least 10", seed, overlaps)
		}
	}
}

// TestPlanClockViolations checks that clockViolations matches the plan's faults, and that enough
// scenarios stay within the clock limits that lockd's guarantees assume.
func TestPlanClockViolations(t *testing.T) {
	tier.Full(t)
	withinDrift, leaderUnskewed := 0, 0
	for seed := uint64(1); seed <= 300; seed++ {
		p := newPlan(seed, scenarioLength)
		counts := p.counts()
		driftExceeded, leaderSkewed := p.clockViolations()
		if driftExceeded != (counts[excessiveDrift] > 0) ||
			leaderSkewed != (counts[excessiveDrift]+counts[nodeMonoJump] > 0) {
			t.Errorf("seed %d: clockViolations() = %t, %t, which does not match the plan:\n%s",
				seed, driftExceeded, leaderSkewed, p)
		}
		if !driftExceeded {
			withinDrift++
		}
		if !leaderSkewed {
			leaderUnskewed++
		}
	}
	if withinDrift != 200 || leaderUnskewed < 100 {
		t.Errorf("of 300 plans, %d are within the drift limit, %d do not skew the leader; want 200 and at least 100",
			withinDrift, leaderUnskewed)
	}
}
