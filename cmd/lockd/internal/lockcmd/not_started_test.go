//go:build unix

package lockcmd

import (
	"os"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func writeScript(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	path := clitest.WriteFile(t, "job", text)
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestUnstartableJobFails is not parallel, because a concurrent fork can keep a new script open for
// writing, which fails its exec.
func TestUnstartableJobFails(t *testing.T) {
	tier.System(t)
	const notFound, notExecutable = "command not found", "cannot execute"
	healthy := writeScript(t, "#! /bin/sh -e\nexit 7", 0o700)
	for name, test := range map[string]struct {
		args, command, message string
		code                   int
	}{
		"missing":     {"--", "no-such-program", notFound, exit.NotFound},
		"permission":  {"--", writeScript(t, "true", 0o600), notExecutable, exit.NotExecutable},
		"interpreter": {"--", writeScript(t, "#!/bin/sh\r\n", 0o700), `"/bin/sh\r"`, exit.NotFound},
		// These failures occur only under the lock.
		"format": {"--retry-failed --", writeScript(t, "\x00", 0o700), notExecutable, exit.NotExecutable},
		"shell":  {"--retry-failed -c", "no-such-program", "not found", exit.NotFound},
	} {
		t.Run(name, func(t *testing.T) {
			endpoint, c := clitest.StartServerAndClient(t)
			start := func(args, command string) *clitest.Process {
				line := strings.Fields("lock a --try --at-least 1h --expect-every 2h " + args)
				return clitest.NewProcess(t, endpoint, append(line, command)...).Start()
			}
			expectExit(t, start(test.args, test.command), test.code, test.message)
			if job := onlyJob(t, c); job.Status != client.JobFailed || int(job.Last.Result.ExitCode) != test.code {
				t.Errorf("got %+v with the run %+v, want a failure with code %d", job, job.Last, test.code)
			}
			expectExit(t, start(strings.Replace(test.args, "-c", "--", 1), healthy), 7, "")
		})
	}
}

func TestStartFailureIsRecordedDespiteHungNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t, func(_ int, c *lockd.Config) { c.JobPrefixes = []string{"jobs/"} })
	c := clitest.NewClient(t, endpoint)
	endpoints := clitest.NewProxy(t).Addr().String() + "," + endpoint
	for suffix := range strings.FieldsSeq("a b c d e f") { // the client tries the endpoints in random order
		name := "jobs/" + suffix
		clitest.Run(t, endpoints, "lock", name, "--timeout", "1m", "--", "no-such-program")
		if table, err := c.Jobs(t.Context(), name); err != nil || len(table.Jobs) != 1 ||
			table.Jobs[0].Status != client.JobFailed {
			t.Fatalf("Jobs(%q) = %+v, %v; want a failed job", name, table, err)
		}
	}
}

func TestStartFailureIsPrintedBeforeItIsRecorded(t *testing.T) {
	tier.System(t)
	t.Parallel()
	args := strings.Fields("lock a --timeout 1h --expect-every 1h -- no-such-program")
	clitest.NewProcess(t, clitest.ClosedAddress(t), args...).Start().WaitForLog("command not found")
}

func TestUnrecordedStartFailureIsSilent(t *testing.T) {
	tier.System(t)
	t.Parallel()
	held, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, "a")
	const job = "--timeout 1h --expect-every 1h"
	for name, test := range map[string]struct{ endpoint, flags string }{
		"held":             {held, job},
		"unreachable job":  {clitest.ClosedAddress(t), "--timeout 100ms --expect-every 1h"},
		"unreachable lock": {clitest.ClosedAddress(t), "--timeout 1h"},
	} {
		_, stderr, code := clitest.Run(t, test.endpoint, strings.Fields("lock a "+test.flags+" -- no-such-program")...)
		if code != exit.NotFound || stderr != "lockd: no-such-program: command not found\n" {
			t.Errorf("%s: got exit code %d (want %d), stderr %q", name, code, exit.NotFound, stderr)
		}
	}
}
