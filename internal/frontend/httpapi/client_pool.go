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

// caller identifies the sender of a request. Requests from equal callers share a client.
type caller struct {
	host       string
	credential string
	certNames  string // certificate names, quoted because they may contain any character
}

// Network and String implement net.Addr, so that the node can use a caller as a remote address, for
// example in the audit log.
func (c caller) Network() string { return "http" }
func (c caller) String() string  { return c.host }

// callerClient is an in-process client that sends requests on behalf of one caller.
type callerClient struct {
	*client.Client
	caller    caller
	sessions  sessionPool // for the requests that have an ID
	refs      int         // requests in flight; guarded by clientPool.mu
	idleSince time.Time   // time at which refs reached 0; guarded by clientPool.mu
}

// clientPool caches one client per caller. It is safe for concurrent use.
type clientPool struct {
	opts       *Options
	closeGroup sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	byCaller map[caller]*callerClient
	closed   bool
}

func (p *clientPool) init(opts *Options) { p.opts, p.byCaller = opts, make(map[caller]*callerClient) }

// get returns the caller's client, creating it if necessary. The certNames are the names in the
// caller's certificate. Call release when the request is complete.
func (p *clientPool) get(ctx context.Context, c caller, certNames []string) (*callerClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, &problem{
			Status: http.StatusServiceUnavailable,
			Code:   "unavailable",
			Detail: errShuttingDown.Error(),
		}
	}
	cc := p.byCaller[c]
	if cc == nil {
		maxCallers := p.opts.MaxConnections // so that every connection can have its own caller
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
		cc = &callerClient{Client: cl, caller: c}
		p.byCaller[c] = cc
	}
	cc.refs++
	return cc, nil
}

// evictOldest removes the client that has been idle the longest, and reports whether any was idle.
// p.mu must be held.
func (p *clientPool) evictOldest(ctx context.Context) bool {
	var oldest *callerClient
	for _, cc := range p.byCaller {
		if cc.refs == 0 && (oldest == nil || cc.idleSince.Before(oldest.idleSince)) {
			oldest = cc
		}
	}
	if oldest != nil {
		p.remove(context.WithoutCancel(ctx), oldest)
	}
	return oldest != nil
}

// remove deletes a client from the pool and closes it in the background. p.mu must be held.
func (p *clientPool) remove(ctx context.Context, cc *callerClient) {
	delete(p.byCaller, cc.caller)
	p.closeGroup.Go(func() { cc.shutdown(ctx) })
}

// dial connects to the local node. It rejects other addresses, because other nodes cannot verify
// the caller's identity.
func (p *clientPool) dial(ctx context.Context, address string, c caller, certNames []string) (net.Conn, error) {
	if address != localEndpoint && address != p.opts.Address() {
		return nil, &net.OpError{
			Op:  "dial",
			Net: c.Network(),
			Err: net.UnknownNetworkError("the HTTP API connects to the local node only"),
		}
	}
	return p.opts.Connect(ctx, c, certNames)
}

func (p *clientPool) release(cc *callerClient) {
	p.mu.Lock()
	defer p.mu.Unlock()
	cc.refs--
	if cc.refs == 0 {
		cc.idleSince = time.Now()
	}
}

// closeIdle closes the clients that have been unused for at least idleTimeout.
func (p *clientPool) closeIdle(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, cc := range p.byCaller {
		if cc.refs == 0 && time.Since(cc.idleSince) >= idleTimeout {
			p.remove(ctx, cc)
		}
	}
}

// close closes all clients, including those in use.
func (p *clientPool) close(ctx context.Context) {
	p.mu.Lock()
	p.closed = true
	for _, cc := range p.byCaller {
		p.remove(ctx, cc)
	}
	p.mu.Unlock()
	p.closeGroup.Wait()
}

// shutdown closes the client and the sessions that it used to request leases. The leases remain
// valid.
func (cc *callerClient) shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_ = cc.Close(ctx) // if this fails, the session expires
}
