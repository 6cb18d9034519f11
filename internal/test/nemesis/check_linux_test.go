package nemesis

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/testdisk"
)

// These constants are the minimum activity of a scenario that lasts scenarioLength. They are scaled
// down for shorter scenarios.
const (
	minOperations = 2500
	minGrants     = 800
	minWrites     = 100
)

// minOperationsByKind returns the minimum number of operations of each kind in a scenario.
func minOperationsByKind() map[checker.Kind]int64 {
	return map[checker.Kind]int64{
		checker.Acquire:  800,
		checker.Release:  600,
		checker.Renew:    10,
		checker.HandOver: 10,
		checker.SetValue: 20,
		checker.Query:    50,
		checker.Write:    minWrites,
		checker.Shard:    minShardRuns,
	}
}

// checkHistory runs the checker on the histories and applied logs in dir. The options function
// receives the names of the recording processes and returns the checker's options.
func checkHistory(dir string, options func(processes []string) checker.Options) (*checker.Result, error) {
	files, err := filepath.Glob(filepath.Join(dir, "history-*"))
	if err != nil {
		return nil, err
	}
	h, err := checker.Read(files...)
	if err != nil {
		return nil, err
	}
	var appliedLogs []*checker.AppliedLog
	for i := range clusterSize {
		appliedLog, err := checker.ReadAppliedLog(appliedLogPath(dir, i))
		if err != nil {
			return nil, err
		}
		appliedLogs = append(appliedLogs, appliedLog)
	}
	var processes []string
	for _, f := range files {
		processes = append(processes, strings.TrimPrefix(filepath.Base(f), "history-"))
	}
	o := options(processes)
	o.SearchTimeout, o.Dir = 10*time.Second, dir
	return checker.Check(h, appliedLogs, o)
}

// checkerOptions returns the requirements that a scenario with this plan must meet. affectedByKind
// is the number of packets, processes or writes that each kind of fault affected.
func (p plan) checkerOptions(processes []string, affectedByKind map[faultKind]int64) checker.Options {
	driftExceeded, leaderSkewed := p.clockViolations()
	// If the plan exceeds the drift limit, the checker must treat the clocks of all processes as
	// skewed, because a leader with a fast clock expires every session early. If the plan stays
	// within the limit, no clock counts as skewed.
	if !driftExceeded {
		processes = nil
	}
	scale := func(n int64) int64 { return n * int64(p.length) / int64(scenarioLength) / raceSlowdown }
	minByKind := map[checker.Kind]int64{}
	for k, n := range minOperationsByKind() {
		minByKind[k] = scale(n)
	}
	faults := map[string]int64{}
	for k := range p.counts() {
		if affectedByKind[k] > 0 { // runScenario checks for faults that had no effect
			faults[string(k)] = affectedByKind[k]
		}
	}
	return checker.Options{
		Minimum: checker.Minimum{
			Operations:    scale(minOperations),
			Grants:        scale(minGrants),
			Writes:        scale(minWrites),
			SearchedLocks: 1,
			Kinds:         minByKind,
		},
		Faults: faults, SkewedProcesses: processes, LeadersSkewed: leaderSkewed,
	}
}

// checkScenario runs the checker on the recorded files of a scenario.
func checkScenario(dir string, p plan, affectedByKind map[faultKind]int64) (*checker.Result, error) {
	return checkHistory(dir, func(processes []string) checker.Options {
		return p.checkerOptions(processes, affectedByKind)
	})
}

// checkLogs searches the process logs for panics, fatal errors and data races.
func (tb *testbed) checkLogs() error {
	files, err := filepath.Glob(filepath.Join(tb.dir, "*.log"))
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		for _, marker := range []string{"panic:", "fatal error:", "DATA RACE", "unexpected fault address"} {
			if i := strings.Index(string(text), marker); i >= 0 {
				errs = append(errs, fmt.Errorf("%s: %.2000s", name, text[i:]))
			}
		}
	}
	return errors.Join(errs...)
}

// checkUnmounted returns an error if any of the disks is still mounted.
func checkUnmounted(disks []*testdisk.Disk) error {
	text, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > 1 && slices.ContainsFunc(disks, func(d *testdisk.Disk) bool { return d.Dir == fields[1] }) {
			return fmt.Errorf("leaked mount: %s", line)
		}
	}
	return nil
}

// checkNoNamespaces returns an error if this process still has a network namespace open.
func checkNoNamespaces() error {
	files, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		return err
	}
	for _, name := range files {
		if target, err := os.Readlink(name); err == nil && strings.HasPrefix(target, "net:") {
			return fmt.Errorf("leaked network namespace: %s", target)
		}
	}
	return nil
}

// checkNoChildren returns an error if this process still has child processes.
func checkNoChildren() error {
	files, err := filepath.Glob("/proc/self/task/*/children")
	if err != nil {
		return err
	}
	for _, name := range files {
		if text, err := os.ReadFile(name); err == nil && len(strings.TrimSpace(string(text))) > 0 {
			return fmt.Errorf("leaked child processes: %s", text)
		}
	}
	return nil
}
