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
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/session"
)

// Prefix is that of the paths that an API serves.
const Prefix = "/v1/"

// Bounds of the API. The port has 256 connections: those who wait or watch must leave some to others.
const (
	WaitsMost   = 96 // requests that wait for a lock
	WatchesMost = 64
	callersMost = 256 // for whom there is a client

	bodyMost   = 256 << 10
	answerMost = 10 * time.Second // for the cluster to answer, and as long again for the caller to read it
	waitMost   = time.Hour        // for a lock
	callerIdle = time.Minute      // after which the client of a caller is closed
	idleEvery  = 15 * time.Second // it is looked for them
)

// Options are what an API is made of.
type Options struct {
	// Ready returns an error while the node does not serve clients.
	Ready func() error
	// Address returns where clients are told that this node is.
	Address func() string
	// Connect connects to this node's client port from within the process, on behalf of whoever came from an address with a certificate of these names.
	Connect func(ctx context.Context, from net.Addr, names []string) (net.Conn, error)
	// Proof returns the names in the certificate of a request, or why it is refused whoever sends it.
	Proof func(r *http.Request) (names []string, err error)
	// MayChange reports whether a request may change anything where there are no access rules.
	MayChange func(r *http.Request) bool
	// Identify returns who sends a request by the access rules. Nil: there are none.
	Identify func(r *http.Request) (*access.Identity, error)
	// Timeline returns what happened in each minute of the last hour to a lock, or to all without a name, oldest first, and how much of the last one is over.
	Timeline func(name string) (minutes []history.Minute, last time.Duration)
	// Cluster returns the cluster data that an identity may read, or all of it if who is nil.
	Cluster func(ctx context.Context, who *access.Identity) (any, error)
	// Leases returns the valid leases on a lock that have this ID, oldest first. The read is linearizable.
	Leases func(ctx context.Context, name string, id session.ID) ([]Lease, error)

	TracerProvider trace.TracerProvider // nil: no spans
}

// API serves everything below Prefix.
type API struct {
	o       Options
	callers callers
	waits   *places
	watches *places

	inFlight inFlight
}

// New returns an API. It serves nobody until Run.
func New(o Options) *API {
	if o.TracerProvider == nil {
		o.TracerProvider = noop.TracerProvider{}
	}
	a := &API{o: o, waits: newPlaces(WaitsMost), watches: newPlaces(WatchesMost)}
	a.callers.init(&a.o)
	return a
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	to, name, allowed := find(r.Method, r.URL.EscapedPath())
	switch {
	case to != nil:
		a.serve(w, r, name, to.answer)
	case len(allowed) > 0:
		h.Set("Allow", strings.Join(allowed, ", "))
		refuse(w, &problem{Status: http.StatusMethodNotAllowed, Code: "method", Detail: "this path takes " + strings.Join(allowed, " and ")})
	default:
		refuse(w, &problem{
			Status: http.StatusNotFound, Code: "no-route",
			Detail: "there is nothing here; a slash in the name of a lock is written %2F, and " + Prefix + "openapi.json lists all paths",
		})
	}
}

// serve authenticates a request, runs its handler and sends the response.
func (a *API) serve(w http.ResponseWriter, r *http.Request, name string, handle func(*API, *request) (*answer, error)) {
	r, done := a.inFlight.track(r)
	defer done()
	q := &request{w: w, r: r, name: name, arrived: time.Now()}
	control := http.NewResponseController(w)
	err := a.admit(q)
	if err == nil {
		defer a.callers.leave(q.gateway)
		var got *answer
		got, err = handle(a, q)
		if err == nil {
			_ = control.SetWriteDeadline(time.Now().Add(answerMost)) // where there is none, as in a test, none is needed
			if sent := got.send(w); sent != nil && got.unsent != nil {
				got.unsent()
			}
			return
		}
	}
	if _, isProblem := errors.AsType[*problem](err); !isProblem && r.Context().Err() != nil {
		err = client.ErrClosed // the node is stopping, or the caller is gone
		if interrupted, ok := errors.AsType[*problem](context.Cause(r.Context())); ok {
			err = interrupted
		}
	}
	_ = control.SetWriteDeadline(time.Now().Add(answerMost))
	refuse(w, problemOf(err))
}

// admit finds out who has sent a request, and the client that asks for him.
func (a *API) admit(q *request) (err error) {
	c := caller{host: hostOf(q.r.RemoteAddr)}
	if err := a.o.Ready(); err != nil {
		return unavailable(err)
	}
	names, err := a.o.Proof(q.r)
	if err != nil {
		return &problem{Status: http.StatusUnauthorized, Code: "unauthenticated", Detail: err.Error()}
	}
	if a.o.Identify != nil {
		if q.who, err = a.o.Identify(q.r); err != nil {
			return &problem{Status: http.StatusUnauthorized, Code: "unauthenticated", Detail: err.Error()}
		}
		c.names = fmt.Sprintf("%q", names)
		if credential, ok := strings.CutPrefix(q.r.Header.Get("Authorization"), "Bearer "); ok {
			c.credential = credential
		}
	}
	q.host = c.host
	q.gateway, err = a.callers.enter(q.r.Context(), c, names)
	q.traced = propagation.TraceContext{}.Extract(q.r.Context(), propagation.HeaderCarrier(q.r.Header))
	return err
}

// Run closes the clients of callers who are gone, until ctx ends, and then all of them.
func (a *API) Run(ctx context.Context) error {
	tick := time.NewTicker(idleEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			a.callers.closeIdle(ctx)
		case <-ctx.Done():
			a.Close(ctx)
			return nil
		}
	}
}

// Close ends what callers wait for, and serves nobody from here on. It returns when the cluster has been told, or ctx has ended.
func (a *API) Close(ctx context.Context) { a.callers.close(ctx) }

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

var errClosing = errors.New("the node is shutting down; ask another one")
