package kubernetes

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/lockd/lockd/internal/gateway"
)

// Options configures the handler that [NewHandler] returns.
type Options struct {
	// Version is the version of lockd, which GET /version reports.
	Version string

	// Logger receives a debug message for each failed request. If it is nil, nothing is logged.
	Logger *slog.Logger

	// LoopbackOnly indicates that the listener relies on its loopback address for protection. The
	// handler then rejects plaintext requests for host names other than localhost.
	LoopbackOnly bool

	// HostID distinguishes the gateway's host from other hosts of the same name. If it is empty,
	// the handler derives it from the operating system.
	HostID string
}

type handler struct {
	gateway     *gateway.Gateway
	options     Options
	local       origin // origin of loopback connections
	discovery   map[string]object
	transitions *transitions
}

// NewHandler returns a handler that serves the Lease API from the keys of g. The handler expects to
// receive all paths.
func NewHandler(g *gateway.Gateway, options Options) http.Handler {
	options.Logger = cmp.Or(options.Logger, slog.New(slog.DiscardHandler))
	hostname, _ := os.Hostname()
	local := origin{Host: cmp.Or(hostname, "localhost"), HostID: cmp.Or(options.HostID, localHostID())}
	return &handler{
		gateway: g, options: options, local: local, discovery: discoveryDocuments(), transitions: newTransitions(),
	}
}

// A route is the way in which a request is served.
type route struct {
	operation string   // name in metrics and traces
	formats   []format // formats of the response, in addition to JSON
	serve     func(context.Context, *request) error
	rejection error // set instead of serve if the request is not supported
}

