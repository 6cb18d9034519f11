//go:build unix

package clustercmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestClusterHealth checks that every node returns the same report, and that the command fails if a
// node is unhealthy.
func TestClusterHealth(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 3)
	for i := range 3 {
		var stdout, stderr string
		clitest.WaitFor(t, "all nodes to be healthy", func() bool {
			var code int
			stdout, stderr, code = runInProcess(t, "cluster", "health", "--http", c.Addresses(i).HTTP)
			return code == 0
		})
		if strings.Count(stdout, "healthy, ") != 3 ||
			!strings.Contains(stderr, "3 of 3 voters healthy, 2 needed: 1 more may fail") {
			t.Errorf("node %d: got output %s%s, want three healthy voters", i, stdout, stderr)
		}
		clitest.CheckWidth(t, stdout)
	}
	c.Crash(2)
	clitest.WaitFor(t, "the crashed node to be reported", func() bool {
		_, stderr, code := runInProcess(t, "cluster", "health", "--http", c.Addresses(0).HTTP)
		return code == exit.Failure && strings.Contains(stderr, "2 of 3 voters healthy, 2 needed: 0 more may fail") &&
			strings.Contains(stderr, "some nodes are unhealthy")
	})
}
