package httpapi_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestReports checks the endpoints for history, token checks, statistics, sessions and cluster
// status.
func TestReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for range 2 {
			l, err := n.client.Lock(t.Context(), "jobs/nightly")
			if err != nil {
				t.Fatal(err)
			}
			if err := l.Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		l, err := n.client.Lock(t.Context(), "jobs/nightly")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // the hold time that the timeline reports
		var history struct {
			UnreachableNodes []string `json:"silent"`
			Holds            []struct {
				Identity  string
				EndReason string `json:"how"`
			}
		}
		n.doJSON("GET", "/v1/locks/jobs%2Fnightly/history", "", &history)
		if len(history.UnreachableNodes) > 0 || len(history.Holds) != 3 || history.Holds[0].EndReason != "released" ||
			history.Holds[2].Identity != "go-client" {
			t.Errorf("history: got %+v, want three holds, the first one released", history)
		}
		var checks struct{ Tokens []struct{ Validity string } }
		body := fmt.Sprintf(
			`{"tokens":[{"name":"jobs/nightly","token":%d},{"name":"jobs/nightly","token":1},{"name":"a","token":1}]}`,
			l.Token(),
		)
		n.doJSON("POST", "/v1/tokens:check", body, &checks)
		if fmt.Sprint(checks.Tokens) != "[{valid} {stale} {free}]" {
			t.Errorf("token check: got %+v, want valid, stale, free", checks)
		}
		for _, query := range []string{"", "?name=jobs/nightly"} {
			var l struct {
				Minutes []struct {
					Held int `json:"held_ms"`
				}
			}
			if n.doJSON("GET", "/v1/timeline"+query, "", &l); len(l.Minutes) == 0 || len(l.Minutes) > 2 {
				t.Fatalf("timeline%s: got %+v, want one or two minutes", query, l)
			}
			held := 0
			for _, m := range l.Minutes {
				held += m.Held
			}
			if held == 0 {
				t.Errorf("timeline%s: got %+v, want a nonzero hold time", query, l)
			}
		}
		var sessions struct {
			Sessions []struct{ Identity string }
			Next     uint64
		}
		n.doJSON("GET", "/v1/sessions?limit=1", "", &sessions)
		if len(sessions.Sessions) != 1 || sessions.Sessions[0].Identity != "go-client" || sessions.Next != 0 {
			t.Errorf("sessions: got %+v, want only the Go client's session", sessions)
		}
		var top struct{ Locks []any }
		if status := n.doJSON("GET", "/v1/top", "", &top); status != http.StatusOK || top.Locks == nil {
			t.Errorf("top: got %d %+v, want 200 and a list of locks", status, top)
		}
		var cluster struct {
			Status struct{ Role string }
			Health struct{ Voters int }
		}
		if n.doJSON("GET", "/v1/cluster", "", &cluster); cluster.Status.Role != "leader" || cluster.Health.Voters != 1 {
			t.Errorf("cluster: got %+v, want a leader and one voter", cluster)
		}
	})
}

// TestClusterWithoutLeaderListsUnreachableMembers stops n2, which then refuses connections, and
// isolates n3, which then does not respond at all.
func TestClusterWithoutLeaderListsUnreachableMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var rules lockd.Config
		withRules(t)(0, &rules)
		c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP, testcluster.BubbleAccess(t, rules.AccessFile))
		n := connect(t, c, 0)
		check := func(want ...string) {
			t.Helper()
			for _, identity := range []string{"root", "monitor"} {
				var report struct{ Unreachable []string }
				start := time.Now()
				status := n.doJSON("GET", "/v1/cluster", "", &report, "Authorization", "Bearer "+identity)
				if status != http.StatusOK || !slices.Equal(report.Unreachable, want) {
					t.Errorf("%s: got %d %+v, want 200 and unreachable %q", identity, status, report, want)
				}
				if elapsed := time.Since(start); len(want) > 0 && elapsed > 1100*time.Millisecond {
					t.Errorf("%s: the response took %v, want about 1s at most", identity, elapsed)
				}
			}
		}
		check() // fills the cache of versions
		c.Stop(1)
		time.Sleep(2 * time.Second)
		check()
		c.Isolate("n3")
		time.Sleep(3 * time.Second)
		check("n2", "n3")
		time.Sleep(time.Minute) // the cache expires
		check("n2", "n3")
		c.Reconnect("n3")
		time.Sleep(10 * time.Second)
		check()
	})
}
