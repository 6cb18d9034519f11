package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/shed"
	"github.com/lockd/lockd/session"
)

// Prefix is the common prefix of all API paths.
const Prefix = "/v1/"

// Limits of the API. Together, they leave some connections for renewals, releases and probes.
const (
	MaxWaits   = 96 // concurrent requests that wait for a lock
	MaxWatches = 64 // concurrent watches

	// requestTimeout is the maximum time to wait for the cluster's response. It is also the timeout
	// for writing the HTTP response.
	requestTimeout    = 10 * time.Second
	maxWait           = time.Hour        // maximum wait for a lock
	idleTimeout       = time.Minute      // idle time after which a caller's client is closed
	idleCheckInterval = 15 * time.Second // interval between checks for idle clients
)

// Options connects an [API] to its node.
type Options struct {
	// ClusterName is the configured name of the cluster.
	ClusterName string
	// MaxConnections is the connection limit of the HTTP port. Acquire requests without a wait may
	// occupy half of it. It is required.
	MaxConnections int
	// HasLeft reports whether the sender of a request has closed its connection. It may be nil.
	HasLeft func(r *http.Request) bool
	// Ready returns an error if the node is not serving clients.
	Ready func() error
	// HasLeader reports whether the node has a current leader. It must not block.
	HasLeader func() bool
	// AwaitStale blocks until the node has stopped receiving changes or ctx is done, and returns
	// the reason.
	AwaitStale func(ctx context.Context) error
	// Address returns the node's advertised client address.
	Address func() string
	// Connect opens an in-process connection to the node's client port on behalf of an HTTP caller.
	// The arguments are that caller's address and the names in its certificate.
	Connect func(ctx context.Context, from net.Addr, names []string) (net.Conn, error)
	// CertNames returns the names in the request's client certificate. It returns an error if the
	// request does not meet the node's certificate requirements.
	CertNames func(r *http.Request) (names []string, err error)
	// AllowWrite reports whether a request may modify locks. It applies only if there are no access
	// rules.
	AllowWrite func(r *http.Request) bool
	// Identify returns the request's identity under the access rules. The field is nil if the node
	// has no access rules.
	Identify func(r *http.Request) (*access.Identity, error)
	// Timeline returns per-minute statistics for the last hour, oldest first, and the elapsed part
	// of the current minute. An empty name selects all locks.
	Timeline func(name string) (minutes []history.Minute, elapsed time.Duration)
	// RelayHistory sends the frame of a history request to another node and returns the frame of
	// the response, which contains only the locks that identity may see. If the field is nil, the
	// history contains only the records of this node.
	RelayHistory func(ctx context.Context, identity *access.Identity, node uint64, frame []byte) ([]byte, error)
	// Cluster returns the cluster data that identity may read, or all of it if identity is nil.
	Cluster func(ctx context.Context, identity *access.Identity) (any, error)
	// Leases returns the valid leases on the named lock that have the given lease ID, oldest first.
	// For a pool, it returns the lease on an item. The read is linearizable.
	Leases func(ctx context.Context, name string, id session.ID) ([]Lease, error)

	TracerProvider trace.TracerProvider // nil disables tracing
}

// API is the HTTP handler for all paths under [Prefix].
type API struct {
	opts         Options
	clients      clientPool
	tries        *shed.Lane // admits the acquire requests without a wait
	waitLimiter  *limiter
	watchLimiter *limiter

	inFlight requestTracker
}

// New returns an API. The caller must call [API.Run], which closes idle in-process clients.
func New(opts Options) *API {
	if opts.TracerProvider == nil {
		opts.TracerProvider = noop.TracerProvider{}
	}
	a := &API{opts: opts, waitLimiter: newLimiter(MaxWaits), watchLimiter: newLimiter(MaxWatches)}
	a.tries = shed.NewGate(opts.MaxConnections / 4).NewLane(opts.MaxConnections / 4)
	a.clients.init(&a.opts)
	return a
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	route, name, allowed := findRoute(r.Method, r.URL.EscapedPath())
	switch {
	case route != nil:
		a.serve(w, r, name, route)
	case len(allowed) > 0:
		h.Set("Allow", strings.Join(allowed, ", "))
		writeProblem(w, &problem{
			Status: http.StatusMethodNotAllowed,
			Code:   "method",
			Detail: "method not allowed; use " + strings.Join(allowed, " or "),
		})
	default:
		writeProblem(w, &problem{
			Status: http.StatusNotFound,
			Code:   "no-route",
			Detail: "unknown path; see " + Prefix + "openapi.json for all paths. In a lock name, encode " +
				"slashes as %2F. If a proxy decodes them, send the name as a parameter, as in POST " +
				Prefix + "locks?name=NAME",
		})
	}
}

// serve authenticates a request, runs its handler and sends the response.
func (a *API) serve(w http.ResponseWriter, r *http.Request, name string, route *route) {
	r, done := a.inFlight.track(r)
	defer done()
	req := &request{w: w, httpReq: r, name: name, hasPathParam: name != "", arrivedAt: time.Now()}
	rc := http.NewResponseController(w)
	err := a.authenticate(req)
	if err == nil {
		defer a.clients.release(req.client)
		var resp *response
		resp, err = route.handler(a, req)
		if err == nil {
			// The error is ignored because test recorders do not support deadlines.
			_ = rc.SetWriteDeadline(time.Now().Add(requestTimeout))
			if sendErr := resp.send(w); sendErr != nil && resp.onUndelivered != nil {
				resp.onUndelivered()
			}
			return
		}
	}
	if _, isProblem := errors.AsType[*problem](err); !isProblem && r.Context().Err() != nil {
		err = client.ErrClosed // the node is stopping, or the caller disconnected
		if interrupted, ok := errors.AsType[*problem](context.Cause(r.Context())); ok {
			err = interrupted
		}
	}
	_ = rc.SetWriteDeadline(time.Now().Add(requestTimeout))
	writeProblem(w, toProblem(err))
}

// authenticate identifies the caller and sets req.client. If it succeeds, the client must be
// released.
func (a *API) authenticate(req *request) (err error) {
	c := caller{host: hostOf(req.httpReq.RemoteAddr)}
	if err := a.opts.Ready(); err != nil {
		return unavailableError(err)
	}
	names, err := a.opts.CertNames(req.httpReq)
	if err != nil {
		return &problem{Status: http.StatusUnauthorized, Code: "unauthenticated", Detail: err.Error()}
	}
	if a.opts.Identify != nil {
		if req.identity, err = a.opts.Identify(req.httpReq); err != nil {
			return &problem{Status: http.StatusUnauthorized, Code: "unauthenticated", Detail: err.Error()}
		}
		c.certNames = fmt.Sprintf("%q", names)
		c.credential, _ = httpinput.Credential(req.httpReq.Header)
	}
	req.host = c.host
	req.client, err = a.clients.get(req.httpReq.Context(), c, names)
	req.traceCtx = propagation.TraceContext{}.Extract(req.httpReq.Context(),
		propagation.HeaderCarrier(req.httpReq.Header))
	return err
}

// Run periodically closes idle clients. When ctx is done, it closes the API and returns.
func (a *API) Run(ctx context.Context) error {
	ticker := time.NewTicker(idleCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			a.clients.closeIdle(ctx)
		case <-ctx.Done():
			a.Close(ctx)
			return nil
		}
	}
}

// Close cancels the requests that are waiting for locks, and rejects further requests. It blocks
// until the sessions of the in-process clients are closed or ctx is done.
func (a *API) Close(ctx context.Context) { a.clients.close(ctx) }

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

var errShuttingDown = errors.New("the node is shutting down; use another node")
