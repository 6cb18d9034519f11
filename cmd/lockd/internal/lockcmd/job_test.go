//go:build unix

package lockcmd

import (
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

const standbyArgs = "lock a --at-least 1h --retry-failed "

// startShell starts lockd with the space-separated args and a shell script as its command.
func startShell(t *testing.T, endpoint, args, script string) *clitest.Process {
	t.Helper()
	return clitest.NewProcess(t, endpoint, append(strings.Fields(args), "-c", script)...).Start()
}

// expectExit checks the exit code of p, and that standard error contains message. If message is
// empty, standard error must be empty too.
func expectExit(t *testing.T, p *clitest.Process, want int, message string) {
	t.Helper()
	code := p.ExitCode()
	stderr := p.ErrBuf.String()
	if code != want || !strings.Contains(stderr, message) || (message == "" && stderr != "") {
		t.Errorf("%q: got exit code %d, stderr %q; want %d and %q", p.Args[1:], code, stderr, want, message)
	}
}

// waitForQueue waits until the lock "a" is held and has the given number of waiters.
func waitForQueue(t *testing.T, c *client.Client, waiters int) {
	t.Helper()
	clitest.WaitFor(t, "the waiters and holders", func() bool {
		w, h := clitest.LockCounts(t, c, "a")
		return w == waiters && h == 1
	})
}

func onlyJob(t *testing.T, c *client.Client) client.Job {
	t.Helper()
	table, err := c.Jobs(t.Context(), "")
	if err != nil || len(table.Jobs) != 1 {
		t.Fatalf("Jobs() = %+v, %v; want one job", table, err)
	}
	return table.Jobs[0]
}

func TestStandbysRunUntilOneSucceeds(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	gate := pipetest.Mkfifo(t)
	failing := startShell(t, endpoint, standbyArgs, `read go <"`+gate+`"; exit 3`)
	waitForQueue(t, c, 0)
	succeeding := startShell(t, endpoint, standbyArgs+"-q --wait 1h", "true")
	waitForQueue(t, c, 1)
	skipped := startShell(t, endpoint, standbyArgs+"--wait 1h", "true")
	waitForQueue(t, c, 2)
	clitest.OpenGate(t, gate)
	expectExit(t, failing, 3, "")
	expectExit(t, succeeding, 0, "")
	expectExit(t, skipped, exit.NotAcquired, `"a" skipped: another run has succeeded`)
	expectExit(t, startShell(t, endpoint, standbyArgs+"-q -E 9", "true"), 9, "")
}

func TestStandbySurvivesOutages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	proxy, endpoint := clitest.StartProxiedServer(t)
	c := clitest.NewClient(t, endpoint)
	l := clitest.MustLock(t, c, "a")
	proxy.Partition()
	p := startShell(t, proxy.Addr().String(), standbyArgs+"-q --timeout 1s --wait 1h --ttl "+clitest.ShortTTL, "exit 7")
	outlastTimeout(t, proxy.Addr().String())
	proxy.Heal()
	waitForQueue(t, c, 1)
	proxy.Partition()
	waitForQueue(t, c, 0) // the standby's session has expired
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	proxy.Heal()
	expectExit(t, p, 7, "")
}

// A period that began with the connection would reach into the job's next one.
func TestPeriodStartsBeforeOutage(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	proxy := clitest.NewProxy(t)
	const args = "lock a -q --at-least 2s --retry-failed --wait 1h"
	p := startShell(t, proxy.Addr().String(), args, "true")
	conn, err := proxy.Accept()
	if err != nil {
		t.Fatal(err)
	}
	outlastTimeout(t, proxy.Addr().String())
	_ = conn.Close()
	proxy.Start(t, endpoint)
	expectExit(t, p, 0, "")
	expectExit(t, startShell(t, endpoint, args, "exit 7"), 7, "")
}

func TestSkipDoesNotHideFailedRun(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	const flags = " -q --try -E 0 --at-least 1h"
	expectExit(t, startShell(t, endpoint, "lock good"+flags, "true"), 0, "")
	expectExit(t, startShell(t, endpoint, "lock good"+flags, "exit 7"), 0, "")
	expectExit(t, startShell(t, endpoint, "lock bad"+flags, "exit 3"), 3, "")
	expectExit(t, startShell(t, endpoint, "lock bad"+flags, "true"), exit.NotAcquired, "has failed in this period")
	expectExit(t, startShell(t, endpoint, "lock bad -E 9 --try --at-least 1h", "true"), 9, "lockd jobs forget bad")
}

func TestStandbyReportsUnusableCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := startShell(t, clitest.ClosedAddress(t), standbyArgs+"-q -E 0 --timeout 100ms --wait 400ms", "true")
	expectExit(t, p, exit.Unavailable, "refused")
	p = startShell(t, clitest.ClosedAddress(t), standbyArgs+"--timeout 100ms --at-least 1s", "true")
	expectExit(t, p, exit.Unavailable, "refused")
}

