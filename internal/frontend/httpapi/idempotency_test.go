package httpapi_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/session"
)

// mustAcquire sends a request for the lock "a" that has an idempotency key and the given options.
func (b *bubbleCluster) mustAcquire(t *testing.T, node, options string) lease {
	t.Helper()
	l, err := b.acquire(t.Context(), node, `{`+options+idField+`}`)
	if err != nil {
		t.Error(err)
	}
	return l
}

func (b *bubbleCluster) mustRelease(t *testing.T, l lease) {
	t.Helper()
	ref, err := client.ParseLeaseRef(l.Lease)
	if err == nil {
		err = b.client.Lease(ref).Release(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (b *bubbleCluster) checkHolderCount(t *testing.T, want int) {
	t.Helper()
	if info, err := b.client.Get(t.Context(), "a"); err != nil || info.Held != want {
		t.Errorf("got %d holders, %v; want %d", info.Held, err, want)
	}
}

func TestIDIsBoundToItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubbleCluster(t)
		defer b.close(t)
		requests := []string{``, `"shared":true,`, `"slots":3,`, `"slots":4,`, `"slots":3,"count":2,`}
		for _, first := range requests {
			held := b.mustAcquire(t, "n1", first)
			for _, second := range requests {
				got := b.mustAcquire(t, "n2", second)
				if first == second && (got.Token == 0 || got.Token != held.Token) ||
					first != second && got.Code != "id-mismatch" {
					t.Errorf(
						"{%s} after {%s}: got %+v, want the same lease for equal requests and id-mismatch otherwise",
						second,
						first,
						got,
					)
				}
			}
			b.checkHolderCount(t, 1)
			b.mustRelease(t, held)
		}
	})
}

func TestIDIsFoundWhenHolderListIsTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubbleCluster(t)
		defer b.close(t)
		const otherHolders = 17 // their values do not fit in one response
		for range otherHolders {
			_, err := b.client.TryLease(t.Context(), "a", time.Hour, client.Slots(40),
				client.Value(make([]byte, 65_000)))
			if err != nil {
				t.Fatal(err)
			}
		}
		first, second := b.mustAcquire(t, "n1", `"slots":40,`), b.mustAcquire(t, "n2", `"slots":40,`)
		if first.Token == 0 || second.Token != first.Token {
			t.Errorf("got tokens %d and %d, want the same nonzero token", first.Token, second.Token)
		}
		b.checkHolderCount(t, otherHolders+1)
	})
}

func TestConcurrentDuplicatesShareOneLease(t *testing.T) {
	for _, options := range []string{`"slots":4,`, `"shared":true,`, `"shared":true,"wait":"30s",`} {
		synctest.Test(t, func(t *testing.T) {
			b := startBubbleCluster(t)
			defer b.close(t)
			// Without latency, one request could finish before the others start.
			b.net.Delay("n1", "n2", time.Millisecond)
			b.net.Delay("n1", "n3", time.Millisecond)
			b.net.Delay("n2", "n3", time.Millisecond)
			// If the duplicates can wait, block them with an exclusive hold. The log entry that
			// releases this hold then decides all of them together.
			if strings.Contains(options, "wait") {
				writer, err := b.client.Lock(t.Context(), "a")
				if err != nil {
					t.Fatal(err)
				}
				time.AfterFunc(1500*time.Millisecond, func() { _ = writer.Unlock(t.Context()) })
			}
			var tokens [6]uint64
			var wg sync.WaitGroup
			for i := range tokens {
				wg.Go(func() { tokens[i] = b.mustAcquire(t, fmt.Sprint("n", i%3+1), options).Token })
			}
			wg.Wait()
			for _, token := range tokens {
				if token == 0 || token != tokens[0] {
					t.Fatalf("{%s}: got tokens %d, want the same nonzero token", options, tokens)
				}
			}
			b.checkHolderCount(t, 1)
			if info, err := b.client.Get(t.Context(), "a"); err != nil || info.Newest != tokens[0] {
				t.Errorf("{%s}: got newest token %d, want %d (error: %v)", options, info.Newest, tokens[0], err)
			}
		})
	}
}

