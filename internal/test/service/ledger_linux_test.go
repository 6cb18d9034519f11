package service_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// A ledger is the resource that the service protects. It detects two holders of an account's lock.
type ledger struct {
	*httptest.Server
	work func(ctx context.Context, account string)

	mu       sync.Mutex        // guards the fields below
	tokens   map[string]uint64 // highest token, by account
	overlaps []string
}

func startLedger(t *testing.T, work func(ctx context.Context, account string)) *ledger {
	t.Helper()
	l := &ledger{work: work, tokens: make(map[string]uint64)}
	l.Server = httptest.NewServer(l)
	t.Cleanup(l.Close)
	return l
}

// ServeHTTP reports an overlap if a newer holder arrives while the sender still waits for the work.
func (l *ledger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	account := strings.TrimPrefix(r.URL.Path, "/")
	token, err := strconv.ParseUint(r.Header.Get("Fencing-Token"), 10, 64)
	if err != nil || account == "failing" {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	l.mu.Lock()
	l.tokens[account] = max(l.tokens[account], token)
	l.mu.Unlock()
	l.work(r.Context(), account)
	l.mu.Lock()
	defer l.mu.Unlock()
	if newest := l.tokens[account]; newest != token && r.Context().Err() == nil {
		l.overlaps = append(l.overlaps, fmt.Sprintf("%s: token %d worked beside %d", account, token, newest))
	}
	w.WriteHeader(http.StatusNoContent)
}

// token returns the highest token that was sent for the account.
func (l *ledger) token(account string) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tokens[account]
}

func (l *ledger) foundOverlaps() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.overlaps
}

func TestLedgerDetectsAnOverlap(t *testing.T) {
	l := &ledger{tokens: make(map[string]uint64)}
	send := func(token string) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/a", nil)
		r.Header.Set("Fencing-Token", token)
		l.ServeHTTP(httptest.NewRecorder(), r)
	}
	l.work = func(context.Context, string) {
		if l.token("a") == 1 {
			send("2")
		}
	}
	send("1")
	send("3")
	if got := l.foundOverlaps(); len(got) != 1 {
		t.Errorf("got the overlaps %q, want one", got)
	}
}
