package httpapi_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestWatchLimitIsPerCaller checks that one caller cannot exhaust the node's watch limit, and that
// other requests still succeed when that limit is reached.
func TestWatchLimitIsPerCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rules := filepath.Join(t.TempDir(), "access.yaml")
		text := fmt.Sprintf("identities: { many: { may: [{ watch: '' }], credentials: ['%v', '%v'] } }",
			access.HashOf([]byte("a")), access.HashOf([]byte("b")))
		if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		n := startNode(t, func(_ int, c *lockd.Config) { c.AccessFile = rules })
		for _, credential := range []string{"a", "b"} {
			watches := 0
			for ; watches < 256; watches++ {
				resp := n.do("GET", "/v1/watch", "", "Authorization", "Bearer "+credential)
				defer func() { _ = resp.Body.Close() }()
				if resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" {
					break
				}
				if resp.StatusCode != http.StatusOK {
					t.Fatalf("watch %d: got %s, want 200, or 503 with Retry-After", watches, resp.Status)
				}
			}
			if watches != 32 {
				t.Errorf("caller %s: got %d watches, want 32", credential, watches)
			}
		}
		if status := n.doJSON("GET", "/v1/locks", "", nil, "Authorization", "Bearer a"); status != http.StatusOK {
			t.Errorf("list at the watch limit: got status %d, want 200", status)
		}
	})
}

// TestStopFailsWaitingRequests checks that a stopping node fails waiting requests and is not
// delayed by open watches.
func TestStopFailsWaitingRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1, testcluster.BubbleLocalHTTP)
		n := connect(t, c, 0)
		if _, err := n.client.Lock(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		watch := n.do("GET", "/v1/watch", "")
		defer func() { _ = watch.Body.Close() }()
		queued := n.whenQueued(1, func() {})
		statuses := make(chan int, 1)
		go func() {
			status, _ := n.acquire("a", `{"wait":"1m"}`)
			statuses <- status
		}()
		<-queued
		start := time.Now()
		c.Stop(0)
		if elapsed := time.Since(start); elapsed > 5*time.Second {
			t.Errorf("Stop took %v, want at most 5s", elapsed)
		}
		if status := <-statuses; status != http.StatusServiceUnavailable {
			t.Errorf("waiting request: got status %d, want 503", status)
		}
	})
}

// TestIdleClientsAreEvicted checks that the API keeps serving new callers after its cache of
// clients is full.
func TestIdleClientsAreEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rules := filepath.Join(t.TempDir(), "access.yaml")
		var text strings.Builder
		text.WriteString("identities:\n  many:\n    may: [{ hold: '' }]\n    credentials:\n")
		for i := range admin.MaxConnections + 10 {
			fmt.Fprintf(&text, "      - '%v'\n", access.HashOf([]byte(strconv.Itoa(i))))
		}
		if err := os.WriteFile(rules, []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		n := startNode(t, func(_ int, c *lockd.Config) { c.AccessFile = rules })
		for i := range admin.MaxConnections + 10 {
			status := n.doJSON("GET", "/v1/locks/a", "", nil, "Authorization", "Bearer "+strconv.Itoa(i))
			if status != http.StatusOK {
				t.Fatalf("caller %d: got status %d, want 200", i, status)
			}
		}
	})
}
