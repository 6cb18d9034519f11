package api_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/api"
)

// TestAbruptStopIsUnavailable checks for the exit code on which callers retry with another node.
func TestAbruptStopIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		a := api.New(api.Options{
			Ready:     func() error { return nil },
			Address:   func() string { return "n1:7400" },
			Proof:     func(*http.Request) ([]string, error) { return nil, nil },
			MayChange: func(*http.Request) bool { return true },
			Connect: func(ctx context.Context, _ net.Addr, _ []string) (net.Conn, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			},
		})
		defer a.Close(t.Context())
		time.AfterFunc(time.Millisecond, func() { stop(errors.New("fatal disk error")) })
		w := httptest.NewRecorder()
		a.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/locks/a", nil))
		body := w.Body.String()
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(body, `"exit_code": 69`) ||
			!strings.Contains(body, "shutting down") {
			t.Errorf("status %d: %s", w.Code, body)
		}
	})
}
