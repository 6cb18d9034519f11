package httpapi_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

type lease struct {
	Name, Lease, URL, Previous string
	Token                      uint64
	Slot                       *int
	ValidMillis                int64     `json:"valid_ms"`
	ValidUntil                 time.Time `json:"valid_until"`
	Code                       string
	ExitCode                   int `json:"exit_code"`
	Why                        *struct{ Obstacle, Text string }
}

// acquire requests a lock and returns the status code and the decoded response.
func (n *testNode) acquire(name, body string) (int, *lease) {
	n.t.Helper()
	l := &lease{}
	return n.doJSON("POST", "/v1/locks/"+name, body, l), l
}

// holders returns the fencing tokens of a lock's holders.
func (n *testNode) holders(name string) (tokens []uint64) {
	n.t.Helper()
	info, err := n.client.Get(n.t.Context(), name)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		n.t.Fatal(err)
	}
	for _, h := range info.Holders {
		tokens = append(tokens, h.Token)
	}
	return tokens
}

func TestLeaseLifecycle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		status, l := n.acquire("jobs%2Fnightly", `{"ttl":"30s","identity":"cron"}`)
		if status != http.StatusOK || l.Name != "jobs/nightly" || l.Token == 0 ||
			l.ValidMillis < 28_000 || l.ValidMillis > 30_000 || time.Until(l.ValidUntil) > 30*time.Second {
			t.Fatalf("acquire: got %d %+v, want 200 and a lease that is valid for about 30s", status, l)
		}
		info, err := n.client.Get(t.Context(), "jobs/nightly")
		if err != nil {
			t.Fatal(err)
		}
		if h := info.Holders[0]; h.Token != l.Token || h.Identity != "cron" || h.Host != "127.0.0.1" || h.PID != 0 {
			t.Errorf("got holder %+v, want cron on 127.0.0.1 with the lease's token and no PID", h)
		}
		status, conflict := n.acquire("jobs%2Fnightly", `{}`)
		if status != http.StatusConflict || conflict.Code != "not-acquired" || conflict.ExitCode != 75 ||
			conflict.Why == nil || !strings.Contains(conflict.Why.Text, "cron") {
			t.Errorf("second acquire: got %d %+v, want 409 not-acquired naming the holder", status, conflict)
		}
		var renewed lease
		status = n.doJSON("PUT", l.URL, `{"ttl":"1h"}`, &renewed)
		if status != http.StatusOK || renewed.ValidMillis < 3_500_000 {
			t.Errorf("renew: got %d %+v, want 200 and a validity of about 1h", status, renewed)
		}
		status = n.doJSON("DELETE", l.URL, "", nil)
		if status != http.StatusNoContent || len(n.holders("jobs/nightly")) > 0 {
			t.Errorf("release: got status %d, want 204 and no holders", status)
		}
		for _, method := range []string{"PUT", "DELETE"} {
			var problem lease
			status := n.doJSON(method, l.URL, "", &problem)
			if status != http.StatusGone || problem.Code != "not-held" {
				t.Errorf("%s after release: got %d %+v, want 410 not-held", method, status, problem)
			}
		}
	})
}

// TestLeaseURLIsNotJSONEscaped checks that a script can extract the lease URL from the response
// without a JSON parser.
func TestLeaseURLIsNotJSONEscaped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		resp := n.do("POST", "/v1/locks/r&d%2F%3C%22", `{}`)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		url := regexp.MustCompile(`"url": "([^"]*)"`).FindSubmatch(text)
		if err != nil || url == nil {
			t.Fatalf("no url in response %s (read error: %v)", text, err)
		}
		if status := n.doJSON("DELETE", string(url[1]), "", nil); status != http.StatusNoContent {
			t.Errorf("DELETE %s: got status %d, want 204", url[1], status)
		}
	})
}

// TestAcquireWaits checks that a waiting request is granted the lock when it is released, and that
// the validity is measured from the start of the request.
func TestAcquireWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		held, err := n.client.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		unlocked := n.whenQueued(1, func() {
			if err := held.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		})
		start := time.Now()
		status, l := n.acquire("a", `{"ttl":"10s","wait":"30s"}`)
		<-unlocked
		if status != http.StatusOK || l.Previous != "released" || l.ValidMillis < 8_000 ||
			l.ValidMillis > (10*time.Second+time.Since(start)).Milliseconds() {
			t.Errorf("acquire with wait: got %d %+v, want 200 and a validity of about 10s plus the wait", status, l)
		}
		if status, l := n.acquire("a", `{"wait":"50ms"}`); status != http.StatusConflict || l.Code != "not-acquired" {
			t.Errorf("acquire whose wait timed out: got %d %+v, want 409 not-acquired", status, l)
		}
	})
}

func TestRestoredClusterIsUnavailableNotBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var snapshot bytes.Buffer
		if err := testcluster.StartBubble(t, 1).Server(0).SaveSnapshot(t.Context(), &snapshot); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "backup")
		if err := os.WriteFile(file, snapshot.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		n := startNode(t, func(_ int, c *lockd.Config) {
			c.Memory, c.Disk, c.DataDir = false, nil, filepath.Join(t.TempDir(), "data")
			c.TokenFloor *= 2 // The clock of a bubble is too early to derive tokens from it.
			_, err := lockd.Restore(t.Context(), lockd.RestoreOptions{
				Snapshot: file, Name: c.Name, DataDir: c.DataDir, InitialCluster: c.InitialCluster,
				TokenFloor: c.TokenFloor,
			})
			if err != nil {
				t.Fatal(err)
			}
		})
		for _, body := range []string{`{}`, `{"wait":"1s"}`} {
			if status, l := n.acquire("a", body); status != http.StatusServiceUnavailable {
				t.Errorf("acquire with %s: got %d %+v, want 503", body, status, l)
			}
		}
	})
}

func TestSlotsCanDiffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		const id = `"id":"0123456789abcdef0123456789abcdef"`
		for _, step := range []struct {
			body string
			want int
		}{
			{`{"slots":5}`, http.StatusOK},
			{`{"slots":1}`, http.StatusConflict},
			{`{"slots":2,` + id + `}`, http.StatusOK},
			{`{"slots":2,` + id + `}`, http.StatusOK},
			{`{"slots":5,` + id + `}`, http.StatusUnprocessableEntity},
			{`{"slots":5}`, http.StatusConflict},
		} {
			if status, l := n.acquire("a", step.body); status != step.want {
				t.Errorf("acquire with %s: got %d %+v, want %d", step.body, status, l, step.want)
			}
		}
		if why, err := n.client.Explain(t.Context(), "a", client.Slots(1)); err != nil || why.Lock.Slots != 1 {
			t.Errorf("Explain for one slot: got %d slots and error %v, want 1", why.Lock.Slots, err)
		}
	})
}

// whenQueued calls f in a goroutine once the lock "a" has the given number of waiters.
func (n *testNode) whenQueued(waiters int, f func()) (done <-chan struct{}) {
	doneCh := make(chan struct{})
	go func() {
		defer close(doneCh)
		for e, err := range n.client.Watch(n.t.Context(), "a", client.Current()) {
			if err != nil {
				return
			}
			if e.Kind == client.EventWaiting {
				if waiters--; waiters == 0 {
					f()
					return
				}
			}
		}
	}()
	return doneCh
}

// TestCanceledRequestAcquiresNothing checks that a request leaves the queue when its caller
// disconnects.
func TestCanceledRequestAcquiresNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		held, err := n.client.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		ctx, disconnect := context.WithCancel(t.Context())
		disconnected := n.whenQueued(1, disconnect)
		r, err := http.NewRequestWithContext(
			ctx,
			http.MethodPost,
			"http://"+n.address+"/v1/locks/a",
			strings.NewReader(`{"wait":"1m"}`),
		)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		if resp, err := n.http.Do(r); err == nil {
			_ = resp.Body.Close()
			t.Fatalf("canceled request: got %s, want an error", resp.Status)
		}
		<-disconnected
		watchCtx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for e, err := range n.client.Watch(watchCtx, "a", client.Current()) {
			if err != nil {
				t.Fatalf("the canceled request is still queued: %v", err)
			}
			if e.Kind == client.EventGaveUp || e.Kind == client.EventCurrent && n.waiterCount("a") == 0 {
				break
			}
		}
		if err := held.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		if tokens := n.holders("a"); len(tokens) > 0 {
			t.Errorf("got %d holders, want 0", len(tokens))
		}
	})
}

func (n *testNode) waiterCount(name string) int {
	info, err := n.client.Get(n.t.Context(), name)
	if err != nil {
		n.t.Fatal(err)
	}
	return info.Waiting
}

const idField = `"id":"00112233445566778899aabbccddeeff"`

