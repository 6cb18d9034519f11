//go:build unix

package inspectcmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestHistorySurvivesRestarts records a break and an expiry, and finds both after a rolling restart
// and after a restart of all nodes.
func TestHistorySurvivesRestarts(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 3)
	endpoint := c.Endpoints()[0]
	holder := clitest.NewClient(t, endpoint)
	clitest.MustLock(t, holder, "jobs/stuck")
	heldAt := time.Now()
	clitest.BreakHolder(t, holder, "jobs/stuck",
		client.BreakOptions{By: "ann", Reason: "no progress\x1b[2J", Now: true})
	if _, err := holder.TryLease(t.Context(), "jobs/forgotten", time.Second); err != nil {
		t.Fatal(err)
	}
	clitest.WaitFor(t, "the lease to expire", func() bool {
		h, err := holder.QueryHistory(t.Context(), client.HistoryQuery{Ended: []client.EndReason{client.EndExpired}})
		return err == nil && len(h.Holds) > 0
	})
	check := func(stage string) {
		t.Helper()
		stdout, stderr, code := runAgainst(t, endpoint, "history", "jobs/stuck", "--at", heldAt.Format("15:04"))
		if code != 0 || !strings.Contains(stdout, `broken by "ann" at `) ||
			!strings.Contains(stdout, `"no progress\x1b[2J"`) {
			t.Errorf("%s: --at: got exit code %d, output:\n%s%s", stage, code, stdout, stderr)
		}
		stdout, stderr, _ = runAgainst(t, endpoint, "history", "--since", "12h", "--ended", "expired", "-o", "json")
		var h apitypes.History
		if err := json.Unmarshal([]byte(stdout), &h); err != nil || len(h.Holds) != 1 || len(h.Coverage) == 0 ||
			h.Holds[0].Name != "jobs/forgotten" || !h.Holds[0].Lease {
			t.Errorf("%s: --ended expired: got output:\n%s%s", stage, stdout, stderr)
		}
	}
	for i := range 3 {
		c.Stop(i)
		c.Run(i)
		c.WaitReady()
	}
	check("after a rolling restart")
	for i := range 3 {
		c.Stop(i)
	}
	for i := range 3 {
		c.Run(i)
	}
	c.WaitReady()
	check("after a restart of all nodes")
}
