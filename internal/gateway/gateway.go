package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/suspend"
)

// defaultTimeout is the default of Options.Timeout.
const defaultTimeout = 5 * time.Second

// DefaultMaxConnections is the default of Options.MaxConnections.
const DefaultMaxConnections = 10000

// Errors of a gateway. Requests can also fail with the errors of package client.
var (
	// ErrRestored is returned for a renewal or confirmation of a restored key.
	ErrRestored = fmt.Errorf("%w: the key predates a restore, so it can only be deleted", client.ErrBroken)
	// ErrNoAccessRules is returned for a required credential that the cluster cannot verify.
	ErrNoAccessRules = fmt.Errorf("%w: the cluster has no access rules, so it cannot verify the credential",
		ErrUnauthenticated)
	// ErrForeign is returned for a change to a lock that is in use through another interface.
	ErrForeign = errors.New("the lock is in use through another lockd interface")
	// ErrUnauthenticated is returned if a credential is invalid, or is missing but required.
	ErrUnauthenticated = client.ErrUnauthenticated
	// ErrOutcomeUnknown is returned if a change was sent to the cluster but not confirmed.
	ErrOutcomeUnknown = errors.New("the change may have been applied")
	// ErrCallerLeft is returned for a change whose client has closed its side of the connection.
	ErrCallerLeft = errors.New("the client closed the connection before the reply; keep it open until then")
	// ErrContended is returned if the keys of a transaction changed during each of its runs.
	ErrContended = errors.New("other clients keep changing the keys")
)

// Options configures a Gateway.
type Options struct {
	// Client is the configuration for connections to the cluster. Its credential or certificate is
	// the identity of callers that present no credential. The gateway also uses its logger, tracer
	// provider, meter provider and Suspended function.
	Client client.Config

	// RequireCredential rejects callers that present no credential. It rejects all callers if the
	// cluster has no access rules, because such a cluster accepts any credential.
	RequireCredential bool

	// RejectForeignCertificates rejects a caller that has only a certificate, if the nodes have
	// access rules but do not trust its CA. The rules cannot restrict such a caller, so it would
	// have all the permissions of the gateway.
	RejectForeignCertificates bool

	// Timeout limits the time that one request waits for the cluster, including retries on other
	// nodes. It replaces Client.RequestTimeout. The default is 5 seconds.
	Timeout time.Duration

	// MaxConnections is the connection limit of the gateway's servers. Acquisitions that wait for
	// admission may occupy half of it.
	MaxConnections int

	// Validity returns the validity period of the certificate that the gateway presents to its
	// callers. It is nil without TLS.
	Validity func() (notBefore, notAfter time.Time)
}

// Protocol is the name of a protocol that a gateway serves. It is reported as the program of a
// key's holder.
type Protocol string

// Protocols. A key of one protocol is foreign to the other.
const (
	Redis      Protocol = "redis"
	Kubernetes Protocol = "kubernetes"
)

// Caller describes the sender of a request.
type Caller struct {
	Protocol   Protocol
	Credential string // empty selects the gateway's own identity
	Identity   string // unverified name that is shown as the holder
	Host       string // host from which the request came

	// Owner distinguishes the clients that share a credential. The cluster applies the limits of a
	// session to each owner.
	Owner uint64
	// ExpectsChange lets the first run use stale reads as its guesses. On slow disks, a
	// linearizable read can take as long as a sync.
	ExpectsChange bool
	// HasLeft reports whether the client has closed its connection. It may be nil.
	HasLeft func() bool

	// The fields below describe the last call of [Gateway.Do].
	replyBy          time.Time
	acquired         *acquisition
	gateway          *Gateway
	suspendedAtStart time.Duration
}

// ReplyBy returns the deadline of the reply to the last transaction, or zero if there is none. With
// a later reply, the client would rely on a hold for too long. A suspend of the host moves the
// deadline back, so call ReplyBy directly before sending.
func (c *Caller) ReplyBy() time.Time {
	if c.replyBy.IsZero() {
		return time.Time{}
	}
	return c.replyBy.Add(c.suspendedAtStart - c.gateway.clock.Suspended())
}

func (c *Caller) hasLeft() bool { return c.HasLeft != nil && c.HasLeft() }

// A Gateway runs the requests of Redis and Kubernetes clients. It is safe for concurrent use.
type Gateway struct {
	timeout   time.Duration
	clock     suspend.Clock
	pool      *pool
	telemetry *telemetry
	outage    outage
}

// New returns a Gateway. It does not connect to the cluster. Call [Gateway.Run] to release its
// resources.
func New(opts Options) (*Gateway, error) {
	opts.Timeout = cmp.Or(opts.Timeout, defaultTimeout)
	opts.MaxConnections = cmp.Or(opts.MaxConnections, DefaultMaxConnections)
	// A client leaves an unresponsive node only if an attempt times out before the request does.
	opts.Client.RequestTimeout = opts.Timeout / 4
	if opts.Client.OnUnreachable == nil {
		opts.Client.OnUnreachable = func(time.Duration, error) {} // each request reports its own error
	}
	if opts.Client.Suspended == nil {
		opts.Client.Suspended = suspend.NewMeter() // shared by the gateway and its clients
	}
	t, err := newTelemetry(opts.Client.TracerProvider, opts.Client.MeterProvider)
	if err != nil {
		return nil, err
	}
	p, err := newPool(opts)
	if err != nil {
		return nil, err
	}
	return &Gateway{timeout: opts.Timeout, clock: suspend.NewClock(opts.Client.Suspended), pool: p, telemetry: t}, nil
}

// Now reads a clock that also advances while the host is suspended. Its readings are comparable
// only with each other.
func (g *Gateway) Now() time.Time { return g.clock.Start().Add(g.clock.Now()) }

// Run closes idle connections to the cluster until ctx is canceled, and then closes all of them.
// Keys remain valid.
func (g *Gateway) Run(ctx context.Context) error {
	ticker := time.NewTicker(idleTimeout / 4)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			g.pool.closeIdle(ctx)
		case <-ctx.Done():
			g.pool.close(ctx)
			return nil
		}
	}
}

// Authenticate checks a credential with the cluster. An empty credential is valid unless
// [Options.RequireCredential] is set.
func (g *Gateway) Authenticate(ctx context.Context, credential string) error {
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	b, err := g.pool.get(ctx, credential)
	if err == nil {
		g.pool.release(ctx, b)
	}
	return err
}
