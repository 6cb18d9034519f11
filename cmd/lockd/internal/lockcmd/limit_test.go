//go:build unix

package lockcmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestLimitEndsRequestInOutage checks that an outage after the opening of the session neither
// blocks a limited request nor counts as a conflict.
func TestLimitEndsRequestInOutage(t *testing.T) {
	tier.System(t)
	t.Parallel()
	processes := map[string]*clitest.Process{}
	for _, args := range []string{
		"lock jobs/a -q -E 0 --try --at-least 1h -- echo ran",
		"lock jobs/a -q -E 0 --wait 10ms -- echo ran",
		"elect jobs/a -q -E 0 --try --ttl 5m -- echo ran",
		"lease acquire jobs/a -q -E 0 --wait 10ms",
	} {
		proxy, _ := clitest.StartProxiedServer(t)
		proxy.PartitionAfter("jobs/a")
		processes[args] = clitest.NewProcess(t, proxy.Addr().String(), strings.Fields(args)...).Start()
	}
	for args, p := range processes {
		code := p.ExitCode()
		if code != exit.Unavailable || p.OutBuf.String() != "" || !strings.Contains(p.ErrBuf.String(), "in time") {
			t.Errorf("%s: got exit code %d (want %d), output: %s%s",
				args, code, exit.Unavailable, p.OutBuf.String(), p.ErrBuf.String())
		}
	}
}

func TestOutageInQueueIsNoConflict(t *testing.T) {
	tier.System(t)
	t.Parallel()
	proxy, endpoint := clitest.StartProxiedServer(t)
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "a")
	p := clitest.NewProcess(t, proxy.Addr().String(), strings.Fields("-v lock a -E 0 --wait 4s -- true")...).Start()
	clitest.WaitFor(t, "the queue", func() bool { return strings.Contains(p.ErrBuf.String(), "in the queue") })
	proxy.Partition()
	if code := p.ExitCode(); code != exit.Unavailable {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Unavailable, p.ErrBuf.String())
	}
}

// startWithLateGrant runs lockd with a request for jobs/a, and returns while a proxy delays the
// grant.
func startWithLateGrant(t *testing.T, args string) (p *clitest.Process, endpoint string, resume func()) {
	t.Helper()
	proxy, endpoint := clitest.StartProxiedServer(t)
	proxy.PartitionAfter("jobs/a")
	p = clitest.NewProcess(t, proxy.Addr().String(), strings.Fields(args)...).Start()
	c := clitest.NewClient(t, endpoint)
	clitest.WaitFor(t, "the grant", func() bool { _, n := clitest.LockCounts(t, c, "jobs/a"); return n == 1 })
	return p, endpoint, proxy.Heal
}

func TestShortWaitOutlastsBriefOutage(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, endpoint, resume := startWithLateGrant(t, "lock jobs/a --timeout 1m --wait 1ms -- true")
	// The outage lasts until a much longer wait has timed out.
	_, stderr, code := clitest.Run(t, endpoint, "lock", "jobs/a", "--wait", "2s", "--", "true")
	if code != exit.NotAcquired {
		t.Errorf("other host: got exit code %d (want %d), stderr: %s", code, exit.NotAcquired, stderr)
	}
	resume()
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, p.ErrBuf.String())
	}
}

func TestLateGrantIsUndone(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, endpoint, resume := startWithLateGrant(t, "-v lock jobs/a --try --at-least 1h -- echo ran")
	clitest.WaitFor(t, "the limit", func() bool { return strings.Contains(p.ErrBuf.String(), "withdrawing") })
	resume()
	if code := p.ExitCode(); code != exit.Unavailable || p.OutBuf.String() != "" {
		t.Errorf("got exit code %d and output %q, want %d and none", code, p.OutBuf.String(), exit.Unavailable)
	}
	if _, stderr, code := clitest.Run(t, endpoint, "lock", "jobs/a", "--try", "--", "true"); code != 0 {
		t.Errorf("next run: got exit code %d (want 0), stderr: %s%s", code, p.ErrBuf.String(), stderr)
	}
}
