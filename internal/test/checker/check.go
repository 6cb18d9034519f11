package checker

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Options describes the conditions of a run and the requirements that it must meet.
type Options struct {
	Minimum Minimum
	// Faults counts, for each kind of fault, the injections that took effect. A count of 0 is a
	// violation.
	Faults map[string]int64
	// SkewedProcesses lists the processes whose clocks drifted by more than 1% or stopped
	// undetectably. Their validity deadlines are not checked, but their responses are still
	// compared with the log.
	SkewedProcesses []string
	// LeadersSkewed indicates that the clock of a leader may have drifted by more than 1% or
	// stopped. It disables the checks of session expiry times.
	LeadersSkewed bool
	// UnfencedResources lists the resources that do not check fencing tokens, for control
	// experiments. Their lost updates are counted in [Result.LostUpdates] and are not violations.
	UnfencedResources []string
	// ExpirySlack is how much later than guaranteed a session may expire, to allow for paused
	// leaders and machines. If it is 0, late expiry is not checked.
	ExpirySlack time.Duration
	// Partitions lists the network partitions. It may be set only for a run that had no other
	// faults, because processes that were never partitioned must not lose any hold or session.
	Partitions []Partition
	// RecoveryTimeout is the maximum time from the end of a partition until every process has been
	// granted a lock.
	RecoveryTimeout time.Duration
	// SearchTimeout is the timeout for the linearizability search of one lock's history. The
	// default is 10 seconds.
	SearchTimeout time.Duration
	// Dir is the directory for visualizations of failed searches. If it is empty, none are written.
	Dir string
}

// Minimum specifies the least amount of activity that a run must contain to be meaningful.
type Minimum struct {
	Operations, Grants, Writes int64
	SearchedLocks              int64 // locks checked by the linearizability search
	HandOvers                  int64 // total over all partitions
	Kinds                      map[Kind]int64
}

// Result holds the statistics and violations that [Check] found.
type Result struct {
	Operations      int64 // recorded operations, excluding Held and Lost
	UnknownOutcomes int64 // operations with an unknown outcome
	UnackedApplied  int64 // requests without a response that are in the log
	UnackedDropped  int64 // requests without a response that are not in the log
	Grants          int64 // grants that clients received
	Writes          int64 // writes that resources accepted
	LostUpdates     int64 // lost updates at unfenced resources

	Entries       int64 // log entries
	Responses     int64 // responses compared with the model
	Reads         int64 // responses to linearizable reads
	Renewals      int64 // confirmed keepalives
	Expiries      int64 // expired sessions whose TTL is known
	SearchedLocks int64 // locks checked by the linearizability search
	SkippedLocks  int64 // locks whose histories were too long to search

	Partitions []PartitionResult // one per element of Options.Partitions

	Violations     []Violation // the first few violations of each check
	ViolationCount int64       // total number of violations
}

// Violation describes a failed check.
type Violation struct {
	Check   string   // name of the check
	Text    string   // description of the problem
	Details []string // the operations, responses or entries involved
}

// String formats the violation, with one line per detail.
func (v Violation) String() string {
	return strings.Join(append([]string{v.Check + ": " + v.Text}, v.Details...), "\n    ")
}

// Err returns an error that lists the retained violations, or nil if there are none.
func (r *Result) Err() error {
	if r.ViolationCount == 0 {
		return nil
	}
	errs := []error{fmt.Errorf("%d violations", r.ViolationCount)}
	for _, x := range r.Violations {
		errs = append(errs, errors.New(x.String()))
	}
	return errors.Join(errs...)
}

// maxViolationsPerCheck is the number of violations that are retained for each check.
const maxViolationsPerCheck = 10

// report accumulates the results of the checks.
type report struct {
	Result

	countByCheck map[string]int
	countByKind  map[Kind]int64
}

// add records a violation. The details are formatted only if the violation is retained.
func (r *report) add(check, text string, details ...any) {
	r.ViolationCount++
	r.countByCheck[check]++
	if r.countByCheck[check] > maxViolationsPerCheck {
		return
	}
	v := Violation{Check: check, Text: text}
	for _, x := range details {
		v.Details = append(v.Details, fmt.Sprint(x))
	}
	r.Violations = append(r.Violations, v)
}

// Check verifies that the client history and the applied logs of all nodes are consistent with each
// other and with lockd's guarantees, and that the run meets o.Minimum. An error means that the
// check could not be completed; callers must treat it as a failure.
func Check(h *History, appliedLogs []*AppliedLog, o Options) (*Result, error) {
	r := &report{countByCheck: map[string]int{}}
	log := mergeAppliedLogs(appliedLogs, r)
	r.Entries = int64(len(log))
	countOperations(h, r)
	t := buildTraffic(h.Frames)
	rp := replay(log, t, r)
	if rp != nil {
		rp.checkResponses()
		rp.checkOperations(h.Operations)
		rp.checkSessions()
		rp.checkRevocations()
		rp.checkRealTime()
		rp.checkExpiry(o)
		rp.checkPartitions(h, appliedLogs, o)
	}
	checkTokens(grantsFromOperations(h.Operations), r)
	checkTokens(grantsFromTraffic(t), r)
	checkSingleOutcome(t, rp, r)
	checkQueueOrder(t, r)
	checkValidity(h, t, o.SkewedProcesses, r)
	checkFencing(h.Operations, o.UnfencedResources, r)
	if err := checkLinearizability(h, t.minHoldTokens(), o, r); err != nil {
		return nil, err
	}
	checkMinimum(o, r)
	return &r.Result, nil
}

// countOperations adds the operation counts of h to r.
func countOperations(h *History, r *report) {
	r.countByKind = map[Kind]int64{}
	for i := range h.Operations {
		o := &h.Operations[i]
		r.countByKind[o.Kind]++
		if o.Kind == Held || o.Kind == Lost {
			continue
		}
		r.Operations++
		switch {
		case o.Outcome == Unknown:
			r.UnknownOutcomes++
		case o.Outcome == OK && (o.Kind == Acquire || o.Kind == HandOver):
			r.Grants++
		case o.Outcome == OK && o.Kind == Write:
			r.Writes++
		}
	}
}

// checkMinimum checks that the run had enough activity and that every fault took effect.
func checkMinimum(o Options, r *report) {
	require := func(name string, got, want int64) {
		if got < want {
			r.add("traffic", fmt.Sprintf("got %d %s, want at least %d", got, name, want))
		}
	}
	require("operations", r.Operations, o.Minimum.Operations)
	require("grants", r.Grants, o.Minimum.Grants)
	require("accepted writes", r.Writes, o.Minimum.Writes)
	require("searched locks", r.SearchedLocks, o.Minimum.SearchedLocks)
	handOvers := int64(0)
	for _, p := range r.Partitions {
		handOvers += p.HandOvers
	}
	require("handovers from partitioned clients", handOvers, o.Minimum.HandOvers)
	for _, kind := range slices.Sorted(maps.Keys(o.Minimum.Kinds)) {
		require(fmt.Sprintf("operations of kind %q", kind), r.countByKind[kind], o.Minimum.Kinds[kind])
	}
	for _, fault := range slices.Sorted(maps.Keys(o.Faults)) {
		if o.Faults[fault] <= 0 {
			r.add("traffic", fmt.Sprintf("fault %q never took effect", fault))
		}
	}
}
