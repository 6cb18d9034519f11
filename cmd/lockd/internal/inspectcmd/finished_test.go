//go:build unix

package inspectcmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

var (
	succeededRun = client.Result{Outcome: client.OutcomeSucceeded}
	failedRun    = client.Result{Outcome: client.OutcomeFailed, ExitCode: 3, HasExitCode: true, Message: "disk full"}
)

// startCurrentServer starts a node at the latest cluster version, which records outcomes.
func startCurrentServer(t *testing.T) (endpoint string, c *client.Client) {
	t.Helper()
	endpoint = clitest.StartCluster(t, 1).Endpoints()[0]
	return endpoint, clitest.NewClient(t, endpoint)
}

// finishJob releases l with a result.
func finishJob(t *testing.T, l *client.Lock, r client.Result) {
	t.Helper()
	if err := l.SetResult(r); err != nil {
		t.Fatal(err)
	}
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// checkOutput runs a command line, and returns its output if that matches the pattern.
func checkOutput(t *testing.T, endpoint, line string, wantCode int, pattern string) string {
	t.Helper()
	stdout, stderr, code := runAgainst(t, endpoint, strings.Fields(line)...)
	if code != wantCode || !regexp.MustCompile(pattern).MatchString(stdout+stderr) {
		t.Errorf("%s: got exit code %d, want %d and %s in:\n%s%s", line, code, wantCode, pattern, stdout, stderr)
	}
	return stdout + stderr
}

func TestEveryViewReportsFinishedJob(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	l := clitest.MustLock(t, c, "job", client.AtLeast(time.Hour))
	finishJob(t, l, failedRun)
	watch := clitest.NewProcess(t, endpoint, "watch", "job", "--current")
	watch.Stdout = &watch.ErrBuf
	watch.Start().WaitForLog(`job  finished: the-test.*, (failed, exit code 3.*free in \S+)`)
	waiter := clitest.NewProcess(t, endpoint, "-v", "lock", "job", "--", "true").Start()
	const finished = `finished \(failed, exit code 3\), free in \d`
	waiter.WaitForLog(`waiting: .*(` + finished + `)`)
	rerun := fmt.Sprintf("lockd break job --token %d --reason rerun\n", l.Token())
	misleading := regexp.MustCompile(`unknown|\blease\b|still held|held for|lockd break|--now`)
	for _, view := range []struct {
		line string
		code int
		want string
	}{
		{"ls", 0, ` finished,failed,free-in-\d\S+ +the-test\n`},
		{"ls --holder test", 0, ` finished,failed,free-in-\d`},
		{"show job", 0, finished + `.*\n  message +"disk full"\n  worked +\d`},
		{"why job", 0, `^"job" is held by the-test, which has ` + finished + `[^,]*; 1 in the queue`},
		{"history job", 0, ` finished .* failed, exit code 3: "disk full", worked \S+, free in \d`},
		{"history job --at now", 0, ` finished .* failed, exit code 3.* free in \d`},
		{"history --latest", 0, `\njob +failed +3 .* free in \d`},
		{"top", 0, `\njob .* ` + finished},
		{"check-token job " + fmt.Sprint(l.Token()), exit.Failure, `^free\nlockd: the-test has ` + finished},
		{"leader job", exit.Failure, `has no leader: the-test has ` + finished},
		{"break job", 0, `the-test has already finished \(failed, exit code 3\); ended the minimum hold of "job"`},
	} {
		out := checkOutput(t, endpoint, view.line, view.code, view.want)
		out, suggestsRerun := strings.CutSuffix(out, rerun)
		if want := view.line == "why job"; suggestsRerun != want {
			t.Errorf("%s: suggests a break for a rerun: got %t, want %t", view.line, suggestsRerun, want)
		}
		if misleading.MatchString(out) {
			t.Errorf("%s: the output contains %q:\n%s", view.line, misleading.FindString(out), out)
		}
	}
	watch.WaitForLog(`broken: the-test.*, (failed, exit code 3.*minimum hold until)`)
	checkOutput(t, endpoint, "history job", 0, ` broken .* worked \S+, minimum hold until \d`)
}

func TestShowAndWhyMentionUnfinishedRun(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	for _, name := range []string{"failed", "rerun", "fixed"} {
		finishJob(t, clitest.MustLock(t, c, name), failedRun)
	}
	finishJob(t, clitest.MustLock(t, c, "killed"), client.Result{Outcome: client.OutcomeInterrupted})
	finishJob(t, clitest.MustLock(t, c, "fixed"), succeededRun)
	clitest.MustLock(t, c, "rerun")
	const failed = `The previous run failed \(exit code 3\). For details, run:\s+lockd history `
	checkOutput(t, endpoint, "why failed", 0, failed)
	finishJob(t, clitest.MustLock(t, c, "failed", client.Shared()), succeededRun)
	checkOutput(t, endpoint, "why failed", 0, failed)
	checkOutput(t, endpoint, "why rerun", 0, failed)
	checkOutput(t, endpoint, "why killed", 0, `The previous run was interrupted\.`)
	checkOutput(t, endpoint, "why fixed", 0, `granted now\n$`)
	checkOutput(t, endpoint, "show failed", exit.Failure, failed)
	checkOutput(t, endpoint, "show rerun", 0, failed)
	checkOutput(t, endpoint, "show fixed", exit.Failure, `no holders or waiters\n$`)
}

func TestWhyReportsFailureOverSlowNetwork(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	finishJob(t, clitest.MustLock(t, c, "job", client.ExpectEvery(time.Hour)), failedRun)
	finishJob(t, clitest.MustLock(t, c, "plain"), failedRun)
	proxy := clitest.NewProxy(t)
	proxy.Latency = lookupTimeout * 3 / 5
	proxy.Start(t, endpoint)
	checkOutput(t, proxy.Addr().String(), "why job", 0, `job status: failed`)
	checkOutput(t, proxy.Addr().String(), "why plain", 0, `The previous run failed`)
}

func TestTopCountsGrantsBeforeFirstWaiter(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	for range 4 {
		finishJob(t, clitest.MustLock(t, c, "a"), succeededRun)
	}
	clitest.MustLock(t, c, "a")
	checkOutput(t, endpoint, "lease acquire a --wait 200ms", exit.NotAcquired, "not acquired")
	checkOutput(t, endpoint, "top", 0, `\na +\S+ +0 +5 `)
}

func TestWhyAcceptsLongLeadership(t *testing.T) {
	leader := sampleHolder()
	leader.Since, leader.Origin.Candidate = 100*time.Hour, true
	e := explanationWith(leader)
	e.Holds, e.Lock.Waiting, e.Lock.Waiters = 20, 1, []client.Waiter{{Origin: leader.Origin}}
	out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}, noShard) })
	if !strings.Contains(out, "standbys") || regexp.MustCompile(`hung|longer|lockd break`).MatchString(out) {
		t.Errorf("want a healthy election, got:\n%s", out)
	}
}
