package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// comparedModules lists the modules whose versions are included in the report.
var comparedModules = []string{"go.etcd.io/etcd/client/v3"}

// report holds the results of a comparison.
type report struct {
	host      rig.Host
	kills     int
	scenarios []*scenario
}

// print writes the report as a Markdown table, followed by any errors and violations.
func (r report) print(w io.Writer) {
	fmt.Fprintf(w, "%v; %d failures per fault; request timeout %v\n", r.host, r.kills, requestTimeout)
	for module, version := range r.host.Modules {
		fmt.Fprintf(w, "%s %s\n", module, version)
	}
	fmt.Fprint(w, "\n| fault | system | first grant: p50 | p90 | p99 | worst "+
		"| per session: p50 | p99 | waiter: p50 | p99 "+
		"| attempts | errors | timeouts | violations | sessions lost |\n"+
		"|---|---|---|---|---|---|---|---|---|---|---|---|---|---|---|\n")
	for _, sc := range r.scenarios {
		fmt.Fprintln(w, sc.row())
	}
	for _, sc := range r.scenarios {
		for _, problem := range sc.tracker.problems() {
			fmt.Fprintf(w, "\n%s, %s: %s", sc.fault.description, sc.system.name, problem)
		}
	}
	fmt.Fprintln(w)
}

// row formats the scenario as a table row. Times are in milliseconds.
func (sc *scenario) row() string {
	var first, perSession, waiter []time.Duration
	lostSessions := 0
	for _, res := range sc.results {
		perSession = append(perSession, res.SessionGrants...)
		lostSessions += res.LostSessions
		if res.FirstGrant > 0 {
			first = append(first, res.FirstGrant)
		}
		if res.WaiterGrant > 0 {
			waiter = append(waiter, res.WaiterGrant)
		}
	}
	attempts, failures, timeouts, violations := sc.tracker.counts()
	return fmt.Sprintf("| %s | %s | **%s**%s | %s | %s | %s | %s | %s | %s | %s | %d | %d | %d | %d | %d |",
		sc.fault.description, sc.system.name,
		formatQuantile(first, 0.5), sc.targetMark(first), formatQuantile(first, 0.9), formatQuantile(first, 0.99),
		formatQuantile(first, 1), formatQuantile(perSession, 0.5), formatQuantile(perSession, 0.99),
		formatQuantile(waiter, 0.5),
		formatQuantile(waiter, 0.99), attempts, failures, timeouts, violations, lostSessions)
}

// targetMark returns a mark that shows whether lockd's median met the fault's target. It returns an
// empty string if no target applies.
func (sc *scenario) targetMark(first []time.Duration) string {
	switch {
	case sc.fault.targetMillis == 0 || sc.system.name != systems[0].name || len(first) == 0:
		return ""
	case quantile(first, 0.5) <= time.Duration(sc.fault.targetMillis)*time.Millisecond:
		return " ✓"
	default:
		return " ✗"
	}
}

// formatQuantile formats quantile q of list in whole milliseconds, or returns "-" if list is empty.
func formatQuantile(list []time.Duration, q float64) string {
	if len(list) == 0 {
		return "-"
	}
	return fmt.Sprint(quantile(list, q).Round(time.Millisecond).Milliseconds())
}

// quantile returns quantile q of list, using the nearest-rank method. The list must not be empty.
func quantile(list []time.Duration, q float64) time.Duration {
	list = slices.Sorted(slices.Values(list))
	const epsilon = 1e-9 // absorbs rounding error, so that 0.9 of 50 is rank 45
	rank := int(q*float64(len(list)) + 1 - epsilon)
	return list[min(max(rank, 1), len(list))-1]
}

// check returns an error if lockd had a failed attempt, a timeout, a violation, a lost session or a
// missing grant.
func (r report) check() error {
	var errs []error
	for _, sc := range r.scenarios {
		if sc.system.binary != lockd.binary {
			continue
		}
		_, failures, timeouts, violations := sc.tracker.counts()
		lostSessions, missing := 0, 0
		for _, res := range sc.results {
			lostSessions += res.LostSessions
			missing += loadSessions - len(res.SessionGrants)
			if res.WaiterGrant == 0 {
				missing++
			}
		}
		// Tolerate timeouts and missing grants for lockd without failure hints, because its
		// elections can take longer than the request timeout.
		if sc.system.name != systems[0].name {
			timeouts, missing = 0, 0
		}
		if failures+timeouts+violations+lostSessions+missing > 0 {
			errs = append(errs, fmt.Errorf(
				"%s, %s: %d failed attempts, %d timeouts, %d violations, %d lost sessions, %d missing grants",
				sc.fault.description, sc.system.name, failures, timeouts, violations, lostSessions, missing))
		}
	}
	return errors.Join(errs...)
}
