package admin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/lockd/lockd/internal/frontend/webui"
)

// Bounds of the HTTP port.
const (
	httpHeaderTimeout = 5 * time.Second
	httpIdleTimeout   = time.Minute
	httpAnswerTimeout = 10 * time.Second // to write an answer; of a snapshot: each part of it
	httpProfileTime   = 5 * time.Minute  // for a profile, which takes as long as was asked for
	httpAskTimeout    = 2 * time.Second  // for the node to say how it is
	httpHeaderMax     = 16 << 10
	httpConnections   = 256
	httpDrain         = time.Second
)

// Options are what an admin shows.
type Options struct {
	Metrics http.Handler // nil: /metrics is not there
	Pprof   bool
	Status  func(ctx context.Context) (any, error) // is shown as JSON
	// Ready returns why the node cannot serve; nil when it knows a leader and has applied what it had committed.
	Ready func(ctx context.Context) error
	// Warning returns a problem that does not make the node unready, such as a full disk. It may be
	// nil.
	Warning func() error
	// CatchUp waits until the node has applied every acknowledged change. It has its own timeout.
	CatchUp func(ctx context.Context) error
	// Save writes the state that the node has applied.
	Save   func(ctx context.Context, w io.Writer) error
	Logger *slog.Logger
}

// port serves the HTTP port: for probes, for Prometheus and for operators. It has no TLS and asks nobody who he is: it is for the operator's
// own network, and listens on loopback unless told otherwise.
type port struct {
	o      Options
	saving chan struct{} // holds a token while a snapshot is sent: one at a time
}

const adminPaths = `lockd

/health    200: the process lives. Restart it otherwise, and for no other reason
/ready     200: it knows a leader and serves; 503: why not
/metrics   for Prometheus
/status    the node and its cluster, as JSON
/snapshot  a snapshot of the state, for "lockd snapshot restore"; ?stale=true works without a leader
/gossip    the nodes that this one knows by gossip, as JSON
/v1/       locks: /v1/openapi.json describes the requests

In a browser, this is a page.
`

// New returns the handler of the HTTP port. Report and Handle add to it.
func New(o Options) *http.ServeMux {
	a := &port{o: o, saving: make(chan struct{}, 1)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", webui.Or(plain(func(context.Context) (string, error) { return adminPaths, nil })))
	mux.HandleFunc("GET /ui/", bounded(webui.Or(http.NotFoundHandler())))
	mux.HandleFunc("GET /health", plain(func(context.Context) (string, error) { return "ok\n", nil }))
	mux.HandleFunc("GET /ready", plain(a.ready))
	mux.HandleFunc("GET /status", bounded(a.status))
	mux.HandleFunc("GET /snapshot", a.snapshot)
	if o.Metrics != nil {
		mux.HandleFunc("GET /metrics", bounded(o.Metrics.ServeHTTP))
	}
	if o.Pprof {
		for path, h := range map[string]http.HandlerFunc{
			"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		} {
			mux.HandleFunc("GET /debug/pprof/"+path, within(httpProfileTime, h))
		}
	}
	return mux
}

// Serve serves h on the listener until ctx ends, and closes it. It speaks TLS unless secured is nil. Answers under way have a second to end.
func Serve(ctx context.Context, listener net.Listener, secured *tls.Config, h http.Handler, logger *slog.Logger) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	server := &http.Server{
		Handler: h, ReadHeaderTimeout: httpHeaderTimeout, IdleTimeout: httpIdleTimeout, MaxHeaderBytes: httpHeaderMax,
		// Bodies are short, and answers have deadlines of their own.
		ReadTimeout: httpHeaderTimeout,
		ErrorLog:    slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		<-ctx.Done()
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), httpDrain)
		defer cancel()
		if server.Shutdown(end) != nil {
			_ = server.Close()
		}
	}()
	listener = newLimited(listener, httpConnections)
	if secured != nil {
		listener = tls.NewListener(listener, secured) // outermost: net/http tells handlers of a certificate only if it sees the tls.Conn itself
	}
	err := server.Serve(listener)
	cancel()
	<-drained
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("lockd: serve HTTP: %w", err)
}

// bounded gives an answer its deadline.
func bounded(h http.HandlerFunc) http.HandlerFunc { return within(httpAnswerTimeout, h) }

func within(most time.Duration, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		extend(w, most)
		h(w, r)
	}
}

// extend moves the deadline of the answer. What cannot have one, such as a recorder in a test, needs none.
func extend(w http.ResponseWriter, by time.Duration) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(by))
}

// plain answers with a text, or with 503 and the reason.
func plain(text func(ctx context.Context) (string, error)) http.HandlerFunc {
	return bounded(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeoutCause(r.Context(), httpAskTimeout, ErrNoAnswer)
		defer cancel()
		answer, err := text(ctx)
		if err != nil {
			unavailable(w, err)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(w, answer)
	})
}

// ErrNoAnswer is why a question to the node was given up.
var ErrNoAnswer = errors.New("the node has not answered in time: it is overloaded, or its disk is slow")

func unavailable(w http.ResponseWriter, err error) {
	http.Error(w, err.Error(), http.StatusServiceUnavailable)
}

func (a *port) ready(ctx context.Context) (string, error) {
	if err := a.o.Ready(ctx); err != nil {
		return "", fmt.Errorf("not ready: %w", err)
	}
	if a.o.Warning != nil {
		if err := a.o.Warning(); err != nil {
			return fmt.Sprintf("ready\nwarning: %v\n", err), nil
		}
	}
	return "ready\n", nil
}

func (a *port) status(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeoutCause(r.Context(), httpAskTimeout, ErrNoAnswer)
	defer cancel()
	status, err := a.o.Status(ctx)
	if err != nil {
		unavailable(w, err)
		return
	}
	writeJSON(w, status)
}
