package lockd_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func TestFullDiskIsReportedByReadyNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.MinFree = hugeMinFree })
	if disk := statusOf(t, c.Server(0)).Disk; !disk.Full || disk.Mark != hugeMinFree {
		t.Errorf("disk = %+v, want it full at the configured threshold", disk)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.Addresses(0).HTTP+"/ready", nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK || !strings.HasPrefix(string(text), "ready\nwarning: the disk") {
		t.Errorf("/ready = %d %q, want 200 with a warning", response.StatusCode, text)
	}

	cl := testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints()})
	s, err := cl.Status(t.Context(), c.Endpoints()[0])
	if err != nil {
		t.Fatal(err)
	}
	fullDisk := func(b client.Budget) bool { return b.Name == "disk" && b.Percent() == 100 }
	if !slices.ContainsFunc(s.Usage.Budgets, fullDisk) {
		t.Errorf("budgets = %+v, want a full disk", s.Usage.Budgets)
	}
}
