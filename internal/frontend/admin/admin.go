package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/webui"
)

// Timeouts and limits of the HTTP port.
const (
	readTimeout    = 5 * time.Second
	idleTimeout    = time.Minute
	writeTimeout   = 10 * time.Second // per response, or per chunk of a snapshot
	profileTimeout = 5 * time.Minute  // for pprof, where the caller chooses the duration
	probeTimeout   = 2 * time.Second  // for readiness and status checks
	maxHeaderBytes = 16 << 10
	drainTimeout   = time.Second
)

// Options configures the handler that [New] returns.
type Options struct {
	Metrics http.Handler // nil disables /metrics
	Pprof   bool
	Status  func(ctx context.Context) (any, error) // served as JSON at /status
	// Ready returns an error if the node cannot serve requests. A node is ready once it has a
	// leader and has applied its committed entries.
	Ready func(ctx context.Context) error
	// Warning returns a problem that does not make the node unready, such as a full disk. It may be
	// nil.
	Warning func() error
	// CatchUp waits until the node has applied every change that the cluster has acknowledged to a
	// client. It must enforce its own timeout, because the handler sets none.
	CatchUp func(ctx context.Context) error
	// Save writes a snapshot of the node's applied state.
	Save   func(ctx context.Context, w io.Writer) error
	Logger *slog.Logger
}

// handler implements the endpoints for probes, status and snapshots. It does not authenticate
// requests; see [Authorize]. By default, the HTTP port listens on loopback only.
type handler struct {
	opts        Options
	snapshotSem chan struct{} // semaphore that allows one snapshot at a time
}

const indexText = `lockd
/health    Liveness: 200 if the process is alive. Restart it only if this check fails
/ready     Readiness: 200 if the node has a leader and serves requests, or 503 with the reason
/metrics   Prometheus metrics
/status    Node and cluster status (JSON)
/snapshot  Snapshot for "lockd snapshot restore"; ?stale=true works without a leader
/gossip    Nodes discovered via gossip (JSON)
/v1/       Lock API; see /v1/openapi.json
Open this URL in a browser for the web UI.
`

// New returns the handler for the HTTP port. Use [HandleReport] and [HandleCommand] to add
// endpoints.
//
// The probes, the metrics and the web UI ignore parameters. Load balancers, scrapers and links add
// their own, and a rejected liveness probe would restart a healthy node.
func New(opts Options) *http.ServeMux {
	srv := &handler{opts: opts, snapshotSem: make(chan struct{}, 1)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}",
		webui.Handler(textHandler(func(context.Context) (string, error) { return indexText, nil })))
	mux.HandleFunc("GET /ui/", withWriteTimeout(webui.Handler(http.NotFoundHandler())))
	mux.HandleFunc("GET /ui", func(w http.ResponseWriter, _ *http.Request) { redirect(w, "./") })
	mux.HandleFunc("GET /health", textHandler(func(context.Context) (string, error) { return "ok\n", nil }))
	mux.HandleFunc("GET /ready", textHandler(srv.checkReady))
	mux.HandleFunc("GET /status", withoutParams(withWriteTimeout(srv.serveStatus)))
	mux.HandleFunc("GET /snapshot", srv.serveSnapshot)
	if opts.Metrics != nil {
		mux.HandleFunc("GET /metrics", withWriteTimeout(opts.Metrics.ServeHTTP))
	}
	if opts.Pprof {
		for path, h := range map[string]http.HandlerFunc{
			"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol,
			"trace": pprof.Trace,
		} {
			mux.HandleFunc("GET /debug/pprof/"+path, withTimeout(profileTimeout, h))
		}
	}
	return mux
}

// Serve serves h on the listener until ctx is done, and then closes the listener. Requests in
// flight have one second to complete.
//
// At maxConnections, a new connection replaces an idle one. Otherwise the connection pools that a
// flood leaves behind would lock out renewals and probes.
func Serve(ctx context.Context, listener net.Listener, maxConnections int, h http.Handler, logger *slog.Logger) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := newIdleConns()
	server := &http.Server{
		Handler: h, ReadHeaderTimeout: readTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		// Request bodies are small. Each handler sets its own write deadline.
		ReadTimeout: readTimeout,
		ErrorLog:    slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: withConn, ConnState: idle.setState,
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		<-ctx.Done()
		drainCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
		defer cancel()
		if server.Shutdown(drainCtx) != nil {
			_ = server.Close()
		}
	}()
	listener = newLimitListener(listener, maxConnections, idle.closeOldest)
	err := server.Serve(listener)
	cancel()
	<-drained
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("lockd: serve HTTP: %w", err)
}

// withWriteTimeout wraps h to set the default write deadline.
func withWriteTimeout(h http.HandlerFunc) http.HandlerFunc { return withTimeout(writeTimeout, h) }

func withTimeout(timeout time.Duration, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		extendDeadline(w, timeout)
		h(w, r)
	}
}

// extendDeadline sets the write deadline of the response. It ignores writers that do not support
// deadlines, such as test recorders.
func extendDeadline(w http.ResponseWriter, timeout time.Duration) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout))
}

// textHandler returns a handler that responds with the string from getText. If getText fails, the
// response has status 503 and contains the error.
func textHandler(getText func(ctx context.Context) (string, error)) http.HandlerFunc {
	return withWriteTimeout(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeoutCause(r.Context(), probeTimeout, ErrTimeout)
		defer cancel()
		body, err := getText(ctx)
		if err != nil {
			writeUnavailable(w, err)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(w, body)
	})
}

// ErrTimeout is the cancellation cause when the node does not complete a request in time.
var ErrTimeout = errors.New("the node did not respond in time: it is overloaded, or its disk is slow")

// ErrorCodeHeader is the response header that carries the code of an error, if it has one.
const ErrorCodeHeader = "Lockd-Error-Code"

// writeError responds with the message and the code of err.
func writeError(w http.ResponseWriter, err error, status int) {
	if code := peers.CodeOf(err); code != "" {
		w.Header().Set(ErrorCodeHeader, string(code))
	}
	http.Error(w, err.Error(), status)
}

func writeUnavailable(w http.ResponseWriter, err error) {
	writeError(w, err, http.StatusServiceUnavailable)
}

func (h *handler) checkReady(ctx context.Context) (string, error) {
	if err := h.opts.Ready(ctx); err != nil {
		return "", fmt.Errorf("not ready: %w", err)
	}
	if h.opts.Warning != nil {
		if err := h.opts.Warning(); err != nil {
			return fmt.Sprintf("ready\nwarning: %v\n", err), nil
		}
	}
	return "ready\n", nil
}

func (h *handler) serveStatus(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeoutCause(r.Context(), probeTimeout, ErrTimeout)
	defer cancel()
	status, err := h.opts.Status(ctx)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	writeJSON(w, status)
}
