package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

// fakeStatus is the status report of the fake node.
type fakeStatus struct {
	Node string `json:"node"`
	Role string `json:"role"`
}

// newTestHandler returns the handler of a healthy fake node. If modify is not nil, it can change
// the options.
func newTestHandler(modify func(*Options)) *http.ServeMux {
	o := Options{
		Metrics: http.HandlerFunc(
			func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "lockd_locks 3\n") },
		),
		Status: func(context.Context) (any, error) {
			return fakeStatus{Node: "a", Role: "leader"}, nil
		},
		Ready:   func(context.Context) error { return nil },
		CatchUp: func(context.Context) error { return nil },
		Save:    func(_ context.Context, w io.Writer) error { _, err := io.WriteString(w, "a snapshot"); return err },
		Logger:  slog.New(slog.DiscardHandler),
	}
	if modify != nil {
		modify(&o)
	}
	return New(o)
}

func doRequest(t *testing.T, h http.Handler, method, path string) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, nil))
	return w
}

func TestEndpoints(t *testing.T) {
	errNoLeader := errors.New("no leader is known")
	failCatchUp := func(o *Options) { o.CatchUp = func(context.Context) error { return errNoLeader } }
	for _, test := range []struct {
		method, path string
		modify       func(*Options)
		code         int
		body         string // expected substring
	}{
		{"GET", "/", nil, 200, "/snapshot"},
		{"GET", "/health", nil, 200, "ok"},
		{
			"GET", "/health", func(o *Options) { o.Ready = func(context.Context) error { return errNoLeader } }, 200,
			"ok",
		},
		{"GET", "/ready", nil, 200, "ready"},
		{
			"GET", "/ready", func(o *Options) { o.Ready = func(context.Context) error { return errNoLeader } }, 503,
			"not ready: no leader is known",
		},
		{"GET", "/ready", func(o *Options) { o.Warning = func() error { return errNoLeader } }, 200, "ready\nwarning"},
		{"GET", "/metrics", nil, 200, "lockd_locks 3"},
		{"GET", "/metrics", func(o *Options) { o.Metrics = nil }, 404, "not found"},
		{"GET", "/status", nil, 200, `"role": "leader"`},
		{"GET", "/status", func(o *Options) {
			o.Status = func(context.Context) (any, error) { return nil, errNoLeader }
		}, 503, "no leader is known"},
		{"GET", "/snapshot", nil, 200, "a snapshot"},
		{
			"GET", "/snapshot",
			func(o *Options) { o.Save = func(context.Context, io.Writer) error { return errNoLeader } }, 500,
			"no leader is known",
		},
		{"HEAD", "/snapshot", func(o *Options) {
			o.Save = func(context.Context, io.Writer) error { panic("HEAD must not save a snapshot") }
		}, 200, ""},
		{"GET", "/snapshot", failCatchUp, 503, "?stale=true"},
		{"GET", "/snapshot?stale=false", failCatchUp, 503, "no leader is known"},
		{"GET", "/snapshot?stale=true", failCatchUp, 200, "a snapshot"},
		{"GET", "/snapshot?stale", failCatchUp, 200, "a snapshot"},
		{"GET", "/snapshot?Stale=yes", failCatchUp, 200, "a snapshot"},
		{"GET", "/snapshot?stale=maybe", nil, 400, `"maybe" for stale`},
		{"GET", "/snapshot?stale=", nil, 400, `"" for stale`},
		{"GET", "/snapshot?stale=false&stale=true", nil, 400, "stale is repeated"},
		{"GET", "/snapshot?stael=true", nil, 400, "did you mean stale?"},
		{"GET", "/status?node=n2", nil, 400, `"node" (this request has no parameters)`},
		{"GET", "/?utm_source=chat", nil, 200, "/snapshot"},
		{"GET", "/health?_=1700000000", nil, 200, "ok"},
		{"GET", "/ready?probe=lb", nil, 200, "ready"},
		{"GET", "/metrics?format=prometheus", nil, 200, "lockd_locks 3"},
		{"POST", "/snapshot", nil, 405, "Method Not Allowed"},
		{"DELETE", "/status", nil, 405, "Method Not Allowed"},
		{"GET", "/nothing", nil, 404, "not found"},
		{"GET", "/debug/pprof/", nil, 404, "not found"},
		{"GET", "/debug/pprof/", func(o *Options) { o.Pprof = true }, 200, "goroutine"},
		{"GET", "/debug/pprof/heap", func(o *Options) { o.Pprof = true }, 200, ""},
	} {
		w := doRequest(t, newTestHandler(test.modify), test.method, test.path)
		if w.Code != test.code || !strings.Contains(w.Body.String(), test.body) {
			t.Errorf("%s %s: got %d %q, want %d and a body containing %q", test.method, test.path, w.Code, w.Body,
				test.code, test.body)
		}
	}
}