func TestSuccessIsReportedAfterOutage(t *testing.T) {
	tier.System(t)
	t.Parallel()
	proxy, endpoint := clitest.StartProxiedServer(t)
	gate := pipetest.Mkfifo(t)
	p := startShell(t, proxy.Addr().String(), standbyArgs+"--ttl 5m", `echo ready >&2; read go <"`+gate+`"`)
	p.WaitForLog("ready")
	proxy.Partition()
	clitest.OpenGate(t, gate)
	// The outage lasts longer than the timeout of an ordinary release.
	expectExit(t, startShell(t, endpoint, "lock a -q --wait 4s", "true"), exit.NotAcquired, "")
	proxy.Heal()
	if code := p.ExitCode(); code != 0 || p.ErrBuf.String() != "ready\n" {
		t.Errorf("got exit code %d, stderr %q; want a confirmed release", code, p.ErrBuf.String())
	}
}

func TestLeaseDeclaresJob(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.Run(t, endpoint, "lease", "acquire", "a", "--expect-every", "1h")
	if job := onlyJob(t, c); job.Interval != time.Hour || job.Status != client.JobRunning {
		t.Errorf("got %+v, want a running hourly job", job)
	}
}

func TestTimeLimitForfeitsAfterWorkHasStopped(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const stubborn = "trap '' TERM; while :; do sleep 0.05; done"
	for name, test := range map[string]struct{ flags, script string }{
		"clean exit":      {"", "trap 'exit 0' TERM; while :; do sleep 0.05; done"},
		"ignored SIGTERM": {"--stop-time 100ms", stubborn},
		"descendant":      {"--stop-time 100ms --until-last", "(" + stubborn + ") &"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			const message = "time limit of 1s exceeded"
			p := startShell(t, endpoint,
				standbyArgs+"--at-most 1s --expect-every 2h --lock-delay 1m "+test.flags, test.script)
			expectExit(t, p, exit.LockLost, message) // also waits for every process that has the output open
			if r := onlyJob(t, c).Last.Result; r.Outcome != client.OutcomeInterrupted || r.Message != message {
				t.Errorf("got result %+v, want an interruption with %q", r, message)
			}
			expectExit(t, startShell(t, endpoint, "lock a --try", "true"), exit.NotAcquired, "lock-delay")
		})
	}
}

func TestInvalidJobFlagsAreRejected(t *testing.T) {
	tier.System(t)
	endpoint := clitest.ClosedAddress(t)
	for args, want := range map[string]string{
		"lock a --retry-failed -- true":                    "requires --at-least",
		"lock a --at-most 0 -- true":                       "invalid --at-most 0s",
		"elect a --check= -- true":                         "the command is empty",
		"elect a --check-startup 1s -- true":               "require --check",
		"elect a --check true --check-interval 0 -- true":  "invalid --check-interval 0s",
		"elect a --check true --check-startup -1s -- true": "invalid --check-startup -1s",
		"elect a --at-most -1s":                            "invalid --at-most -1s",
		"lock a --expect-every 9000h -- true":              "invalid --expect-every",
		"lease acquire a --expect-every 0":                 "invalid --expect-every 0s",
	} {
		_, stderr, code := clitest.RunInProcess(t, commands, strings.Fields("-e "+endpoint+" "+args)...)
		if code != exit.Usage || !strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d, stderr %q; want a usage error with %q", args, code, stderr, want)
		}
	}
}

func TestRetainedLockIsExplained(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	expectExit(t, startShell(t, endpoint, "lock good --at-least 1h", "true"), 0, "")
	expectExit(t, startShell(t, endpoint, "lock bad --at-least 1h", "exit 3"), 3, "")
	for args, want := range map[string]string{
		"good --try": "has finished (succeeded", "bad --try": "lockd break bad",
		"bad --at-least 1h --wait 1ms": "--every",
	} {
		p := startShell(t, endpoint, "lock "+args, "true")
		expectExit(t, p, exit.NotAcquired, want)
		if text := p.ErrBuf.String(); strings.Contains(text, "held by") || strings.Contains(text, "warning") {
			t.Errorf("%s: got %q, want no holder and no warning", args, text)
		}
	}
	startShell(t, endpoint, "lock good --at-least 1h", "true").WaitForLog("warning: --at-least alone only delays")
}

func TestMinHoldThatCoversIntervalWarns(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	expectExit(t, startShell(t, endpoint, "lock a -n --at-least 1h --expect-every 1h", "true"), 0, "the next run")
	expectExit(t, startShell(t, endpoint, "lock b -n --at-least 59m --expect-every 1h", "true"), 0, "")
}
