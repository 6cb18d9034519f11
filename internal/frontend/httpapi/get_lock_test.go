package httpapi_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

func TestGetLockReportsHolderDetails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const text = "a\x1b[2J\u009b31m\r\n\u202e\x7fz"
		n := startNode(t)
		if _, err := n.client.Lock(t.Context(), "gpu", client.Slots(2), client.Value([]byte(text))); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"/v1/locks/gpu", "/v1/locks/gpu?stale=true"} {
			resp := n.do("GET", path, "")
			body, err := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			var lock apitypes.Lock
			if err != nil || json.Unmarshal(body, &lock) != nil || len(lock.Holders) != 1 {
				t.Fatalf("%s: got %s and error %v, want one holder", path, body, err)
			}
			if h := lock.Holders[0]; h.Liveness.State != "connected" || h.Program == "" || h.Text != text {
				t.Errorf("%s: got %+v, want a connected holder with its program and value", path, h)
			}
			if strings.ContainsFunc(string(body), func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }) {
				t.Errorf("%s: the response contains control characters: %q", path, body)
			}
		}
		resp := n.do("GET", "/v1/locks/gpu?stale=maybe", "")
		if _ = resp.Body.Close(); resp.StatusCode != http.StatusBadRequest {
			t.Errorf("stale=maybe: got status %d, want 400", resp.StatusCode)
		}
	})
}

func TestExplanationListsFewEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const holders, waiters, listed = 150, 20, 1
		n := startNode(t)
		for range holders {
			if _, err := n.client.TryLease(t.Context(), "a", time.Hour, client.Shared()); err != nil {
				t.Fatal(err)
			}
		}
		for range waiters {
			go func() { _, _ = n.client.Lock(t.Context(), "a") }()
		}
		time.Sleep(time.Second)
		for _, method := range []string{"POST", "GET"} {
			var body struct {
				apitypes.Lock
				Why apitypes.Explanation
			}
			resp := n.do(method, "/v1/locks/a", "")
			err := json.NewDecoder(resp.Body).Decode(&body)
			_ = resp.Body.Close()
			l := body.Why.Lock
			if err != nil || body.Why.Obstacle != "held" || l.HolderCount != holders || l.WaiterCount != waiters ||
				len(l.Holders) != listed || len(l.Waiters) != listed || !l.Truncated {
				t.Errorf("%s: got %+v, %v; want the totals and %d of each", method, body.Why, err, listed)
			}
			if method == "GET" && (len(body.Holders) != holders || len(body.Waiters) != waiters || body.Truncated) {
				t.Errorf("GET: got %d holders and %d waiters, want all", len(body.Holders), len(body.Waiters))
			}
		}
	})
}

func TestUnusuallyLongCoversEveryHolder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		acquire := func() *client.Lease {
			l, err := n.client.TryLease(t.Context(), "a", time.Hour, client.Slots(2))
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			return l
		}
		for range 4 {
			if err := acquire().Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		finished := acquire()
		acquire()
		if err := finished.ReleaseAfter(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		var body struct{ Why apitypes.Explanation }
		resp := n.do("GET", "/v1/locks/a", "")
		err := json.NewDecoder(resp.Body).Decode(&body)
		_ = resp.Body.Close()
		if err != nil || !body.Why.UnusuallyLong {
			t.Errorf("got %+v, %v; want the second holder to be unusually long", body.Why, err)
		}
	})
}