// TestConcurrentDuplicatesCountOnceAgainstQuota sends duplicates of a request that uses up the hold
// quota.
func TestConcurrentDuplicatesCountOnceAgainstQuota(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "access.yaml")
	err := os.WriteFile(rules, []byte("anonymous: { may: { hold: '' }, at_most: { holds: 1 } }"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		b := startBubbleCluster(t, testcluster.BubbleAccess(t, rules))
		defer b.close(t)
		for range 20 { // repeat, because the requests do not always run concurrently
			var leases [6]lease
			var wg sync.WaitGroup
			for i := range leases {
				wg.Go(func() { leases[i] = b.mustAcquire(t, fmt.Sprint("n", i%3+1), `"slots":4,`) })
			}
			wg.Wait()
			for _, l := range leases {
				if l.Token == 0 || l.Token != leases[0].Token {
					t.Fatalf("got responses %+v, want the same lease", leases)
				}
			}
			other, err := b.acquire(t.Context(), "n1", `{"slots":4,"id":"9f3c1a7e5b2d48c6a0e47d1b83f6259c"}`)
			if err != nil || other.Code != "forbidden" {
				t.Errorf("request with another ID: got %+v, %v; want forbidden", other, err)
			}
			b.mustRelease(t, leases[0])
		}
	})
}

// TestCanceledDuplicateLeavesOneLease cancels one of two waiting duplicate requests at the moment
// when the lock becomes available.
func TestCanceledDuplicateLeavesOneLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubbleCluster(t)
		defer b.close(t)
		writer, err := b.client.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		const options = `"shared":true,"wait":"30s",`
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(500*time.Millisecond, func() { _, _ = b.acquire(ctx, "n2", `{`+options+idField+`}`) })
		time.AfterFunc(900*time.Millisecond, func() {
			_ = writer.Unlock(t.Context())
			cancel()
		})
		if l := b.mustAcquire(t, "n1", options); l.Token == 0 {
			t.Fatalf("got %+v, want a lease", l)
		}
		time.Sleep(time.Second)
		b.checkHolderCount(t, 1)
	})
}

// TestRejectedDuplicateBacksOff hides a lease from the lookup, so that the lock table rejects every
// attempt of a duplicate request.
func TestRejectedDuplicateBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxLookups = 20 // within the request timeout of 10 seconds
		c := testcluster.StartBubble(t, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var lookups int
		a := httpapi.New(httpapi.Options{
			MaxConnections: admin.MaxConnections,
			Ready:          func() error { return nil },
			Address:        func() string { return c.Endpoints()[0] },
			CertNames:      func(*http.Request) ([]string, error) { return nil, nil },
			AllowWrite:     func(*http.Request) bool { return true },
			Connect: func(ctx context.Context, _ net.Addr, _ []string) (net.Conn, error) {
				return c.Net.Host("client").Dial(ctx, c.Endpoints()[0])
			},
			Leases: func(context.Context, string, session.ID) ([]httpapi.Lease, error) {
				lookups++
				if lookups > maxLookups {
					cancel() // the test has failed, so stop the retries
				}
				return nil, nil
			},
		})
		defer a.Close(t.Context())
		post := func() *httptest.ResponseRecorder {
			body := strings.NewReader(`{"shared":true,"ttl":"1m",` + idField + `}`)
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/locks/a", body)
			r.Header.Set("Content-Type", "application/json")
			w := httptest.NewRecorder()
			a.ServeHTTP(w, r)
			return w
		}
		if w := post(); w.Code != http.StatusOK {
			t.Fatalf("first request: got %d %s, want 200", w.Code, w.Body)
		}
		lookups = 0
		if w := post(); w.Code != http.StatusServiceUnavailable {
			t.Errorf("duplicate: got %d %s, want 503", w.Code, w.Body)
		}
		if lookups < 3 || lookups > maxLookups {
			t.Errorf("duplicate: got %d lookups, want 3 to %d", lookups, maxLookups)
		}
	})
}

