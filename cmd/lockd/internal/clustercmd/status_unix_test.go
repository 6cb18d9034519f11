//go:build unix

package clustercmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestStatusThreeNodes checks the status of a cluster before and after one node has crashed.
func TestStatusThreeNodes(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 3)
	endpoints := strings.Join(c.Endpoints(), ",")
	stdout, stderr, code := runAgainst(t, endpoints, "status")
	if code != 0 || stderr != "" || strings.Count(stdout, "follower") != 2 || strings.Count(stdout, "leader") != 1 {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	holder := clitest.NewClient(t, c.Endpoints()[1])
	clitest.MustLock(t, holder, "jobs/a")
	clitest.WaitFor(t, "n2 to apply the grant", func() bool { // status shows a node's local state
		stdout, stderr, code = runAgainst(t, endpoints, "status", "n2")
		return code != 0 || strings.Contains(stdout, "locks jobs/…")
	})
	if code != 0 || stderr != "" || strings.Contains(stdout, "n1") || !strings.Contains(stdout, "\nstate ") ||
		!strings.Contains(stdout, "\nkeepalives ") ||
		!strings.Contains(stdout, holder.Session().ID().String()+"  the-test") ||
		!strings.Contains(stdout, "locks jobs/…") || !strings.Contains(stdout, "from 127.0.0.1") {
		t.Errorf("unexpected result: exit code %d, output:\n%s%s", code, stdout, stderr)
	}
	stdout, stderr, code = runAgainst(t, endpoints, "status", "n9")
	if code != exit.Failure || stdout != "" || !strings.Contains(stderr, `no node "n9"`) {
		t.Errorf("got exit code %d (want %d), output:\n%s%s", code, exit.Failure, stdout, stderr)
	}
	c.Crash(2)
	clitest.WaitFor(t, "a remaining node to be the leader", func() bool {
		stdout, stderr, code = runAgainst(t, endpoints, "status")
		return code == 0
	})
	if stderr != "lockd: n3 unreachable; 0 more nodes may fail\n" || !strings.Contains(stdout, "unreachable") {
		t.Errorf("after the crash: unexpected output with exit code %d:\n%s%s", code, stdout, stderr)
	}
}

func TestStatusChecksSlowEndpoints(t *testing.T) {
	tier.System(t)
	t.Parallel()
	member, other, slow := clitest.StartServer(t), clitest.StartServer(t), clitest.NewProxy(t)
	p := clitest.NewProcess(t, member+","+slow.Addr().String(), "status", "--timeout", "1m").Start()
	// The table follows the first attempt to reach the endpoints.
	clitest.WaitFor(t, "the table", func() bool { return strings.Contains(p.OutBuf.String(), "leader") })
	slow.Start(t, other)
	if code := p.ExitCode(); code != exit.Failure || !strings.Contains(p.ErrBuf.String(), "different clusters") {
		t.Errorf("got exit code %d and %q, want a report of two clusters", code, p.ErrBuf.String())
	}
	closed := clitest.ClosedAddress(t)
	if _, stderr, code := clitest.Run(t, member+","+closed, "status"); code != 0 || !strings.Contains(stderr, closed) {
		t.Errorf("got exit code %d and %q, want 0 and a warning about %s", code, stderr, closed)
	}
}

func TestStatusNamesAnUnreachableLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	closed := clitest.ClosedAddress(t)
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.AdvertiseClient = closed })
	_, stderr, code := clitest.Run(t, c.Addresses(0).Client, "status")
	want := "the leader n1 is unreachable at " + closed
	if code != exit.Unavailable || !strings.Contains(stderr, want) {
		t.Errorf("got exit code %d and %q, want %d and %q", code, stderr, exit.Unavailable, want)
	}
}