func TestStatusIsJSON(t *testing.T) {
	w := doRequest(t, newTestHandler(nil), "GET", "/status")
	var got fakeStatus
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("invalid JSON response: error %v, header %v, body %s", err, w.Header(), w.Body)
	}
	if got != (fakeStatus{Node: "a", Role: "leader"}) {
		t.Errorf("got status %+v, want node a with role leader", got)
	}
}

// TestProbesTimeOut checks that /ready and /status fail after probeTimeout if the node hangs.
func TestProbesTimeOut(t *testing.T) {
	blockUntilDone := func(ctx context.Context) error { <-ctx.Done(); return context.Cause(ctx) }
	h := newTestHandler(func(o *Options) {
		o.Ready = blockUntilDone
		o.Status = func(ctx context.Context) (any, error) { return nil, blockUntilDone(ctx) }
	})
	synctest.Test(t, func(t *testing.T) {
		for _, path := range []string{"/ready", "/status"} {
			start := time.Now()
			w := doRequest(t, h, "GET", path)
			if w.Code != 503 || !strings.Contains(w.Body.String(), ErrTimeout.Error()) ||
				time.Since(start) != probeTimeout {
				t.Errorf("GET %s: got %d %q after %v, want 503 after probeTimeout", path, w.Code, w.Body,
					time.Since(start))
			}
		}
	})
}

// serveHTTP serves on loopback until the test ends, and returns the address.
func serveHTTP(t *testing.T, h http.Handler) string {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- Serve(ctx, listener, 256, h, slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return listener.Addr().String()
}

// TestFailedSnapshotAbortsConnection checks that a client can detect a truncated snapshot.
func TestFailedSnapshotAbortsConnection(t *testing.T) {
	tier.System(t)
	address := serveHTTP(t, newTestHandler(func(o *Options) {
		o.Save = func(_ context.Context, w io.Writer) error {
			if _, err := w.Write(make([]byte, 1<<20)); err != nil {
				return err
			}
			return errors.New("the disk failed")
		}
	}))
	r, err := http.Get("http://" + address + "/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Body.Close() }()
	if n, err := io.Copy(io.Discard, r.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("read %d bytes, then got error %v, want io.ErrUnexpectedEOF", n, err)
	}
}

// TestOneSnapshotAtATime checks that concurrent snapshots are rejected, which limits disk load.
func TestOneSnapshotAtATime(t *testing.T) {
	started, resume := make(chan struct{}), make(chan struct{})
	h := newTestHandler(func(o *Options) {
		o.Save = func(_ context.Context, w io.Writer) error {
			close(started)
			<-resume
			_, err := io.WriteString(w, "whole")
			return err
		}
	})
	first := make(chan *httptest.ResponseRecorder)
	go func() { first <- doRequest(t, h, "GET", "/snapshot") }()
	<-started
	if w := doRequest(t, h, "GET", "/snapshot"); w.Code != 503 || w.Header().Get("Retry-After") == "" {
		t.Errorf("second request: got %d %q, want 503 with Retry-After", w.Code, w.Body)
	}
	close(resume)
	if w := <-first; w.Code != 200 || w.Body.String() != "whole" {
		t.Errorf("first request: got %d %q, want 200 and the full snapshot", w.Code, w.Body)
	}
}

// TestConnectionLimit checks that excess connections are closed, and that closing a connection
// frees its slot.
func TestConnectionLimit(t *testing.T) {
	tier.System(t)
	inner, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := NewLimitListener(inner, 2)
	defer func() { _ = l.Close() }()
	accepted := make(chan net.Conn)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- conn
		}
	}()
	dial := func() net.Conn {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	dial()
	first := <-accepted
	dial()
	<-accepted
	if n, err := dial().Read(make([]byte, 1)); err == nil {
		t.Fatalf("third connection: read %d bytes, want it closed", n)
	}
	_ = first.Close()
	_ = first.Close() // a second Close must not free another slot
	dial()
	<-accepted
	if n, err := dial().Read(make([]byte, 1)); err == nil {
		t.Fatalf("connection above the limit: read %d bytes, want it closed", n)
	}
}

// TestServeReturnsWhenCanceled checks that an open client connection does not block shutdown.
func TestServeReturnsWhenCanceled(t *testing.T) {
	tier.System(t)
	address := serveHTTP(t, newTestHandler(nil))
	r, err := http.Get("http://" + address + "/health")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Body.Close() }()
	if body, err := io.ReadAll(r.Body); err != nil || string(body) != "ok\n" {
		t.Errorf("GET /health: got %q, %v; want ok", body, err)
	}
	// The cleanup function of serveHTTP blocks if Serve does not return.
}