// ServeHTTP implements [http.Handler].
func (h *handler) ServeHTTP(w http.ResponseWriter, httpReq *http.Request) {
	r := &request{Request: httpReq, w: w, transitions: h.transitions}
	rt := h.route(r)
	ctx := propagation.TraceContext{}.Extract(httpReq.Context(), propagation.HeaderCarrier(r.Header))
	ctx, end := h.gateway.StartRequest(ctx, gateway.Kubernetes, rt.operation)
	r.w = gateway.TraceHTTP(ctx, w, httpReq)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	err := h.serve(ctx, r, rt)
	if err == nil {
		end(nil)
		return
	}
	status := toStatus(err)
	if status.Code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="lockd"`)
	}
	if status.isRetryable() && !r.failFast {
		w.Header().Set("Retry-After", strconv.Itoa(retryAfterSeconds))
		status.Details = &statusDetails{RetryAfterSeconds: retryAfterSeconds}
	}
	r.respond(status.Code, status)
	if status.isRoutine() {
		end(nil)
		return
	}
	h.options.Logger.DebugContext(ctx, "Kubernetes request failed",
		"operation", rt.operation, "client", r.RemoteAddr, "status", status.Code, "error", err)
	end(err)
}

// serve performs the steps that all routes share, and then calls the route.
func (h *handler) serve(ctx context.Context, r *request, rt route) (err error) {
	if err := r.checkOrigin(h.options.LoopbackOnly); err != nil {
		return err
	}
	if rt.rejection != nil {
		return rt.rejection
	}
	if r.format, err = negotiate(r.Header, rt.formats...); err != nil {
		return err
	}
	if err := r.parseQuery(); err != nil {
		return err
	}
	r.origin = originOf(r.RemoteAddr, h.local)
	r.caller = gateway.Caller{Protocol: gateway.Kubernetes, Host: r.origin.Host}
	if r.caller.Credential, err = r.credential(); err != nil {
		return err
	}
	r.describeConnection()
	r.caller.ExpectsChange = r.Method != http.MethodGet
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	return rt.serve(ctx, r)
}

// route selects the route for a request.
func (h *handler) route(r *request) route {
	path := strings.TrimSuffix(r.URL.Path, "/")
	if rest, ok := strings.CutPrefix(path, "/apis/"+groupVersion+"/"); ok {
		switch p := strings.Split(rest, "/"); {
		case p[0] == "watch":
			return unsupportedVerb("watch")
		case rest == resource:
			return unsupportedVerb(collectionVerb(r))
		case len(p) == 3 && p[0] == "namespaces" && p[2] == resource:
			return h.collectionRoute(r, p[1])
		case len(p) == 4 && p[0] == "namespaces" && p[2] == resource:
			return h.leaseRoute(r, leaseName{p[1], p[3]})
		}
	}
	namespace, inNamespaces := strings.CutPrefix(path, "/api/v1/namespaces/")
	switch {
	case r.Method != http.MethodGet:
	case path == "/healthz" || path == "/livez" || path == "/readyz":
		return route{operation: "health", serve: h.serveHealth}
	case path == "/version":
		return h.documentRoute(versionInfo(h.options.Version))
	case h.discovery[path] != nil:
		return h.documentRoute(h.discovery[path])
	case inNamespaces && isNamespace(namespace):
		return h.documentRoute(namespaceObject(namespace))
	}
	return route{operation: "unsupported", rejection: newStatus(http.StatusNotFound, "NotFound",
		"the lockd gateway serves only Leases of %s, not %.16s %.200q", groupVersion, r.Method, r.URL.Path)}
}

func (h *handler) collectionRoute(r *request, namespace string) route {
	if r.Method != http.MethodPost {
		return unsupportedVerb(collectionVerb(r))
	}
	serve := func(ctx context.Context, r *request) error { return h.serveCreate(ctx, r, namespace) }
	return route{operation: "create", formats: []format{formatProtobuf}, serve: serve}
}

func (h *handler) leaseRoute(r *request, n leaseName) route {
	switch r.Method {
	case http.MethodGet:
		serve := func(ctx context.Context, r *request) error { return h.serveGet(ctx, r, n) }
		return route{operation: "get", formats: []format{formatProtobuf, formatTable}, serve: serve}
	case http.MethodPut:
		serve := func(ctx context.Context, r *request) error { return h.serveUpdate(ctx, r, n) }
		return route{operation: "update", formats: []format{formatProtobuf}, serve: serve}
	case http.MethodPatch:
		serve := func(ctx context.Context, r *request) error { return h.servePatch(ctx, r, n) }
		return route{operation: "patch", formats: []format{formatProtobuf}, serve: serve}
	}
	return unsupportedVerb(strings.ToLower(r.Method))
}

// documentRoute returns a route that sends a fixed document to authenticated clients.
func (h *handler) documentRoute(document object) route {
	return route{operation: "discovery", serve: func(ctx context.Context, r *request) error {
		if err := h.gateway.Authenticate(ctx, r.caller.Credential); err != nil {
			return err
		}
		r.respond(http.StatusOK, document)
		return nil
	}}
}

// collectionVerb returns the Kubernetes verb of a request for a collection.
func collectionVerb(r *request) string {
	switch {
	case r.Method != http.MethodGet:
		return strings.ToLower(r.Method)
	case r.URL.Query().Has("watch"):
		return "watch"
	}
	return "list"
}

func unsupportedVerb(verb string) route {
	hint := map[string]string{
		"list":   "use lockd ls",
		"watch":  "use lockd watch",
		"delete": "update the Lease with an empty holderIdentity, or use lockd break",
	}[verb]
	return route{operation: "unsupported", rejection: newStatus(http.StatusMethodNotAllowed, "MethodNotAllowed",
		"the lockd gateway does not support %.16s on Leases; %s",
		verb, cmp.Or(hint, "get, create, update or patch a single Lease"))}
}

// serveHealth serves the health checks, which need no credential. kube-controller-manager waits for
// /healthz after it is elected.
func (h *handler) serveHealth(ctx context.Context, r *request) error {
	if strings.HasPrefix(r.URL.Path, "/readyz") {
		if err := h.gateway.Ready(ctx); err != nil {
			h.options.Logger.DebugContext(ctx, "readiness check failed", "error", err)
			return newStatus(http.StatusServiceUnavailable, "ServiceUnavailable", "the lockd cluster is not ready")
		}
	}
	r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(r.w, "ok") // an error means that the client has disconnected
	return nil
}

func (h *handler) serveGet(ctx context.Context, r *request, n leaseName) error {
	if err := n.validate(); err != nil {
		return err
	}
	r.failFast = true
	l, err := h.getLease(ctx, r, n)
	if err != nil {
		return err
	}
	if r.format == formatTable {
		r.respond(http.StatusOK, l.table(time.Now()))
	} else {
		r.respond(http.StatusOK, l)
	}
	return nil
}

func (h *handler) serveCreate(ctx context.Context, r *request, namespace string) error {
	l, err := r.readLease()
	if err != nil {
		return err
	}
	n := leaseName{namespace, l.Metadata.Name}
	if err := l.validate(n); err != nil {
		return err
	}
	r.caller.Identity = l.Spec.HolderIdentity
	if l, err = h.createLease(ctx, r, n, l); err != nil {
		return err
	}
	r.respond(http.StatusCreated, l)
	return nil
}

func (h *handler) serveUpdate(ctx context.Context, r *request, n leaseName) error {
	l, err := r.readLease()
	if err != nil {
		return err
	}
	if err := l.validate(n); err != nil {
		return err
	}
	r.caller.Identity = l.Spec.HolderIdentity
	r.failFast = l.Spec.HolderIdentity == ""
	// As in Kubernetes, an update without a resource version can only create a Lease.
	write, code := h.updateLease, http.StatusOK
	if l.Metadata.ResourceVersion == "" {
		write, code = h.createLease, http.StatusCreated
	}
	if l, err = write(ctx, r, n, l); err != nil {
		if toStatus(err).Reason == "AlreadyExists" {
			return invalidField(n, "metadata.resourceVersion", "is required to update an existing Lease")
		}
		return err
	}
	r.respond(code, l)
	return nil
}
