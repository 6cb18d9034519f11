package guard_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
)

// allValid confirms every token, as late responses can, so that only the fence rejects one.
func allValid(_ context.Context, _ string, tokens []uint64) ([]uint64, error) { return tokens, nil }

func TestGateRequiresCluster(t *testing.T) {
	const remedy = "guard.Gate{Valid: c.ValidTokens}"
	var g guard.Gate
	if err := g.Admit(t.Context(), "a", 1, 1); !strings.Contains(fmt.Sprint(err), remedy) {
		t.Errorf("Admit = %v, want an error with the remedy", err)
	}
	for i, wrap := range []func(func(*http.Request) string, http.Handler) http.Handler{
		g.Middleware, g.SerialMiddleware,
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, remedy) {
					t.Errorf("middleware %d: got the panic %s, want the remedy", i, got)
				}
			}()
			wrap(nil, nil)
		}()
	}
}

func TestGateLimitsItsFences(t *testing.T) {
	g := guard.Gate{Valid: allValid}
	for i := range 100_001 {
		if err := g.Admit(t.Context(), strconv.Itoa(i), 2, 2); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.Admit(t.Context(), "0", 1, 1); err != nil {
		t.Errorf("Admit = %v, want nil, because the first fence must be discarded", err)
	}
}

func TestGate(t *testing.T) {
	g := guard.Gate{Valid: allValid}
	for i, step := range []struct {
		resource     string
		floor, token uint64
		stale        bool
	}{
		{"a", 10, 10, false},
		{"a", 10, 10, false}, // same holder again
		{"a", 10, 12, false}, // reader above the floor
		{"a", 10, 11, false}, // older reader that still holds the lock
		{"a", 20, 20, false}, // new writer
		{"a", 10, 12, true},  // superseded reader
		{"a", 10, 10, true},
		{"b", 5, 5, false}, // different resource
		{"a", 20, 25, false},
		{"a", 19, 19, true},
		{"a", 32, 32, false}, // first reader after a writer; its token is the floor
		{"a", 32, 33, false},
		{"a", 25, 25, true}, // late request from that writer
		{"a", 32, 32, false},
		{"lease", 0, 5, false}, // lease with an unknown floor
		{"lease", 0, 6, false},
		{"lease", 0, 5, true},
	} {
		err := g.Admit(t.Context(), step.resource, step.floor, step.token)
		if errors.Is(err, guard.ErrStale) != step.stale || (err != nil) != step.stale {
			t.Errorf("step %d: Admit(%q, %d, %d) = %v, want stale = %t", i, step.resource, step.floor, step.token, err,
				step.stale)
		}
	}
	g.Forget("a")
	if err := g.Admit(t.Context(), "a", 1, 1); err != nil {
		t.Errorf("Admit after Forget = %v, want nil", err)
	}
}

func TestRejectedRequestDoesNotRaiseFloor(t *testing.T) {
	g := guard.Gate{Valid: allValid}
	if err := g.Admit(t.Context(), "a", 10, 10); err != nil {
		t.Fatal(err)
	}
	if err := g.Admit(t.Context(), "a", 1000, 9); !errors.Is(err, guard.ErrStale) {
		t.Fatalf("Admit with a stale token = %v, want ErrStale", err)
	}
	if err := g.Admit(t.Context(), "a", 11, 11); err != nil {
		t.Errorf("Admit after a rejected request = %v, want nil", err)
	}
}

func TestMiddleware(t *testing.T) {
	g := guard.Gate{Valid: allValid}
	served := 0
	h := g.Middleware(func(r *http.Request) string { return r.URL.Path },
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served++ }))
	for i, step := range []struct {
		path, token, floor string
		want               int
	}{
		{"/a", "10", "", http.StatusOK},
		{"/a", "9", "", http.StatusPreconditionFailed},
		{"/a", "12", "10", http.StatusOK},
		{"/a", "11", "10", http.StatusOK},
		{"/a", "", "", http.StatusPreconditionRequired},
		{"/a", "x", "", http.StatusBadRequest},
		{"/a", "13", "x", http.StatusBadRequest},
		{"/a", "13", "14", http.StatusBadRequest},
		{"/b", "1", "", http.StatusOK},
		{"/%00", "1", "", http.StatusBadRequest},
	} {
		before := served
		r := httptest.NewRequest(http.MethodPut, step.path, nil)
		if step.token != "" {
			r.Header.Set(guard.TokenHeader, step.token)
		}
		if step.floor != "" {
			r.Header.Set(guard.FloorHeader, step.floor)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != step.want || (served > before) != (step.want == http.StatusOK) {
			t.Errorf("step %d: %+v: got status %d, body %q, served = %t", i, step, w.Code, w.Body, served > before)
		}
	}
}

func TestSetHeader(t *testing.T) {
	h := http.Header{}
	guard.SetHeader(h, 3, 4)
	if h.Get("Lockd-Token") != "4" || h.Get("Lockd-Floor") != "3" {
		t.Errorf("got header %v, want token 4 and floor 3", h)
	}
}
