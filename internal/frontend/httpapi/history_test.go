package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func TestHistoryParameters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, name := range []string{"jobs/a", "jobs/b", "other"} {
			l, err := n.client.Lock(t.Context(), name)
			if err == nil {
				err = l.Unlock(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for path, want := range map[string]string{
			"/v1/history":                                 "[jobs/a jobs/b other] false",
			"/v1/history?prefix=jobs/&since=7d":           "[jobs/a jobs/b] false",
			"/v1/history?limit=1":                         "[other] true",
			"/v1/history?ended=expired,broken":            "[] false",
			"/v1/history?ended=expired&ended=released":    "[jobs/a jobs/b other] false",
			"/v1/history?until=1999-01-01T00:00:00+01:00": "[] false",
			"/v1/locks/jobs%2Fa/history?since=12h":        "[jobs/a] false",
		} {
			var h apitypes.History
			n.doJSON("GET", path, "", &h)
			if got := fmt.Sprint(holdNames(h), h.Truncated); got != want {
				t.Errorf("GET %s: got %s, want %s", path, got, want)
			}
		}
		for _, path := range []string{
			"/v1/history?since=12", "/v1/history?since=1h&until=2h", "/v1/history?ended=lost", "/v1/history?limit=1001",
			"/v1/history?since=2999-01-01T00:00:00Z", "/v1/locks/a/history?prefix=a",
			"/v1/locks/a/history?search=a", "/v1/history?name=a&search=a", "/v1/history?search=%FF",
		} {
			n.checkStatus(http.StatusBadRequest, "GET", path, "")
		}
	})
}

// TestHistorySearchPrecedesLimit buries each kind of record under newer ones of other locks. The
// result would be truncated if any of the three nodes ignored the search.
func TestHistorySearchPrecedesLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := connect(t, testcluster.StartBubble(t, 3, testcluster.BubbleLocalHTTP), 0)
		use := func(name string) {
			for range 12 { // enough for a summary of holds
				var l lease
				n.doJSON("POST", "/v1/locks/"+name, `{}`, &l)
				n.doJSON("DELETE", l.URL, "", nil)
			}
			n.doJSON("POST", "/v1/locks/"+name, `{"ttl":"1h"}`, nil)
			for range 12 { // enough for a summary of waits
				n.doJSON("POST", "/v1/locks/"+name, `{"wait":"100ms"}`, nil)
			}
		}
		time.Sleep(3 * time.Second)
		use("a-%C3%84rger")
		for i := range 15 {
			use(fmt.Sprint("busy", i))
		}
		for query, want := range map[string]string{
			"search=%C3%A4RG":             "11 1 10 1 false",
			"search=%C3%A4RG&prefix=a-":   "11 1 10 1 false",
			"search=%C3%A4RG&prefix=busy": "0 0 0 0 false",
			"search=none":                 "0 0 0 0 false",
		} {
			var h apitypes.History
			n.doJSON("GET", "/v1/history?limit=12&"+query, "", &h)
			got := fmt.Sprint(len(h.Holds), len(h.Summaries), len(h.FailedWaits), len(h.WaitSummaries), h.Truncated)
			if got != want || len(h.UnreachableNodes) > 0 {
				t.Errorf("%s: got %s without the nodes %q, want %s", query, got, h.UnreachableNodes, want)
			}
		}
	})
}

func holdNames(h apitypes.History) (names []string) {
	for _, hold := range h.Holds {
		names = append(names, hold.Name)
	}
	return names
}

// TestHistoryIncludesOtherNodes requests the history from a node that was down during a break. The
// access rules also apply to the records of the other nodes.
func TestHistoryIncludesOtherNodes(t *testing.T) {
	rules, text := filepath.Join(t.TempDir(), "access.yaml"), "identities:\n"
	rights := map[string]string{"root": "hold: '', break: ''", "monitor": "see: ''", "team": "see: jobs/"}
	for name, may := range rights {
		text += fmt.Sprintf("  %s: { credentials: ['%v'], may: [{ %s }] }\n", name, access.HashOf([]byte(name)), may)
	}
	if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP, testcluster.BubbleAccess(t, rules))
		dial := c.Net.Host("client").Dial
		c.Stop(0)
		root, err := client.New(client.Config{Endpoints: c.Endpoints()[1:], Dial: dial, Credential: []byte("root")})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = root.Close(t.Context()) }()
		for i := 1; i <= 2; i++ { // the breaks happen in a term that the first node never observes
			c.Stop(i)
			time.Sleep(time.Minute)
			c.Run(i)
			time.Sleep(time.Minute)
		}
		for _, name := range []string{"jobs/a", "secret"} {
			l, err := root.Lock(t.Context(), name)
			if err == nil {
				opts := client.BreakOptions{By: "ann", Reason: "stuck", Now: true}
				err = root.Break(t.Context(), name, l.Token(), opts)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		for i := 1; i <= 2; i++ {
			c.Stop(i)
			c.Run(i)
			time.Sleep(time.Minute)
		}
		c.Run(0)
		c.WaitReady()
		time.Sleep(time.Minute)

		transport := &http.Transport{
			DisableKeepAlives: true,
			DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx, "n1:7403") },
		}
		get := func(credential, path string) (status int, body string) {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil)
			r.Header.Set("Authorization", "Bearer "+credential)
			resp, err := transport.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = resp.Body.Close() }()
			b, _ := io.ReadAll(resp.Body)
			return resp.StatusCode, string(b)
		}
		for credential, want := range map[string][]string{"monitor": {"jobs/a", "secret"}, "team": {"jobs/a"}} {
			_, body := get(credential, "/v1/history?ended=broken")
			var h apitypes.History
			if err := json.Unmarshal([]byte(body), &h); err != nil || !slices.Equal(holdNames(h), want) ||
				len(h.UnreachableNodes) > 0 || len(h.Coverage) != 1 {
				t.Fatalf("%s: got %s, want holds of %q from all nodes and no gap", credential, body, want)
			}
			if b := h.Holds[0].Break; b == nil || b.By != "ann" || b.Account != "root" || b.Reason != "stuck" {
				t.Errorf("%s: got break %+v, want one by ann (root) because of \"stuck\"", credential, b)
			}
		}
		for _, path := range []string{"/v1/locks/secret/history", "/v1/history?prefix=sec"} {
			if status, body := get("team", path); status != http.StatusForbidden || strings.Contains(body, "stuck") {
				t.Errorf("GET %s: got status %d and %s, want 403", path, status, body)
			}
		}
	})
}
