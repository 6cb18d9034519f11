package guard_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
)

// fakeCluster reports the holders of the lock "pool".
type fakeCluster struct {
	mu           sync.Mutex // guards the fields below
	held         []uint64
	queries      int
	err          error
	beforeReturn func() // called once, after the result is computed
}

func (c *fakeCluster) valid(_ context.Context, lock string, tokens []uint64) ([]uint64, error) {
	c.mu.Lock()
	c.queries++
	beforeReturn, err := c.beforeReturn, c.err
	c.beforeReturn = nil
	if lock != "pool" {
		err = fmt.Errorf("unexpected lock name %q", lock)
	}
	valid := slices.DeleteFunc(slices.Clone(tokens), func(t uint64) bool { return !slices.Contains(c.held, t) })
	c.mu.Unlock()
	if beforeReturn != nil {
		beforeReturn()
	}
	return valid, err
}

func (c *fakeCluster) setHolders(tokens ...uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = tokens
}

// TestHolders checks that a holder that lost its slot is admitted only until the next holder of
// that slot has been admitted.
func TestHolders(t *testing.T) {
	c := &fakeCluster{}
	h := guard.Holders{Lock: "pool", Valid: c.valid}
	for i, step := range []struct {
		held    []uint64
		token   uint64
		stale   bool
		queries int
	}{
		{[]uint64{1, 2}, 1, false, 1},
		{[]uint64{1, 2}, 2, false, 1},
		{[]uint64{1, 2}, 1, false, 0},
		{[]uint64{1, 3}, 2, false, 0}, // 3 has taken the slot but has not written yet
		{[]uint64{1, 3}, 3, false, 1},
		{[]uint64{1, 3}, 2, true, 1},
		{[]uint64{1, 3}, 1, false, 0}, // the oldest holder is still valid
		{[]uint64{4, 5}, 5, false, 1},
		{[]uint64{4, 5}, 1, true, 1},
		{[]uint64{4, 5}, 3, true, 1},
		{[]uint64{4, 5}, 4, false, 1},
		{nil, 6, true, 1},
	} {
		c.setHolders(step.held...)
		before := c.queries
		if err := h.Admit(t.Context(), step.token); errors.Is(err, guard.ErrStale) != step.stale ||
			(err != nil) != step.stale {
			t.Errorf("step %d: Admit(%d) with holders %v = %v, want stale = %t", i, step.token, step.held, err,
				step.stale)
		}
		if queries := c.queries - before; queries != step.queries {
			t.Errorf("step %d: got %d queries, want %d", i, queries, step.queries)
		}
	}
}

// TestHoldersDiscardsOutdatedResponse delays the response for one token until the next holder of
// its slot has been admitted.
func TestHoldersDiscardsOutdatedResponse(t *testing.T) {
	c := &fakeCluster{held: []uint64{1}}
	h := guard.Holders{Lock: "pool", Valid: c.valid}
	c.beforeReturn = func() {
		c.setHolders(2)
		if err := h.Admit(t.Context(), 2); err != nil {
			t.Errorf("Admit of the next holder = %v, want nil", err)
		}
	}
	if err := h.Admit(t.Context(), 1); !errors.Is(err, guard.ErrStale) {
		t.Errorf("Admit of the previous holder = %v, want ErrStale", err)
	}
}

func TestHoldersMiddleware(t *testing.T) {
	c := &fakeCluster{held: []uint64{2}}
	h := guard.Holders{Lock: "pool", Valid: c.valid}
	handler := h.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for token, want := range map[string]int{
		"":  http.StatusPreconditionRequired,
		"x": http.StatusBadRequest,
		"1": http.StatusPreconditionFailed,
		"2": http.StatusOK,
		"3": http.StatusServiceUnavailable,
	} {
		c.err = nil
		if token == "3" {
			c.err = errors.New("no node responded")
		}
		r := httptest.NewRequest(http.MethodPut, "/", nil)
		r.Header.Set(guard.TokenHeader, token)
		w := httptest.NewRecorder()
		if handler.ServeHTTP(w, r); w.Code != want {
			t.Errorf("token %q: got status %d with body %q, want %d", token, w.Code, w.Body, want)
		}
	}
}

// TestHoldersWithSplitQuery replaces a holder during a query that takes several requests. The new
// token must not be admitted while the token that it replaced remains cached.
func TestHoldersWithSplitQuery(t *testing.T) {
	c := &fakeCluster{held: []uint64{1}}
	h := guard.Holders{Lock: "pool"}
	h.Valid = func(ctx context.Context, lock string, tokens []uint64) (valid []uint64, err error) {
		for chunk := range slices.Chunk(tokens, 1) {
			part, err := c.valid(ctx, lock, chunk)
			if err != nil {
				return nil, err
			}
			valid = append(valid, part...)
		}
		return valid, nil
	}
	if err := h.Admit(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	c.beforeReturn = func() { c.setHolders(2) }
	if h.Admit(t.Context(), 2) == nil && h.Admit(t.Context(), 1) == nil {
		t.Error("a holder was admitted after its successor")
	}
}
