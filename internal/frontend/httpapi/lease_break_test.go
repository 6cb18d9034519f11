package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// TestRenewalReportsBreak checks a renewal within the grace period, beyond it, and after the end of
// the lease.
func TestRenewalReportsBreak(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, l := n.acquire("x", `{"ttl":"1h"}`)
		breakLease := func(now bool) {
			t.Helper()
			options := client.BreakOptions{By: "ann", Reason: "stuck", Grace: 10 * time.Minute, Now: now}
			if err := n.client.Break(t.Context(), "x", l.Token, options); err != nil {
				t.Fatal(err)
			}
		}
		var body struct {
			Detail string
			Break  struct{ By, Reason string }
		}
		breakLease(false)
		if status := n.doJSON("PUT", l.URL, `{"ttl":"1m"}`, &body); status != http.StatusOK ||
			body.Break.By != "ann" || body.Break.Reason != "stuck" {
			t.Errorf("short renewal: got %d %+v, want 200 with the break", status, body)
		}
		for _, state := range []string{"pending", "ended"} {
			body.Detail = ""
			status := n.doJSON("PUT", l.URL, `{"ttl":"1h"}`, &body)
			if status == http.StatusOK || !strings.Contains(body.Detail, `broken by "ann" (reason: "stuck")`) {
				t.Errorf("%s: got %d %+v, want an error with the break", state, status, body)
			}
			if state == "pending" {
				breakLease(true)
			}
		}
	})
}
