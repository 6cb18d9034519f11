//go:build unix

package benchcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestBench(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	stdout, stderr, code := clitest.Run(t, endpoint, "bench", "--clients", "3", "--time", "200ms", "-o", "json")
	if code != 0 || stderr != "" {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, stderr)
	}
	clitest.CheckJSONKeys(t, stdout, "clients", "errors", "max_ms", "p50_ms", "p90_ms", "p99_ms",
		"p999_ms", "pairs", "pairs_per_second", "took_ms")
	stdout, stderr, code = clitest.Run(t, endpoint, "bench", "--clients", "2", "--time", "200ms", "--lock", "hot")
	if code != 0 || stderr != "" || !strings.Contains(stdout, "pairs/s") || strings.Contains(stdout, "rate     0 ") {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	for s, err := range clitest.NewClient(t, endpoint).Sessions(t.Context()) {
		t.Errorf("unexpected session after the benchmark: %+v, error %v", s, err)
	}
}

// TestHistogram checks that quantiles are accurate to about one percent.
func TestHistogram(t *testing.T) {
	tier.System(t)
	var h histogram
	if got := h.quantile(0.5); got != 0 {
		t.Errorf("median of an empty histogram = %v, want 0", got)
	}
	for i := range 1000 {
		h.add(time.Duration(i+1) * time.Microsecond)
	}
	for q, want := range map[float64]float64{0.5: 0.5, 0.9: 0.9, 1: 1} {
		if got := h.quantile(q); got < want*0.99 || got > want*1.02 {
			t.Errorf("quantile(%v) = %v ms, want about %v", q, got, want)
		}
	}
	h.add(1 << 62)
	if got := h.quantile(1); got < 3600_000 {
		t.Errorf("maximum = %v ms, want at least one hour", got)
	}
}
