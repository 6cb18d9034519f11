package guard_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/client/go/guard"
)

func TestQueryEndsDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := guard.Gate{Valid: func(ctx context.Context, _ string, _ []uint64) ([]uint64, error) {
			<-ctx.Done() // a client retries until then
			return nil, ctx.Err()
		}}
		if err := g.Admit(t.Context(), "a", 1, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Admit = %v, want DeadlineExceeded", err)
		}
	})
}

func TestEveryRequestIsVerified(t *testing.T) {
	var held []uint64 // empty while the cluster is unavailable
	valid := func(_ context.Context, lock string, tokens []uint64) ([]uint64, error) {
		if lock != "pool" || len(held) == 0 {
			return nil, errors.New("no node responded")
		}
		return slices.DeleteFunc(slices.Clone(tokens), func(t uint64) bool { return !slices.Contains(held, t) }), nil
	}
	var served bool
	next := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })
	pool := func(*http.Request) string { return "pool" }
	for name, handler := range map[string]http.Handler{
		"holders":     (&guard.Holders{Lock: "pool", Valid: valid}).Middleware(next),
		"gate":        (&guard.Gate{Valid: valid}).Middleware(pool, next),
		"serial gate": (&guard.Gate{Valid: valid}).SerialMiddleware(pool, next),
	} {
		for i, step := range []struct {
			held  []uint64
			token string
			want  int
		}{
			{[]uint64{2}, "", http.StatusPreconditionRequired},
			{[]uint64{2}, "x", http.StatusBadRequest},
			{[]uint64{2}, "1", http.StatusPreconditionFailed}, // the first request after a restart
			{[]uint64{2}, "9", http.StatusPreconditionFailed}, // must not raise the fence
			{[]uint64{2}, "2", http.StatusOK},
			{[]uint64{3}, "2", http.StatusPreconditionFailed}, // another process has served 3
			{[]uint64{3, 4}, "3", http.StatusOK},
			{nil, "3", http.StatusServiceUnavailable},
			{[]uint64{3, 4}, "3", http.StatusOK},
		} {
			held, served = step.held, false
			r := httptest.NewRequest(http.MethodPut, "/", nil)
			r.Header.Set(guard.TokenHeader, step.token)
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, r)
			if w.Code != step.want || served != (step.want == http.StatusOK) {
				t.Errorf("%s: step %d: %+v: got status %d, body %q, served = %t", name, i, step, w.Code, w.Body, served)
			}
		}
	}
}
