package nemesis

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// step is a scheduled action that either injects a fault or removes it.
type step struct {
	offset time.Duration
	fault  fault
	// removeFault ends the fault and returns the number of packets, processes or writes that the
	// fault affected. It is nil in a step that injects the fault.
	removeFault func() int64
}

// planRunner injects and removes the faults of a plan. It runs in a single goroutine.
type planRunner struct {
	*testbed
	steps             []step // sorted by time
	affectedByKind    map[faultKind]int64
	ineffectiveFaults []fault // faults that affected nothing
}

// runPlan injects and removes the plan's faults on schedule. It returns when all of them have been
// removed.
func (tb *testbed) runPlan(p plan) *planRunner {
	tb.t.Helper()
	r := &planRunner{testbed: tb, affectedByKind: map[faultKind]int64{}}
	for _, f := range p.faults {
		r.steps = append(r.steps, step{offset: f.start, fault: f})
	}
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for len(r.steps) > 0 {
		next := r.steps[0]
		timer.Reset(next.offset - time.Since(start))
		select {
		case <-timer.C:
		case <-tb.t.Context().Done():
			return r
		}
		r.steps = r.steps[1:]
		if next.removeFault == nil {
			r.injectNow(next)
		} else {
			r.removeNow(next)
		}
	}
	return r
}

// injectNow injects a fault, or reschedules it if it has no eligible target yet.
func (r *planRunner) injectNow(s step) {
	r.t.Helper()
	removeFault, err := r.inject(s.fault)
	const retryDelay = 200 * time.Millisecond
	switch {
	case errors.Is(err, errNoTarget) && s.offset < s.fault.start+10*time.Second:
		s.offset += retryDelay
		r.schedule(s)
	case err != nil:
		r.t.Fatalf("%s: %v", s.fault, err)
	default:
		r.logEvent("inject %s", s.fault)
		r.schedule(step{offset: s.offset + s.fault.duration, fault: s.fault, removeFault: removeFault})
	}
}

func (r *planRunner) removeNow(s step) {
	affected := s.removeFault()
	r.logEvent("removed %s, which affected %d packets, processes or writes", s.fault, affected)
	r.affectedByKind[s.fault.kind] += affected
	if affected == 0 {
		r.ineffectiveFaults = append(r.ineffectiveFaults, s.fault)
	}
}

// schedule inserts a step after all steps with the same or an earlier time.
func (r *planRunner) schedule(s step) {
	i, _ := slices.BinarySearchFunc(r.steps, s.offset,
		func(other step, at time.Duration) int { return cmp.Or(cmp.Compare(other.offset, at), -1) })
	r.steps = slices.Insert(r.steps, i, s)
}
