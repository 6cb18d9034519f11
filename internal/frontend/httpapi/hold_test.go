package httpapi_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

type lease struct {
	Name, Lease, URL, Previous string
	Token                      uint64
	Slot                       *int
	Valid                      int64     `json:"valid_ms"`
	Until                      time.Time `json:"valid_until"`
	Code                       string
	Exit                       int `json:"exit_code"`
	Why                        *struct{ Obstacle, Text string }
}

// acquire returns the answer to a request for a lock.
func (n *node) acquire(name, body string) (int, *lease) {
	n.t.Helper()
	l := &lease{}
	return n.ask("POST", "/v1/locks/"+name, body, l), l
}

// holders returns the tokens of those who hold a lock.
func (n *node) holders(name string) (tokens []uint64) {
	n.t.Helper()
	info, err := n.beside.Get(n.t.Context(), name)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		n.t.Fatal(err)
	}
	for _, h := range info.Holders {
		tokens = append(tokens, h.Token)
	}
	return tokens
}

// TestLease: a lease is acquired, refuses others, is renewed and released.
func TestLease(t *testing.T) {
	t.Parallel()
	n := start(t)
	status, l := n.acquire("jobs%2Fnightly", `{"ttl":"30s","identity":"cron"}`)
	if status != http.StatusOK || l.Name != "jobs/nightly" || l.Token == 0 || l.Valid < 28_000 || l.Valid > 30_000 || time.Until(l.Until) > 30*time.Second {
		t.Fatalf("acquired: %d %+v", status, l)
	}
	info, err := n.beside.Get(t.Context(), "jobs/nightly")
	if err != nil {
		t.Fatal(err)
	}
	if h := info.Holders[0]; h.Token != l.Token || h.Identity != "cron" || h.Host != "127.0.0.1" || h.PID != 0 {
		t.Errorf("others see %+v", h)
	}
	if status, l := n.acquire("jobs%2Fnightly", `{}`); status != http.StatusConflict || l.Code != "not-acquired" || l.Exit != 75 || l.Why == nil ||
		!strings.Contains(l.Why.Text, "cron") {
		t.Errorf("acquired again: %d %+v", status, l)
	}
	var renewed lease
	if status := n.ask("PUT", l.URL, `{"ttl":"1h"}`, &renewed); status != http.StatusOK || renewed.Valid < 3_500_000 {
		t.Errorf("renewed: %d %+v", status, renewed)
	}
	if status := n.ask("DELETE", l.URL, "", nil); status != http.StatusNoContent || len(n.holders("jobs/nightly")) > 0 {
		t.Errorf("released: %d", status)
	}
	for _, method := range []string{"PUT", "DELETE"} {
		var gone lease
		if status := n.ask(method, l.URL, "", &gone); status != http.StatusGone || gone.Code != "not-held" {
			t.Errorf("%s of a lease that is gone: %d %+v", method, status, gone)
		}
	}
}

// TestURLInText: a script finds the URL in the answer as it is to be sent, without reading JSON.
func TestURLInText(t *testing.T) {
	t.Parallel()
	n := start(t)
	answer := n.call("POST", "/v1/locks/r&d%2F%3C%22", `{}`)
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	url := regexp.MustCompile(`"url": "([^"]*)"`).FindSubmatch(text)
	if err != nil || url == nil {
		t.Fatalf("%v: %s", err, text)
	}
	if status := n.ask("DELETE", string(url[1]), "", nil); status != http.StatusNoContent {
		t.Errorf("released at %s: %d", url[1], status)
	}
}

