//go:build unix

package schedulers_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// scheduledCommand matches a job in a crontab or a systemd unit. Its groups are the path of lockd
// and the arguments before the job's own command.
var scheduledCommand = regexp.MustCompile(`(?m)^(?:ExecStart=|(?:[\d*/,-]+ +){5})(\S+) (.*) -- \S+$`)

// TestShellRecipesRunShortJobsOnce runs each job in the recipes for cron and systemd twice in a
// row, as two hosts with different clocks would.
func TestShellRecipesRunShortJobsOnce(t *testing.T) {
	t.Parallel()
	packaged := regexp.MustCompile(`src: lockd, dst: ([\w/]+)`).FindStringSubmatch(
		check.Read(t, "../../packaging/nfpm.yaml"))
	if packaged == nil {
		t.Fatal("nfpm.yaml does not install lockd")
	}
	for _, block := range docgen.Examples(t, cronPage) {
		env := newEnvironment(t)
		text := block.Text
		jobs := scheduledCommand.FindAllStringSubmatch(text, -1)
		if len(jobs) == 0 || len(jobs) != strings.Count(text, " -- ") {
			t.Fatalf("recognized %d jobs in:\n%s", len(jobs), text)
		}
		for _, job := range jobs {
			line, path, args := job[0], job[1], strings.Fields(job[2]+" -- echo ran")
			if path != packaged[1] {
				t.Errorf("%s: got the path %s, but the packages install %s", line, path, packaged[1])
			}
			for run, want := range []int{1, 0} {
				cmd := check.Command(t, testcluster.Binary(t), args...)
				cmd.Env = []string{
					"PATH=" + os.Getenv("PATH"), "LOCKD_ENDPOINTS=" + env.cluster.Endpoints()[0], "LOCKD_TIMEOUT=1m",
				}
				output, err := check.Output(cmd)
				if err != nil || strings.Count(output, "ran\n") != want {
					t.Errorf("%s: host %d got error %v and output %q, want %d runs", line, run+1, err, output, want)
				}
			}
		}
	}
}

// A timer with systemd's default accuracy, a random delay or Persistent can fire after the minimum
// hold time of another host's run.
func TestTimerRecipeStartsHostsTogether(t *testing.T) {
	t.Parallel()
	for _, block := range docgen.Examples(t, cronPage) {
		if !regexp.MustCompile(`^\[Timer]\nOnCalendar=.* UTC\nAccuracySec=1s\n\n`).MatchString(block.Text) {
			t.Errorf("the timer must have only a time in UTC and an accuracy of one second:\n%s", block.Text)
		}
	}
}