// logIndex returns the index of the last log entry.
func (b *bubbleCluster) logIndex(t *testing.T) uint64 {
	t.Helper()
	e, err := b.client.Explain(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	return e.Lock.Index
}

func TestIDAddsNoLogEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pairs = 10
		b := startBubbleCluster(t)
		defer b.close(t)
		b.mustRelease(t, b.mustAcquire(t, "n2", ``)) // opens the session
		for _, options := range []string{``, `"wait":"30s",`, `"slots":2,"wait":"30s",`} {
			before := b.logIndex(t)
			for range pairs {
				b.mustRelease(t, b.mustAcquire(t, "n2", options))
			}
			if got := b.logIndex(t) - before; got != 2*pairs {
				t.Errorf("{%s}: got %d log entries for %d pairs, want two per pair", options, got, pairs)
			}
		}
	})
}

// TestSpareSessionsAreClosed checks that a burst of requests leaves at most one session behind, and
// none that counts against a quota.
func TestSpareSessionsAreClosed(t *testing.T) {
	for quota, want := range map[string]int{"holds: 10": 1, "sessions: 10": 0, "connections: 10": 0} {
		rules := filepath.Join(t.TempDir(), "access.yaml")
		err := os.WriteFile(rules, []byte("anonymous: { may: { hold: '' }, at_most: { "+quota+" } }"), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			b := startBubbleCluster(t, testcluster.BubbleAccess(t, rules))
			defer b.close(t)
			if _, err := b.client.TryLease(t.Context(), "a", time.Hour); err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() { b.mustAcquire(t, "n1", `"wait":"2s",`) })
			}
			wg.Wait()
			if want > 0 { // under a quota, no session may outlast its request
				time.Sleep(2 * time.Second)
			}
			got := -1 // without the holder's session
			for _, err := range b.client.Sessions(t.Context()) {
				if err != nil {
					t.Fatal(err)
				}
				got++
			}
			if got != want {
				t.Errorf("quota %s: got %d sessions of the HTTP API, want %d", quota, got, want)
			}
		})
	}
}

// TestWaitEndsWhenDuplicateHasLease checks that a request leaves the queue when it returns the
// lease of a duplicate.
func TestWaitEndsWhenDuplicateHasLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubbleCluster(t)
		defer b.close(t)
		// A cancellation in the background would race with the release, so one round can miss it.
		for range 30 {
			held, err := b.client.Lock(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(1500*time.Millisecond, func() { _ = held.Unlock(t.Context()) })
			var leases [2]lease
			var wg sync.WaitGroup
			for i := range leases {
				wg.Go(func() { leases[i] = b.mustAcquire(t, "n1", `"wait":"30s",`) })
			}
			wg.Wait()
			b.mustRelease(t, leases[0])
			if e, err := b.client.Explain(t.Context(), "a"); err != nil || e.Obstacle != client.ObstacleNone {
				t.Fatalf("after the release: got %+v, %v; want a free lock", e, err)
			}
			next := b.mustAcquire(t, "n1", ``)
			if next.Token == 0 {
				t.Fatalf("next request: got %+v, want a lease", next)
			}
			b.mustRelease(t, next)
		}
	})
}

// TestPartitionedNodeSendsNoRequestWithID checks that a request cannot take effect after the
// partition, when its caller may have acquired and released the lease through another node.
func TestPartitionedNodeSendsNoRequestWithID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requestTimeout = 10 * time.Second
		b := startBubbleCluster(t)
		defer b.close(t)
		b.mustRelease(t, b.mustAcquire(t, "n3", ``))
		time.Sleep(time.Second)
		b.net.Cut("n1", "n3")
		b.net.Cut("n2", "n3")
		start := time.Now()
		l := b.mustAcquire(t, "n3", ``)
		if took := time.Since(start); l.Code != "unavailable" || took > requestTimeout+time.Second {
			t.Errorf("got %+v after %v of virtual time, want unavailable after %v", l, took, requestTimeout)
		}
		b.net.Heal("n1", "n3")
		b.net.Heal("n2", "n3")
		time.Sleep(5 * time.Second)
		if e, err := b.client.Explain(t.Context(), "a"); err != nil || e.Obstacle != client.ObstacleNone {
			t.Errorf("after the partition: got %+v, %v; want a free lock", e, err)
		}
	})
}
