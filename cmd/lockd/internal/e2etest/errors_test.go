//go:build unix

package e2etest

import (
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestUnusableEndpoints checks that the error names the specific cause instead of reporting only
// that no node responded.
func TestUnusableEndpoints(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := testcluster.Start(t, 1)
	addrs, waitingAddrs := c.Addresses(0), clitest.StartWaitingNode(t)
	cert, _ := clitest.SelfSignedCert(t)
	var cases sync.WaitGroup // several cases wait until their probes time out
	defer cases.Wait()
	for _, test := range []struct{ args, wantText, wantHint string }{
		{"-e " + addrs.HTTP, "is an HTTP port", "use the client port"},
		{"-e " + addrs.Raft, "is not the client port of a node", "use the client port"},
		{"-e 127.0.0.1:1", "no node is listening on 127.0.0.1:1", "is lockd running?"},
		{
			"-e 127.0.0.1:1,127.0.0.1:2",
			"no node is listening on 127.0.0.1:1: connection refused\n       no node is listening on 127.0.0.1:2",
			"is lockd running?",
		},
		{"-e " + waitingAddrs.Client, "accepts connections but does not respond", "run lockd health --ready"},
		{"--cacert " + cert + " -e " + addrs.Client, "does not support TLS", "omit --tls"},
	} {
		cases.Go(func() {
			args := append(strings.Fields(test.args), "--timeout", "300ms", "show", "a")
			_, stderr, code := runInProcess(t, args...)
			if code != exit.Unavailable || !strings.Contains(stderr, test.wantText) ||
				strings.Count(stderr, test.wantHint) != 1 {
				t.Errorf("%s: got exit code %d (want %d), stderr: %s", test.args, code, exit.Unavailable, stderr)
			}
		})
	}
	_, stderr, code := clitest.Run(t, "", "-e", "http://127.0.0.1:1/v1", "ls")
	if code != exit.Usage || !strings.Contains(stderr, `invalid address "http://127.0.0.1:1/v1" (use host:port)`) {
		t.Errorf("URL as endpoint: got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
	_, stderr, code = clitest.Run(t, "", "cluster", "members", "--http", addrs.Client)
	if code != exit.Unavailable || !strings.Contains(stderr, "is not the HTTP port") {
		t.Errorf("client port as --http: got exit code %d (want %d), stderr: %s", code, exit.Unavailable, stderr)
	}
}

// TestNoLeaderErrorNamesUnreachableNodes stops two of three nodes and checks that the error lists
// exactly those two.
func TestNoLeaderErrorNamesUnreachableNodes(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	c.Crash(1)
	c.Crash(2)
	clitest.WaitFor(t, "the error to name the unreachable nodes", func() bool {
		_, stderr, code := clitest.Run(t, c.Addresses(0).Client, "--timeout", "300ms", "lock", "a", "--", "true")
		return code == exit.Unavailable &&
			strings.Contains(stderr, "the cluster has no leader: "+c.Name(1)+", "+c.Name(2)+" unreachable")
	})
}

// TestLostQuorumError stops two of three nodes and passes all three as endpoints. The error must
// describe the cluster first, and its advice must work.
func TestLostQuorumError(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	endpoints := c.Addresses(1).Client + "," + c.Addresses(2).Client + "," + c.Addresses(0).Client
	c.Crash(1)
	c.Crash(2)
	clitest.WaitFor(t, "the last node to lose its leader", func() bool {
		s, err := c.Server(0).Status(t.Context())
		return err == nil && s.Leader == ""
	})
	_, stderr, code := clitest.Run(t, endpoints, "--timeout", "300ms", "lock", "a", "--", "true")
	if code != exit.Unavailable || !strings.HasPrefix(stderr, "lockd: the cluster has no leader") ||
		strings.Contains(stderr, "serve --dev") || strings.Contains(stderr, "is lockd running?") {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Unavailable, stderr)
	}
	for _, want := range []string{c.Name(0) + " responded; no quorum: 2 of 3 voters", "--stale", "lockd doctor"} {
		if !strings.Contains(stderr, want) {
			t.Errorf("stderr does not contain %q: %s", want, stderr)
		}
	}
	if _, stderr, code := clitest.Run(t, endpoints, "ls", "--stale"); code != 0 {
		t.Errorf("ls --stale: got exit code %d (want 0), stderr: %s", code, stderr)
	}
}
