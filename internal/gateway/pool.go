package gateway

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/shed"
)

const (
	// maxCredentials limits the number of credentials that are in use at one time.
	maxCredentials = 1024
	// idleTimeout is the time after which the client of an unused credential is closed.
	idleTimeout = time.Minute
	// cleanupGrace is the time for which a closing pool waits for its cleanups.
	cleanupGrace = time.Second
)

// A backend is the connection to the cluster for one credential.
type backend struct {
	pool       *pool
	client     *client.Client
	credential string
	recent     recentKeys
	verified   atomic.Bool                 // the cluster has accepted the credential
	clock      atomic.Pointer[leaderClock] // the latest reading, or nil
	latency    atomic.Int64                // see lastLatency
	pending    pendingWrites
	lane       *shed.Lane

	refs      int       // requests in flight; guarded by pool.mu
	idleSince time.Time // time at which refs reached 0; guarded by pool.mu
}

// A pool has one backend for each credential. It is safe for concurrent use.
type pool struct {
	opts     Options
	own      *backend // for callers without a credential
	gate     *shed.Gate
	closing  sync.WaitGroup
	cleanups sync.WaitGroup

	certificates *lru.Cache[fingerprint, *cachedAccess]
	hasVerified  atomic.Bool // the cluster has accepted the credential of some caller
	hasDenied    atomic.Bool // the access rules have denied the request of some caller
	needsProbe   atomic.Bool // a request has found the cluster unavailable since the last successful probe

	mu           sync.Mutex // guards the fields below
	byCredential map[string]*backend
	closed       bool
}

func newPool(opts Options) (*pool, error) {
	c, err := client.New(opts.Client)
	if err != nil {
		return nil, err
	}
	p := &pool{opts: opts, gate: shed.NewGate(opts.MaxConnections / 2), byCredential: make(map[string]*backend)}
	p.own = p.newBackend(c, "")
	p.certificates, _ = lru.New[fingerprint, *cachedAccess](maxCertificates) // the size is valid
	return p, nil
}

func (p *pool) hasOwnCredential() bool {
	return len(p.opts.Client.Credential) > 0 || p.opts.Client.CredentialFile != ""
}

func (p *pool) newBackend(c *client.Client, credential string) *backend {
	return &backend{pool: p, client: c, credential: credential, lane: p.gate.NewLane(maxAcquisitions)}
}

// get returns the backend for a credential that the cluster has accepted. Call release when the
// request is complete.
func (p *pool) get(ctx context.Context, credential string) (*backend, error) {
	switch {
	case credential == "" && p.opts.RequireCredential:
		return nil, fmt.Errorf("%w: this gateway requires a credential", ErrUnauthenticated)
	case credential == "":
		return p.own, nil
	}
	b, err := p.retain(credential)
	if err != nil || b.verified.Load() {
		return b, err
	}
	if err := p.verify(ctx, b); err != nil {
		p.release(ctx, b)
		return nil, err
	}
	p.hasVerified.Store(true)
	return b, nil
}

// verify checks the backend's credential with the cluster.
func (p *pool) verify(ctx context.Context, b *backend) error {
	status, err := b.client.Status(ctx, "")
	if err == nil && p.opts.RequireCredential && !hasAccessRules(&status) {
		err = ErrNoAccessRules
	}
	b.verified.Store(err == nil)
	return err
}

// forgetVerifications makes the next request of each credential check it with the cluster again.
// Nodes that have lost their access rules would accept even a revoked credential.
func (p *pool) forgetVerifications() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.byCredential {
		b.verified.Store(false)
	}
}

// retain returns the backend for a credential, and creates it if necessary.
func (p *pool) retain(credential string) (*backend, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.byCredential[credential]
	switch {
	case p.closed:
		return nil, client.ErrClosed
	case b != nil:
	case len(p.byCredential) >= maxCredentials:
		return nil, fmt.Errorf("%w: more than %d credentials are in use on this gateway",
			client.ErrOverloaded, maxCredentials)
	default:
		config := p.opts.Client
		config.Credential, config.CredentialFile = []byte(credential), ""
		c, err := client.New(config)
		if errors.Is(err, client.ErrInvalid) { // the rest of the configuration is valid
			err = fmt.Errorf("%w: %w", ErrUnauthenticated, err)
		}
		if err != nil {
			return nil, err
		}
		b = p.newBackend(c, credential)
		p.byCredential[credential] = b
	}
	b.refs++
	return b, nil
}

// release ends a request's use of b. It removes the backend of a rejected credential, so that wrong
// credentials cannot fill the pool.
func (p *pool) release(ctx context.Context, b *backend) {
	if b == p.own {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	b.refs--
	if b.refs > 0 || p.closed {
		return
	}
	b.idleSince = time.Now()
	if !b.verified.Load() {
		p.removeLocked(ctx, b)
	}
}

// goCleanUp runs f in the background and keeps b open for it, unless the pool is closed. The
// context of f is never canceled, so f must return when the client of b is closed.
func (p *pool) goCleanUp(ctx context.Context, b *backend, f func(context.Context)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || (b != p.own && p.byCredential[b.credential] != b) {
		return
	}
	b.refs++
	p.cleanups.Go(func() {
		defer p.release(ctx, b)
		f(context.WithoutCancel(ctx))
	})
}

// removeLocked deletes b from the pool and closes it in the background. The caller must hold p.mu.
func (p *pool) removeLocked(ctx context.Context, b *backend) {
	delete(p.byCredential, b.credential)
	p.closing.Go(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.opts.Timeout)
		defer cancel()
		_ = b.client.Close(ctx) // if this fails, the session expires
	})
}

// closeIdle closes the backends that have been unused for idleTimeout.
func (p *pool) closeIdle(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.byCredential {
		if b.refs == 0 && time.Since(b.idleSince) >= idleTimeout {
			p.removeLocked(ctx, b)
		}
	}
}

// close closes all backends, including those in use.
func (p *pool) close(ctx context.Context) {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	closeBackends := sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.removeLocked(ctx, p.own)
		for _, b := range p.byCredential {
			p.removeLocked(ctx, b)
		}
	})
	defer time.AfterFunc(cleanupGrace, closeBackends).Stop()
	p.cleanups.Wait()
	closeBackends()
	p.closing.Wait()
}
