//go:build unix

package e2etest

import (
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestHintsQuoteLockNames checks that a suggested command can be pasted into a shell.
func TestHintsQuoteLockNames(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const name = "a b;c"
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, name, client.Shared())
	clitest.MustLock(t, c, name, client.Shared())
	check := func(want string, args ...string) {
		t.Helper()
		if _, stderr, _ := clitest.Run(t, endpoint, args...); !strings.Contains(stderr, want) {
			t.Errorf("%q: got %q, want %q", args, stderr, want)
		}
	}
	check("lockd show 'a b;c'", "break", name)
	check("lockd show 'a b;c'", "lock", name, "--try", "--", "true")
	clitest.NewProcess(t, endpoint, "lock", name, "--", "true").Start()
	clitest.WaitFor(t, "the request to be queued",
		func() bool { w, _ := clitest.LockCounts(t, c, name); return w == 1 })
	check("lockd why 'a b;c'", "lock", name, "--shared", "--try", "--", "true")
}