// TestRetryReturnsSameLease checks that requests with the same ID return the same lease, even on
// different nodes and while both are waiting.
func TestRetryReturnsSameLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleLocalHTTP)
		n, other := connect(t, c, 0), connect(t, c, 1)
		status, first := n.acquire("a", `{"ttl":"10s",`+idField+`}`)
		if status != http.StatusOK {
			t.Fatalf("acquire: got %d %+v, want 200", status, first)
		}
		for _, target := range []*testNode{n, other} {
			status, retry := target.acquire("a", `{"ttl":"20s",`+idField+`}`)
			if status != http.StatusOK || retry.Lease != first.Lease || retry.ValidMillis < 18_000 {
				t.Errorf("retry: got %d %+v, want %+v", status, retry, first)
			}
		}
		if status := n.doJSON("DELETE", first.URL, "", nil); status != http.StatusNoContent {
			t.Fatalf("release: got status %d, want 204", status)
		}
		held, err := n.client.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		unlocked := n.whenQueued(2, func() {
			if err := held.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		})
		leases := make(chan *lease, 2)
		for _, target := range []*testNode{n, other} {
			go func() {
				_, l := target.acquire("a", `{"wait":"30s",`+idField+`}`)
				leases <- l
			}()
		}
		firstLease, secondLease := <-leases, <-leases
		<-unlocked
		if firstLease.Token == 0 || firstLease.Lease != secondLease.Lease {
			t.Errorf("two waiting requests with the same ID got %+v and %+v, want the same lease",
				firstLease, secondLease)
		}
		if tokens := n.holders("a"); len(tokens) != 1 || tokens[0] != firstLease.Token {
			t.Errorf("got holder tokens %d, want only %d", tokens, firstLease.Token)
		}
	})
}

func TestBadRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, test := range []struct {
			method, path, body string
			status             int
			code               string
		}{
			{"POST", "/v1/locks/a", `{`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{} {}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"tll":"1s"}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"ttl":true}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"ttl":"999us"}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"ttl":"-1s"}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"wait":"2h"}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"id":"1"}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"slots":-1}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"slots":2,"shared":true}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"count":2}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"priority":101}`, 400, "invalid"},
			{"POST", "/v1/locks/a", `{"value":"` + strings.Repeat("x", 300<<10) + `"}`, 413, "too-large"},
			{"POST", "/v1/locks/%00", `{}`, 400, "invalid"},
			{"POST", "/v1/locks/%ff", `{}`, 400, "invalid"},
			{"POST", "/v1/locks/" + strings.Repeat("x", 513), `{}`, 400, "invalid"},
			{"PUT", "/v1/leases/a", `{}`, 400, "invalid"},
			{"POST", "/v1/locks/a/break", `{}`, 400, "invalid"},
			{"POST", "/v1/locks/a/break", `{"token":1}`, 410, "not-held"},
			{"GET", "/v1/locks?prefx=a", "", 400, "invalid"},
			{"GET", "/v1/locks?limit=0", "", 400, "invalid"},
			{"GET", "/v1/locks?held_for=soon", "", 400, "invalid"},
			{"GET", "/v1/locks?delimiter=/&after=" + strings.Repeat("x", 600) + "/", "", 400, "invalid"},
			{"GET", "/v1/watch?after=1", "", 400, "invalid"},
			{"GET", "/v1/sessions?after=x", "", 400, "invalid"},
			{"POST", "/v1/tokens:check", `{}`, 400, "invalid"},
			{"DELETE", "/v1/locks/a", "", 405, "method"},
		} {
			var p struct {
				Status       int
				Code, Detail string
			}
			status := n.doJSON(test.method, test.path, test.body, &p)
			if status != test.status || p.Status != test.status || p.Code != test.code || p.Detail == "" {
				t.Errorf("%s %.60s %.40s: got %d %+v, want %d %s", test.method, test.path, test.body, status, p,
					test.status, test.code)
			}
		}
		status := n.doJSON("POST", "/v1/locks/a", "ttl=1s", nil, "Content-Type", "application/xml")
		if status != http.StatusUnsupportedMediaType {
			t.Errorf("XML body: got status %d, want 415", status)
		}
		if status := n.doJSON("GET", "/v1/locks?held_for=1d12h", "", nil); status != http.StatusOK {
			t.Errorf("duration with days: got status %d, want 200", status)
		}
	})
}
