package guard_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/client/go/guard"
)

// A slowCluster responds to a query with the holders at its start, once respond is closed.
type slowCluster struct {
	respond chan struct{}

	mu      sync.Mutex
	held    []uint64
	queries [][]uint64
}

const (
	rejectedToken  = 98 // fails the queries that contain it
	panickingToken = 99
)

func (c *slowCluster) valid(ctx context.Context, _ string, tokens []uint64) ([]uint64, error) {
	c.mu.Lock()
	c.queries = append(c.queries, slices.Clone(tokens))
	held := c.held
	c.mu.Unlock()
	select {
	case <-c.respond:
	case <-ctx.Done():
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case slices.Contains(tokens, rejectedToken):
		return nil, errors.New("rejected")
	case slices.Contains(tokens, panickingToken):
		panic("query")
	}
	return slices.DeleteFunc(slices.Clone(tokens), func(t uint64) bool { return !slices.Contains(held, t) }), nil
}

// startAdmit calls Admit in a goroutine, and returns when that call is blocked.
func startAdmit(ctx context.Context, h *guard.Holders, token uint64) <-chan error {
	result := make(chan error, 1)
	go func() {
		err := errors.New("panicked")
		defer func() {
			_ = recover()
			result <- err
		}()
		err = h.Admit(ctx, token)
	}()
	synctest.Wait()
	return result
}

func TestConcurrentRequestsShareTheNextQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowCluster{respond: make(chan struct{}), held: []uint64{1}}
		h := &guard.Holders{Lock: "pool", Valid: c.valid}
		first := startAdmit(t.Context(), h, 1)
		c.held = []uint64{2, 3}
		tokens := []uint64{3, 1, 2, 3, 2}
		var results []<-chan error
		for _, token := range tokens {
			results = append(results, startAdmit(t.Context(), h, token))
		}
		close(c.respond)
		if err := <-first; err != nil {
			t.Errorf("first request: %v", err)
		}
		for i, token := range tokens {
			if err := <-results[i]; (token == 1) != errors.Is(err, guard.ErrStale) || (token != 1 && err != nil) {
				t.Errorf("Admit(%d) = %v, want ErrStale for token 1 and nil for the others", token, err)
			}
		}
		if diff := cmp.Diff([][]uint64{{1}, {1, 2, 3}}, c.queries); diff != "" {
			t.Errorf("queries (-want +got):\n%s", diff)
		}
	})
}

func TestFailedRequestDoesNotFailOthers(t *testing.T) {
	for _, test := range []struct {
		name   string
		tokens []uint64 // of the requests that share a query; token 1 is canceled
	}{
		{"first is canceled", []uint64{1, 2}},
		{"second is canceled", []uint64{2, 1}},
		{"first is rejected", []uint64{rejectedToken, 2}},
		{"second is rejected", []uint64{2, rejectedToken}},
		{"first panics", []uint64{panickingToken, 2}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &slowCluster{respond: make(chan struct{}), held: []uint64{1, 2}}
				h := &guard.Holders{Lock: "pool", Valid: c.valid}
				startAdmit(t.Context(), h, 2)
				canceled, cancel := context.WithCancel(t.Context())
				results := make(map[uint64]<-chan error)
				for _, token := range test.tokens {
					ctx := t.Context()
					if token == 1 {
						ctx = canceled
					}
					results[token] = startAdmit(ctx, h, token)
				}
				cancel()
				synctest.Wait()
				close(c.respond)
				for token, result := range results {
					if err := <-result; (err == nil) != (token == 2) {
						t.Errorf("Admit(%d) = %v, want success for token 2 only", token, err)
					}
				}
			})
		})
	}
}

func TestStuckQueryDoesNotBlockLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		valid := func(ctx context.Context, _ string, tokens []uint64) ([]uint64, error) {
			if tokens[0] == 1 {
				<-ctx.Done()
			}
			return tokens, ctx.Err()
		}
		h := &guard.Holders{Lock: "pool", Valid: valid}
		stuck := startAdmit(t.Context(), h, 1)
		if err := h.Admit(t.Context(), 2); err != nil || len(stuck) > 0 {
			t.Errorf("Admit = %v after %d other results, want success before the stuck request ends", err, len(stuck))
		}
	})
}

// A span stands for a span of OpenTelemetry.
type span struct{}

func (span) IsRecording() bool { return true }

func TestValidCannotDependOnTheCallerThatRunsIt(t *testing.T) {
	type key string
	ctx, cancel := context.WithCancelCause(t.Context())
	ctx = context.WithValue(context.WithValue(ctx, key("tenant"), "a"), key("span"), span{})
	ctx = context.WithValue(ctx, key("request"), ctx) // web frameworks store their own context
	errGone := errors.New("the caller has left")
	h := &guard.Holders{Lock: "pool", Valid: func(ctx context.Context, _ string, _ []uint64) ([]uint64, error) {
		if ctx.Value(key("request")) != nil {
			t.Error("the context has the context of the request")
		}
		if tenant, parent := ctx.Value(key("tenant")), ctx.Value(key("span")); tenant != nil || parent == nil {
			t.Errorf("the context has the tenant %v and the span %v, want only a span", tenant, parent)
		}
		cancel(errGone)
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}}
	if err := h.Admit(ctx, 1); !errors.Is(err, errGone) {
		t.Errorf("Admit = %v, want the cause of its context", err)
	}
}
