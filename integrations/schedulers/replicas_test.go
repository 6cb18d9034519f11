//go:build unix

package schedulers_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
)

// The replicas in testdata use the same durations.
const (
	ttl     = 2 * time.Second
	minHold = time.Second
)

// TestReplicas runs each scheduler as three replicas. On an overloaded machine, a request can time
// out and a session can expire. The test tolerates both, provided that the job is notified.
func TestReplicas(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("testdata/replica.py")
	check.OK(t, err)
	python := func(module, mode string) func(*testing.T) []string {
		return func(t *testing.T) []string { return pythonCommand(t, module, script, mode) }
	}
	gocron := func(mode string) func(*testing.T) []string {
		return func(*testing.T) []string { return []string{"env", gocronVariable + "=" + mode, must(os.Executable())} }
	}
	// The subtests mostly wait, so they all run at once. t.Parallel would allow one per processor.
	var wg sync.WaitGroup
	for name, command := range map[string]func(*testing.T) []string{
		"APScheduler threads": python("apscheduler", "threads"),
		"APScheduler asyncio": python("apscheduler", "asyncio"),
		"Celery":              python("celery", "celery"),
		"gocron Locker":       gocron("locker"),
		"gocron Elector":      gocron("elector"),
		"Quartz":              func(t *testing.T) []string { return java.Command(t, "Replica") },
		"node-cron": func(t *testing.T) []string {
			return []string{"node", compileTypeScript(t, check.Read(t, "testdata/replica.ts"))}
		},
	} {
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				args, nodes := command(t), 1
				if name == "Quartz" {
					nodes = 3
				}
				d := &deployment{environment: newClusterEnvironment(t, nodes), replicas: map[string]*process{}}
				check.OK(t, os.WriteFile(filepath.Join(d.dir, "events"), nil, 0o600))
				check.OK(t, os.WriteFile(filepath.Join(d.dir, "calls"), nil, 0o600))
				for _, replica := range []string{"a", "b", "c"} {
					d.replicas[replica] = d.start(replica, args...)
				}
				// An Elector runs every tick on its leader, so it has no hourly job.
				if name != "gocron Elector" {
					d.checkTickRunsOnce(nil)
					d.checkTickRunsOnce(nil)
				}
				d.checkLongRun()
				d.checkLossSignal()
				d.checkFailedRunIsRetried()
				if nodes > 1 {
					d.checkTickRunsOnce(d.killReplicaAndLeader)
					d.checkTickRunsOnce(nil)
				}
				d.checkKilledReplica()
				d.checkOutage()
				d.checkNoOverlap()
				d.checkPeriodsSucceedOnce()
			})
		})
	}
	wg.Wait()
}

// A deployment is a set of replicas that share a cluster and an event file.
type deployment struct {
	*environment
	replicas map[string]*process // replicas that have not been killed
	lastTick uint64              // token of the last hourly run that was checked
}

// An event is a line of the event file. doc.go describes the fields.
type event struct {
	replica, job, kind, run string
	token                   uint64
}

func (d *deployment) events() []event {
	var events []event
	for line := range strings.Lines(check.Read(d.t, filepath.Join(d.dir, "events"))) {
		if strings.HasSuffix(line, "\n") {
			var e event
			_, _ = fmt.Sscan(line, &e.replica, &e.job, &e.kind, &e.run, &e.token) // the last two are optional
			events = append(events, e)
		}
	}
	return events
}

// await returns the first event that matches.
func (d *deployment) await(what string, match func(event) bool) (found event) {
	d.t.Helper()
	d.waitUntil(what, func() bool {
		events := d.events()
		i := slices.IndexFunc(events, match)
		if i >= 0 {
			found = events[i]
		}
		return i >= 0
	})
	return found
}

// reporters returns the live replicas that have reported an event at or after position from.
func (d *deployment) reporters(from int, job, kind string) map[string]bool {
	replicas := map[string]bool{}
	for _, e := range d.events()[from:] {
		if e.job == job && e.kind == kind && d.replicas[e.replica] != nil {
			replicas[e.replica] = true
		}
	}
	return replicas
}

// currentRun waits until a live replica is running the job "work", and returns the start event.
func (d *deployment) currentRun() (run event) {
	d.t.Helper()
	d.waitUntil("a run", func() bool {
		run = event{}
		for _, e := range d.events() {
			if e.job == "work" && e.kind == "start" && e.token >= run.token {
				run = e
			} else if e.run == run.run {
				run = event{}
			}
		}
		return d.replicas[run.replica] != nil
	})
	return run
}

func (d *deployment) hasEnded(run event) bool {
	run.kind = "stop"
	return slices.Contains(d.events(), run)
}

