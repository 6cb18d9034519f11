package httpapi_test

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

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpapi"
)

// serveWhileStopping stops the node while a request is still connecting to the client port. It
// checks for status 503 and exit code 69, which make callers retry with another node.
func serveWhileStopping(t *testing.T, method, target string) {
	t.Helper()
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	a := httpapi.New(httpapi.Options{
		MaxConnections: admin.MaxConnections,
		Ready:          func() error { return nil },
		Address:        func() string { return "n1:7400" },
		CertNames:      func(*http.Request) ([]string, error) { return nil, nil },
		AllowWrite:     func(*http.Request) bool { return true },
		Connect: func(ctx context.Context, _ net.Addr, _ []string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
	})
	defer a.Close(t.Context())
	time.AfterFunc(time.Millisecond, func() { stop(errors.New("fatal disk error")) })
	w := httptest.NewRecorder()
	a.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, target, nil))
	body := w.Body.String()
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(body, `"exit_code": 69`) ||
		!strings.Contains(body, "shutting down") {
		t.Fatalf("got %d %s, want 503 with exit code 69", w.Code, body)
	}
}

func TestRequestFailsWith503WhenNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { serveWhileStopping(t, http.MethodPost, "/v1/locks/a") })
}

// TestStopBeforeWatchStartsSendsNoID checks that a watch that never started sends no event ID. Such
// an ID would overwrite the revision from which an EventSource resumes.
func TestStopBeforeWatchStartsSendsNoID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Repeat the test, because a select statement delivers or drops the watch's error at
		// random.
		for range 40 {
			serveWhileStopping(t, http.MethodGet, "/v1/watch")
		}
	})
}
