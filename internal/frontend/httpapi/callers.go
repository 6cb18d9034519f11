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

// inside is the address of this node for its own clients.
const inside = "this-node:0"

// caller is who sends requests. The same caller has the same client.
type caller struct {
	host       string
	credential string
	names      string // in a certificate, quoted: one may have any character in it
}

// Network and String implement net.Addr: where a caller is, for the audit log and the like.
func (c caller) Network() string { return "http" }
func (c caller) String() string  { return c.host }

// gateway is the client of a caller.
type gateway struct {
	*client.Client
	of    caller
	users int       // guarded by callers.mu
	since time.Time // when users was set to 0; the same
}

// callers have their clients here. It is safe for concurrent use.
type callers struct {
	o       *Options
	closing sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	of     map[caller]*gateway
	closed bool
}

func (c *callers) init(o *Options) { c.o, c.of = o, make(map[caller]*gateway) }

// enter returns the client of a caller, who has a certificate with these names, until leave.
func (c *callers) enter(ctx context.Context, from caller, names []string) (*gateway, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, &problem{Status: http.StatusServiceUnavailable, Code: "unavailable", Detail: errClosing.Error()}
	}
	g := c.of[from]
	if g == nil {
		if len(c.of) >= callersMost && !c.makeRoom(ctx) {
			return nil, overloaded(fmt.Sprintf("%d callers ask this node already", callersMost))
		}
		made, err := client.New(client.Config{
			Endpoints: []string{inside}, Identity: "HTTP API for " + from.host, Credential: []byte(from.credential),
			Dial:           func(ctx context.Context, address string) (net.Conn, error) { return c.dial(ctx, address, from, names) },
			TracerProvider: c.o.TracerProvider, MeterProvider: noop.MeterProvider{},
		})
		if err != nil {
			return nil, err
		}
		g = &gateway{Client: made, of: from}
		c.of[from] = g
	}
	g.users++
	return g, nil
}

// makeRoom closes the client that was not used for longest, and reports whether there was one; mu is held.
func (c *callers) makeRoom(ctx context.Context) bool {
	var oldest *gateway
	for _, g := range c.of {
		if g.users == 0 && (oldest == nil || g.since.Before(oldest.since)) {
			oldest = g
		}
	}
	if oldest != nil {
		c.drop(context.WithoutCancel(ctx), oldest)
	}
	return oldest != nil
}

// drop forgets a client, and closes it in the background; mu is held.
func (c *callers) drop(ctx context.Context, g *gateway) {
	delete(c.of, g.of)
	c.closing.Go(func() { g.end(ctx) })
}

// dial connects to this node. Others are not asked: they could not know who the caller is.
func (c *callers) dial(ctx context.Context, address string, from caller, names []string) (net.Conn, error) {
	if address != inside && address != c.o.Address() {
		return nil, &net.OpError{Op: "dial", Net: from.Network(), Err: net.UnknownNetworkError("only this node is asked")}
	}
	return c.o.Connect(ctx, from, names)
}

func (c *callers) leave(g *gateway) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.users--; g.users == 0 {
		g.since = time.Now()
	}
}

// closeIdle closes the clients that nobody has used for a while.
func (c *callers) closeIdle(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.of {
		if g.users == 0 && time.Since(g.since) >= callerIdle {
			c.drop(ctx, g)
		}
	}
}

// close closes all of them, also those that are in use.
func (c *callers) close(ctx context.Context) {
	c.mu.Lock()
	c.closed = true
	for _, g := range c.of {
		c.drop(ctx, g)
	}
	c.mu.Unlock()
	c.closing.Wait()
}

// end closes the client, and with it the session in which it has asked for leases. The leases stay.
func (g *gateway) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, answerMost)
	defer cancel()
	_ = g.Close(ctx) // a session that was not closed expires
}
