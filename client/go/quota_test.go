package client_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// withQuota runs f against a cluster in which all clients share the given quota.
func withQuota(t *testing.T, quota string, f func(t *testing.T, env *testEnv)) {
	t.Helper()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	must(t, os.WriteFile(rules, []byte("anonymous: { may: { hold: '' }, at_most: { "+quota+" } }"), 0o600))
	withCluster(t, 1, f, func(_ int, c *lockd.Config) { c.AccessFile = rules })
}

// TestSessionQuota limits an identity to one session and partitions its client. A second client
// must wait until the first session has expired.
func TestSessionQuota(t *testing.T) {
	withQuota(t, "sessions: 1", func(t *testing.T, env *testEnv) {
		mustLock(t, env.newClient("a"), "a")
		env.partition("a")
		b := env.newClient("b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.Lock(ctx, "b"); !errors.Is(err, context.DeadlineExceeded) ||
			!strings.Contains(err.Error(), "anonymous has") {
			t.Errorf("Lock over the session quota: got %v, want DeadlineExceeded with the quota message", err)
		}
		l := mustLock(t, b, "b")
		must(t, l.Unlock(t.Context()))
	})
}

// TestHoldQuota checks that requests over the quota are rejected and the session stays usable.
func TestHoldQuota(t *testing.T) {
	withQuota(t, "holds: 1", func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustLock(t, c, "a")
		for range 2000 { // more than fit in the session's request window
			if _, err := c.Lock(t.Context(), "b"); !errors.Is(err, client.ErrForbidden) {
				t.Fatalf("Lock over the hold quota: got %v, want ErrForbidden", err)
			}
		}
		must(t, l.Unlock(t.Context()))
		mustLock(t, c, "b")
	})
}

// TestRequestQuota checks that requests over the rate limit are delayed rather than rejected.
func TestRequestQuota(t *testing.T) {
	withQuota(t, "requests_per_second: 10", func(t *testing.T, env *testEnv) {
		c, start := env.newClient("a"), time.Now()
		for range 50 {
			must(t, mustLock(t, c, "a").Unlock(t.Context()))
		}
		if elapsed := time.Since(start); elapsed < 8*time.Second || elapsed > 15*time.Second {
			t.Errorf("100 requests took %v, want 8s to 15s", elapsed)
		}
	})
}
