//go:build unix

package lockcmd

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestTryNamesQueuedRequestThatBlocksFreeLock checks that --try does not claim that a lock without
// a holder is held.
func TestTryNamesQueuedRequestThatBlocksFreeLock(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "held")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _, _ = c.LockAll(ctx, []string{"held", "free"}) }) // waits until it is canceled
	clitest.WaitFor(t, "the request to be queued",
		func() bool { w, _ := clitest.LockCounts(t, c, "free"); return w == 1 })
	const queued = `not acquired: the-test is first in the queue for "free" and is also waiting for "held"`
	for args, want := range map[string]string{
		"free":             queued,
		"--all other free": queued,
		"--all free held":  `not acquired: held by "`,
	} {
		_, stderr, code := clitest.Run(t, endpoint, strings.Fields("lock --try "+args+" -- true")...)
		if code != exit.NotAcquired || !strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d, stderr %q; want %d and %q", args, code, stderr, exit.NotAcquired, want)
		}
	}
}