// TestWaitsItsTurn: who waits gets the lock next, and what is valid counts from when he has asked.
func TestWaitsItsTurn(t *testing.T) {
	t.Parallel()
	n := start(t)
	held, err := n.beside.Lock(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	free := n.whenQueued(1, func() {
		if err := held.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
	began := time.Now()
	status, l := n.acquire("a", `{"ttl":"10s","wait":"30s"}`)
	<-free
	if status != http.StatusOK || l.Previous != "released" || l.Valid < 8_000 || l.Valid > (10*time.Second+time.Since(began)).Milliseconds() {
		t.Errorf("after a wait: %d %+v", status, l)
	}
	if status, l := n.acquire("a", `{"wait":"50ms"}`); status != http.StatusConflict || l.Code != "not-acquired" {
		t.Errorf("after a wait in vain: %d %+v", status, l)
	}
}

// whenQueued calls f, in a goroutine, as soon as so many wait for the lock a.
func (n *node) whenQueued(waiting int, f func()) (done <-chan struct{}) {
	over := make(chan struct{})
	go func() {
		defer close(over)
		for e, err := range n.beside.Watch(n.t.Context(), "a", client.Current()) {
			if err != nil {
				return
			}
			if e.Kind == client.EventWaiting {
				if waiting--; waiting == 0 {
					f()
					return
				}
			}
		}
	}()
	return over
}

// TestWhoIsGoneHoldsNothing: a request whose caller has left takes no lock.
func TestWhoIsGoneHoldsNothing(t *testing.T) {
	t.Parallel()
	n := start(t)
	held, err := n.beside.Lock(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	ctx, leave := context.WithCancel(t.Context())
	left := n.whenQueued(1, leave)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.address+"/v1/locks/a", strings.NewReader(`{"wait":"1m"}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	if answer, err := httpClient.Do(r); err == nil {
		_ = answer.Body.Close()
		t.Fatalf("answered with %s", answer.Status)
	}
	<-left
	noticing, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for e, err := range n.beside.Watch(noticing, "a", client.Current()) {
		if err != nil {
			t.Fatalf("the wait goes on: %v", err)
		}
		if e.Kind == client.EventGaveUp || e.Kind == client.EventCurrent && n.waiting("a") == 0 {
			break
		}
	}
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if tokens := n.holders("a"); len(tokens) > 0 {
		t.Errorf("%d hold the lock", len(tokens))
	}
}

func (n *node) waiting(name string) int {
	info, err := n.beside.Get(n.t.Context(), name)
	if err != nil {
		n.t.Fatal(err)
	}
	return info.Waiting
}

const drawn = `"id":"00112233445566778899aabbccddeeff"`

// TestRepeatIsTheSameLease: also over another node, and of a request that still waits.
func TestRepeatIsTheSameLease(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3)
	n := &node{t, c.Addresses(0).HTTP, beside(t, c.Endpoints())}
	other := &node{t, c.Addresses(1).HTTP, n.beside}
	status, first := n.acquire("a", `{"ttl":"10s",`+drawn+`}`)
	if status != http.StatusOK {
		t.Fatalf("%d %+v", status, first)
	}
	for _, at := range []*node{n, other} {
		if status, again := at.acquire("a", `{"ttl":"20s",`+drawn+`}`); status != http.StatusOK || again.Lease != first.Lease || again.Valid < 18_000 {
			t.Errorf("a repeat: %d %+v, want %+v", status, again, first)
		}
	}
	if status := n.ask("DELETE", first.URL, "", nil); status != http.StatusNoContent {
		t.Fatalf("released: %d", status)
	}
	held, err := n.beside.Lock(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	free := n.whenQueued(2, func() {
		if err := held.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
	leases := make(chan *lease, 2)
	for _, at := range []*node{n, other} {
		go func() {
			_, l := at.acquire("a", `{"wait":"30s",`+drawn+`}`)
			leases <- l
		}()
	}
	one, two := <-leases, <-leases
	<-free
	if one.Token == 0 || one.Lease != two.Lease {
		t.Errorf("two copies that wait got %+v and %+v", one, two)
	}
	if tokens := n.holders("a"); len(tokens) != 1 || tokens[0] != one.Token {
		t.Errorf("the lock is held with tokens %d, not %d", tokens, one.Token)
	}
}

// TestBadRequests: each gets a problem that says what is wrong.
func TestBadRequests(t *testing.T) {
	t.Parallel()
	n := start(t)
	for _, c := range []struct {
		method, path, body string
		status             int
		code               string
	}{
		{"POST", "/v1/locks/a", `{`, 400, "invalid"},
		{"POST", "/v1/locks/a", `{} {}`, 400, "invalid"},
		{"POST", "/v1/locks/a", `{"tll":"1s"}`, 400, "invalid"},
		{"POST", "/v1/locks/a", `{"ttl":60}`, 400, "invalid"},
		{"POST", "/v1/locks/a", `{"ttl":"1ms"}`, 400, "invalid"},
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
		{"GET", "/v1/locks?held_for=1", "", 400, "invalid"},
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
		if status := n.ask(c.method, c.path, c.body, &p); status != c.status || p.Status != c.status || p.Code != c.code || p.Detail == "" {
			t.Errorf("%s %.60s %.40s: %d %+v, want %d %s", c.method, c.path, c.body, status, p, c.status, c.code)
		}
	}
	if status := n.ask("POST", "/v1/locks/a", "ttl=1s", nil, "Content-Type", "application/x-www-form-urlencoded"); status != http.StatusUnsupportedMediaType {
		t.Errorf("a form: %d", status)
	}
}
