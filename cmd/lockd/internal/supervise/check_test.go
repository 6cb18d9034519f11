package supervise

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckCountsConsecutiveFailures(t *testing.T) {
	for _, test := range []struct {
		probes  string // pass, fail or hang; the last one must end the check
		startup time.Duration
		healthy time.Duration
	}{
		{probes: "fff"},
		{probes: "hfh"},
		{probes: "ffpfhpfff", healthy: 3 * time.Second},
		{probes: "ffffpfff", startup: time.Hour},
		{probes: "fhfff", startup: 2500 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := 0
			c := &Check{Interval: time.Second, Startup: test.startup, Probe: func(ctx context.Context) (string, error) {
				n++
				switch {
				case n > len(test.probes):
					t.Fatalf("%s: the check continues", test.probes)
				case test.probes[n-1] == 'p':
					return "", nil
				case test.probes[n-1] == 'h':
					<-ctx.Done()
				}
				return "", errors.New("unhealthy")
			}}
			if err := c.run(t.Context(), t.Logf); err == nil || n != len(test.probes) || c.HealthyFor != test.healthy {
				t.Errorf("%+v: got %v after %d probes, healthy for %v", test, err, n, c.HealthyFor)
			}
		})
	}
}
