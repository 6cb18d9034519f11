package rolling

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// oldJobFlags are the forms of a job in release 0.5.0. Its job wrappers send the same request as the
// last one.
var oldJobFlags = map[string][]string{
	"try":     strings.Fields("--try -E 0 --at-least 1h --at-most 1h --expect-every 24h"),
	"retry":   strings.Fields("--at-least 12h --retry-failed --wait 3h --at-most 1h --expect-every 24h -E 0"),
	"wrapper": strings.Fields("--try -E 0 --at-least 1h"),
}

// jobScript appends the name of its host to a file. It then exits with the code on its standard input.
const jobScript = `echo "$1" >>"$0"; read -r code; exit "${code:-0}"`

// upgradedJobs runs jobs with the old and the current CLI while their cluster is upgraded.
type upgradedJobs struct {
	*mixedFleet
	schedule string
	running  map[string]*jobHost // by job
	standbys map[string]*jobHost
}

// A jobHost is one execution of a crontab line.
type jobHost struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	output bytes.Buffer
}

// startOldJobs completes one job of each form, and leaves others in progress. The cluster must be at
// the old version.
func startOldJobs(mf *mixedFleet) *upgradedJobs {
	j := &upgradedJobs{
		mixedFleet: mf, running: map[string]*jobHost{}, standbys: map[string]*jobHost{},
		schedule: fmt.Sprintf("0 %d * * * UTC", (time.Now().UTC().Hour()+12)%24), // no period ends during the test
	}
	for form, flags := range oldJobFlags {
		j.finish(j.startJob("done-"+form, "old", mf.oldBinary, flags...), 0)
		j.running["running-"+form] = j.startJob("running-"+form, "old", mf.oldBinary, flags...)
	}
	j.running["failing"] = j.startJob("failing", "old", mf.oldBinary, oldJobFlags["retry"]...)
	for job := range j.running {
		j.awaitRuns(job, "old")
	}
	for _, job := range []string{"running-retry", "failing"} {
		j.standbys[job] = j.startJob(job, "standby", mf.oldBinary, oldJobFlags["retry"]...)
		j.awaitWaiters(job, 1)
	}
	return j
}

// checkScheduleIsRejected checks the error for a schedule on nodes of a cluster that is not upgraded yet.
func (j *upgradedJobs) checkScheduleIsRejected(nodes ...*machine) {
	for _, m := range nodes {
		_, err := j.run("-e", m.clientAddr(), "lock", "early", "--every", j.schedule, "--", "true")
		if err == nil || !strings.Contains(err.Error(), "upgrade") {
			j.t.Errorf("--every on %s, which runs %s: got %v, want an error that names the upgrade",
				m.name, m.binaryPath, err)
		}
	}
}

// checkAfterUpgrade ends the jobs of startOldJobs, and lets both CLIs share further ones.
func (j *upgradedJobs) checkAfterUpgrade() {
	for form, flags := range oldJobFlags {
		j.checkSkipped("done-"+form, flags, "old")

		j.finishBeforeStandby("running-"+form, j.running["running-"+form], 0)
		j.checkSkipped("running-"+form, flags, "old")

		old := j.startJob("old-first-"+form, "old", j.oldBinary, flags...)
		j.awaitRuns("old-first-"+form, "old")
		j.finishBeforeStandby("old-first-"+form, old, 0)
		j.checkSkipped("old-first-"+form, flags, "old")

		j.finish(j.startScheduled("new-first-"+form), 0)
		j.checkSkipped("new-first-"+form, flags, "new")
	}
	j.finishBeforeStandby("failing", j.running["failing"], 3)
	j.checkSkipped("failing", oldJobFlags["retry"], "old", "standby")
}

// finishBeforeStandby ends a run while a host with a schedule stands by, behind the job's old standby
// if it has one. Both must exit with 0.
func (j *upgradedJobs) finishBeforeStandby(job string, run *jobHost, code int) {
	standbys := []*jobHost{j.startScheduled(job)}
	if old := j.standbys[job]; old != nil {
		standbys = slices.Insert(standbys, 0, old)
	}
	j.awaitWaiters(job, len(standbys))
	j.finish(run, code)
	for _, h := range standbys {
		j.finish(h, 0)
	}
}

// checkSkipped runs a job with its old flags on both CLIs, and with a schedule. Only the given hosts
// may have run it afterward.
func (j *upgradedJobs) checkSkipped(job string, flags []string, want ...string) {
	j.finish(j.startJob(job, "late-old", j.oldBinary, flags...), 0)
	j.finish(j.startJob(job, "late-current", j.currentBinary, flags...), 0)
	j.finish(j.startScheduled(job), 0)
	j.finish(j.startJob(job, "last-old", j.oldBinary, flags...), 0)
	if got := j.runsOf(job); !slices.Equal(got, want) {
		j.t.Errorf("%s ran on the hosts %q, want %q", job, got, want)
	}
}

func (j *upgradedJobs) startScheduled(job string) *jobHost {
	return j.startJob(job, "new", j.currentBinary, "--every", j.schedule)
}

func (j *upgradedJobs) endpoints() string { return strings.Join(clientAddrs(j.machines), ",") }

func (j *upgradedJobs) startJob(job, host, binary string, flags ...string) *jobHost {
	args := slices.Concat([]string{"-e", j.endpoints(), "lock", job, "--ttl", "1m"}, flags,
		[]string{"--", "sh", "-c", jobScript, filepath.Join(j.dir, job), host})
	h := &jobHost{cmd: exec.CommandContext(j.t.Context(), binary, args...)}
	h.cmd.Stdout, h.cmd.Stderr = &h.output, &h.output
	var err error
	if h.input, err = h.cmd.StdinPipe(); err != nil {
		j.t.Fatal(err)
	}
	if err := h.cmd.Start(); err != nil {
		j.t.Fatal(err)
	}
	return h
}

// finish lets the script of h exit with a code, if it runs. The CLI must exit with the same code.
func (j *upgradedJobs) finish(h *jobHost, code int) {
	_, _ = fmt.Fprintln(h.input, code) // a host that has skipped the job does not read it
	timer := time.AfterFunc(stepTimeout, func() { _ = h.cmd.Process.Kill() })
	defer timer.Stop()
	if err := h.cmd.Wait(); h.cmd.ProcessState.ExitCode() != code {
		j.t.Fatalf("%v: got %v, want exit code %d: %s", h.cmd, err, code, &h.output)
	}
}

func (j *upgradedJobs) runsOf(job string) []string {
	hosts, _ := os.ReadFile(filepath.Join(j.dir, job)) // the first run creates the file
	return strings.Fields(string(hosts))
}

func (j *upgradedJobs) awaitRuns(job string, want ...string) {
	j.await(job+" has started", func() error {
		if got := j.runsOf(job); !slices.Equal(got, want) {
			return fmt.Errorf("got the hosts %q, want %q", got, want)
		}
		return nil
	})
}

func (j *upgradedJobs) awaitWaiters(job string, want int) {
	j.await(job+" has its standbys", func() error {
		var lock struct{ Waiters []struct{} }
		err := j.get(j.machines[0], "/v1/locks/"+job, &lock)
		if err == nil && len(lock.Waiters) != want {
			err = fmt.Errorf("got %d waiters, want %d", len(lock.Waiters), want)
		}
		return err
	})
}
