package nemesis

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// step is a scheduled injection or healing of a fault.
type step struct {
	at    time.Duration
	fault fault
	heal  func() int64 // nil if the step injects the fault
}

// planRunner executes a plan in a single goroutine.
type planRunner struct {
	*testbed
	steps             []step // sorted by time
	hits              map[faultKind]int64
	ineffectiveFaults []fault // faults that had no hits
}

// runPlan injects and heals the plan's faults on schedule. It returns when all are healed.
func (tb *testbed) runPlan(p plan) *planRunner {
	tb.t.Helper()
	r := &planRunner{testbed: tb, hits: map[faultKind]int64{}}
	for _, f := range p.faults {
		r.steps = append(r.steps, step{at: f.start, fault: f})
	}
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for len(r.steps) > 0 {
		next := r.steps[0]
		timer.Reset(next.at - time.Since(start))
		select {
		case <-timer.C:
		case <-tb.t.Context().Done():
			return r
		}
		r.steps = r.steps[1:]
		if next.heal == nil {
			r.injectNow(next)
		} else {
			r.healNow(next)
		}
	}
	return r
}

// injectNow injects a fault, or reschedules it if it has no eligible target yet.
func (r *planRunner) injectNow(s step) {
	r.t.Helper()
	heal, err := r.inject(s.fault)
	const retryDelay = 200 * time.Millisecond
	switch {
	case errors.Is(err, errNoTarget) && s.at < s.fault.start+10*time.Second:
		s.at += retryDelay
		r.schedule(s)
	case err != nil:
		r.t.Fatalf("%s: %v", s.fault, err)
	default:
		r.logEvent("inject %s", s.fault)
		r.schedule(step{at: s.at + s.fault.duration, fault: s.fault, heal: heal})
	}
}

func (r *planRunner) healNow(s step) {
	hits := s.heal()
	r.logEvent("heal %s: %d hits", s.fault, hits)
	r.hits[s.fault.kind] += hits
	if hits == 0 {
		r.ineffectiveFaults = append(r.ineffectiveFaults, s.fault)
	}
}

// schedule inserts a step after all steps with the same or an earlier time.
func (r *planRunner) schedule(s step) {
	i, _ := slices.BinarySearchFunc(r.steps, s.at,
		func(other step, at time.Duration) int { return cmp.Or(cmp.Compare(other.at, at), -1) })
	r.steps = slices.Insert(r.steps, i, s)
}
