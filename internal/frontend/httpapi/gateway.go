package httpapi

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"go.opentelemetry.io/otel/metric/noop"

	client "github.com/lockd/lockd/client/go"
)

// localEndpoint is the placeholder address with which in-process clients dial the local node.
const localEndpoint = "this-node:0"

// caller identifies the sender of a request. Requests from equal callers share a gateway.
type caller struct {
	host       string
	credential string
	certNames  string // certificate names, quoted because they may contain any character
}

// Network and String implement net.Addr, so that the node can use a caller as a remote address, for
// example in the audit log.
func (c caller) Network() string { return "http" }
func (c caller) String() string  { return c.host }

// gateway is an in-process client that sends requests on behalf of one caller.
type gateway struct {
	*client.Client
	caller    caller
	refs      int       // requests in flight; guarded by gatewayPool.mu
	idleSince time.Time // time at which refs reached 0; guarded by gatewayPool.mu
}

// gatewayPool caches one gateway per caller. It is safe for concurrent use.
type gatewayPool struct {
	opts       *Options
	closeGroup sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	byCaller map[caller]*gateway
	closed   bool
}

func (p *gatewayPool) init(opts *Options) { p.opts, p.byCaller = opts, make(map[caller]*gateway) }

// get returns the caller's gateway, creating it if necessary. The certNames are the names in the
// caller's certificate. Call release when the request is complete.
func (p *gatewayPool) get(ctx context.Context, c caller, certNames []string) (*gateway, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, &problem{
			Status: http.StatusServiceUnavailable,
			Code:   "unavailable",
			Detail: errShuttingDown.Error(),
		}
	}
	g := p.byCaller[c]
	if g == nil {
		if len(p.byCaller) >= maxCallers && !p.evictOldest(ctx) {
			return nil, overloadedError(fmt.Sprintf("too many callers on this node (maximum %d)", maxCallers))
		}
		cl, err := client.New(client.Config{
			Endpoints:  []string{localEndpoint},
			Identity:   "HTTP API for " + c.host,
			Credential: []byte(c.credential),
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				return p.dial(ctx, address, c, certNames)
			},
			TracerProvider: p.opts.TracerProvider,
			MeterProvider:  noop.MeterProvider{},
			OnUnreachable:  func(time.Duration, error) {}, // each request reports its own error
		})
		if err != nil {
			return nil, err
		}
		g = &gateway{Client: cl, caller: c}
		p.byCaller[c] = g
	}
	g.refs++
	return g, nil
}

// evictOldest removes the gateway that has been idle the longest, and reports whether any was idle.
// p.mu must be held.
func (p *gatewayPool) evictOldest(ctx context.Context) bool {
	var oldest *gateway
	for _, g := range p.byCaller {
		if g.refs == 0 && (oldest == nil || g.idleSince.Before(oldest.idleSince)) {
			oldest = g
		}
	}
	if oldest != nil {
		p.remove(context.WithoutCancel(ctx), oldest)
	}
	return oldest != nil
}

// remove deletes a gateway from the pool and closes it in the background. p.mu must be held.
func (p *gatewayPool) remove(ctx context.Context, g *gateway) {
	delete(p.byCaller, g.caller)
	p.closeGroup.Go(func() { g.shutdown(ctx) })
}

// dial connects to the local node. It rejects other addresses, because other nodes cannot verify
// the caller's identity.
func (p *gatewayPool) dial(ctx context.Context, address string, c caller, certNames []string) (net.Conn, error) {
	if address != localEndpoint && address != p.opts.Address() {
		return nil, &net.OpError{
			Op:  "dial",
			Net: c.Network(),
			Err: net.UnknownNetworkError("the HTTP API connects to the local node only"),
		}
	}
	return p.opts.Connect(ctx, c, certNames)
}

func (p *gatewayPool) release(g *gateway) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if g.refs--; g.refs == 0 {
		g.idleSince = time.Now()
	}
}

// closeIdle closes the gateways that have been unused for at least idleTimeout.
func (p *gatewayPool) closeIdle(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, g := range p.byCaller {
		if g.refs == 0 && time.Since(g.idleSince) >= idleTimeout {
			p.remove(ctx, g)
		}
	}
}

// close closes all gateways, including those in use.
func (p *gatewayPool) close(ctx context.Context) {
	p.mu.Lock()
	p.closed = true
	for _, g := range p.byCaller {
		p.remove(ctx, g)
	}
	p.mu.Unlock()
	p.closeGroup.Wait()
}

// shutdown closes the client and the session that it used to request leases. The leases remain
// valid.
func (g *gateway) shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_ = g.Close(ctx) // if this fails, the session expires
}