// outcome waits until the run has ended, and returns "held" or "lost".
func (d *deployment) outcome(run event) string {
	d.t.Helper()
	return d.await("the end of run "+run.run,
		func(e event) bool { return e.run == run.run && (e.kind == "held" || e.kind == "lost") }).kind
}

// finish lets the run end, and returns its outcome.
func (d *deployment) finish(run event) string {
	d.t.Helper()
	check.OK(d.t, os.WriteFile(filepath.Join(d.dir, run.run), nil, 0o600))
	return d.outcome(run)
}

// breakHold ends a hold, and reports whether it still existed.
func (d *deployment) breakHold(name string, token uint64) bool {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), waitTimeout)
	defer cancel()
	err := d.client.Break(ctx, name, token, client.BreakOptions{Reason: "test", Now: true})
	if !errors.Is(err, client.ErrNotHeld) {
		check.OK(d.t, err)
	}
	return err == nil
}

// checkTickRunsOnce treats all calls of the hourly job as one tick, which replicas with different
// clocks reach at different times. Forgetting the job's period starts the next tick. If fault is
// not nil, it is called after the start of the run.
func (d *deployment) checkTickRunsOnce(fault func(run event)) {
	isRun := func(e event) bool { return e.job == "hourly" && e.token > d.lastTick }
	run := d.await("an hourly run", isRun)
	if fault != nil {
		fault(run)
	}
	from := len(d.events())
	d.waitUntil("every replica to skip the hourly job", func() bool {
		skipped := d.reporters(from, "hourly", "skip")
		if runs := slices.DeleteFunc(d.events(), func(e event) bool { return !isRun(e) }); len(runs) != 1 {
			d.t.Fatalf("one tick ran %d times: %v", len(runs), runs)
		}
		return len(skipped) == len(d.replicas)
	})
	// A run that still has its lock, such as that of a killed replica, has not recorded its period.
	if !d.breakHold("jobs/hourly", run.token) {
		ctx, cancel := context.WithTimeout(d.t.Context(), waitTimeout)
		defer cancel()
		check.OK(d.t, d.client.ForgetJob(ctx, "jobs/hourly"))
	}
	d.lastTick = run.token
}

// checkLongRun waits for a run that keeps its lock for longer than the TTL and the minimum hold
// time, while the other replicas skip the job.
func (d *deployment) checkLongRun() {
	d.waitUntil("a long run that keeps its lock", func() bool {
		run, start := d.currentRun(), time.Now()
		from := len(d.events())
		d.waitUntil("the other replicas to skip the job", func() bool {
			skipped := d.reporters(from, "work", "skip")
			skipped[run.replica] = true
			return d.hasEnded(run) || len(skipped) == len(d.replicas) && time.Since(start) > ttl+minHold
		})
		return d.finish(run) == "held"
	})
}

func (d *deployment) checkLossSignal() {
	run := d.currentRun()
	d.breakHold("jobs/work", run.token)
	if got := d.outcome(run); got != "lost" {
		d.t.Fatalf("the job reported %q after a break, want lost", got)
	}
}

func (d *deployment) killReplica(run event) {
	d.replicas[run.replica].kill()
	delete(d.replicas, run.replica)
}

// killReplicaAndLeader kills the replica of a run and the lockd leader, and waits for a new leader.
func (d *deployment) killReplicaAndLeader(run event) {
	d.killReplica(run)
	d.cluster.Crash(d.awaitLeader())
	d.awaitLeader()
}

func (d *deployment) awaitLeader() (leader int) {
	d.waitUntil("a leader", func() bool {
		leader, _ = d.cluster.Leader()
		return leader >= 0
	})
	return leader
}

func (d *deployment) checkKilledReplica() {
	run := d.currentRun()
	d.killReplica(run)
	d.waitUntil("a complete run on another replica", func() bool { return d.finish(d.currentRun()) == "held" })
}

func (d *deployment) checkOutage() {
	d.cluster.CrashAll()
	from := len(d.events())
	d.waitUntil("every scheduler to report an error",
		func() bool { return len(d.reporters(from, "work", "error")) == len(d.replicas) })
}

// checkNoOverlap checks that no run started during a run that kept its lock. A run with a lower
// token is exempt, because it had already lost its lock when it reported its start.
func (d *deployment) checkNoOverlap() {
	events := slices.DeleteFunc(d.events(), func(e event) bool { return e.job != "work" })
	for _, run := range events {
		if run.kind != "held" {
			continue
		}
		position := func(kind string) int {
			return slices.IndexFunc(events, func(e event) bool { return e.run == run.run && e.kind == kind })
		}
		start, stop := position("start"), position("stop")
		for i, e := range events[:stop] {
			if e.kind == "start" && (e.token > run.token || e.token == run.token && i > start) {
				d.t.Errorf("%+v started before the end of %+v", e, run)
			}
		}
	}
}
