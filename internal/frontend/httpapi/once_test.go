package httpapi_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// mustAcquire sends a request for the lock "a" that has an idempotency key and the given options.
func (b *bubbled) mustAcquire(t *testing.T, node, options string) lease {
	t.Helper()
	l, err := b.acquire(t.Context(), node, `{`+options+drawn+`}`)
	if err != nil {
		t.Error(err)
	}
	return l
}

func (b *bubbled) mustRelease(t *testing.T, l lease) {
	t.Helper()
	ref, err := client.ParseLeaseRef(l.Lease)
	if err == nil {
		err = b.beside.Lease(ref).Release(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (b *bubbled) wantHolders(t *testing.T, want int) {
	t.Helper()
	if info, err := b.beside.Get(t.Context(), "a"); err != nil || info.Held != want {
		t.Errorf("%d holders, %v; want %d", info.Held, err, want)
	}
}

func TestIDIsBoundToItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubble(t)
		defer b.end(t)
		requests := []string{``, `"shared":true,`, `"slots":3,`, `"slots":4,`, `"slots":3,"count":2,`}
		for _, first := range requests {
			held := b.mustAcquire(t, "n1", first)
			for _, second := range requests {
				got := b.mustAcquire(t, "n2", second)
				if first == second && (got.Token == 0 || got.Token != held.Token) || first != second && got.Code != "id-mismatch" {
					t.Errorf("{%s} after {%s}: %+v", second, first, got)
				}
			}
			b.wantHolders(t, 1)
			b.mustRelease(t, held)
		}
	})
}

func TestIDIsFoundBeyondTheHolderList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubble(t)
		defer b.end(t)
		const others = 17 // their values do not fit in one response
		for range others {
			_, err := b.beside.TryLease(t.Context(), "a", time.Hour, client.Slots(40), client.Value(make([]byte, 65_000)))
			if err != nil {
				t.Fatal(err)
			}
		}
		first, second := b.mustAcquire(t, "n1", `"slots":40,`), b.mustAcquire(t, "n2", `"slots":40,`)
		if first.Token == 0 || second.Token != first.Token {
			t.Errorf("tokens %d and %d", first.Token, second.Token)
		}
		b.wantHolders(t, others+1)
	})
}

func TestConcurrentCopiesKeepOneLease(t *testing.T) {
	for _, options := range []string{`"slots":4,`, `"shared":true,`, `"shared":true,"wait":"30s",`} {
		synctest.Test(t, func(t *testing.T) {
			b := startBubble(t)
			defer b.end(t)
			if strings.Contains(options, "wait") { // all copies are then decided by one log entry
				writer, err := b.beside.Lock(t.Context(), "a")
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
					t.Fatalf("{%s}: tokens %d", options, tokens)
				}
			}
			b.wantHolders(t, 1)
			if info, err := b.beside.Get(t.Context(), "a"); err != nil || info.Newest != tokens[0] {
				t.Errorf("{%s}: token %d was granted after token %d, %v", options, info.Newest, tokens[0], err)
			}
		})
	}
}

// TestConcurrentCopiesCountOnceAgainstQuota sends copies of a request that uses up the hold quota.
func TestConcurrentCopiesCountOnceAgainstQuota(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(rules, []byte("anonymous: { may: { hold: '' }, at_most: { holds: 1 } }"), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		b := startBubble(t, testcluster.BubbleAccess(t, rules))
		defer b.end(t)
		for range 20 { // the copies do not overlap in every round
			var leases [6]lease
			var wg sync.WaitGroup
			for i := range leases {
				wg.Go(func() { leases[i] = b.mustAcquire(t, fmt.Sprint("n", i%3+1), `"slots":4,`) })
			}
			wg.Wait()
			for _, l := range leases {
				if l.Token == 0 || l.Token != leases[0].Token {
					t.Fatalf("responses: %+v", leases)
				}
			}
			other, err := b.acquire(t.Context(), "n1", `{"slots":4,"id":"9f3c1a7e5b2d48c6a0e47d1b83f6259c"}`)
			if err != nil || other.Code != "forbidden" {
				t.Errorf("request with another ID: %+v, %v; want forbidden", other, err)
			}
			b.mustRelease(t, leases[0])
		}
	})
}

// TestAbandonedCopyKeepsNoDuplicate cancels one copy at the moment at which both are decided.
func TestAbandonedCopyKeepsNoDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBubble(t)
		defer b.end(t)
		writer, err := b.beside.Lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		const options = `"shared":true,"wait":"30s",`
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(500*time.Millisecond, func() { _, _ = b.acquire(ctx, "n2", `{`+options+drawn+`}`) })
		time.AfterFunc(900*time.Millisecond, func() {
			_ = writer.Unlock(t.Context())
			cancel()
		})
		if l := b.mustAcquire(t, "n1", options); l.Token == 0 {
			t.Fatalf("not granted: %+v", l)
		}
		time.Sleep(time.Second)
		b.wantHolders(t, 1)
	})
}
