package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Backoff between the attempts of an rpc.
const (
	retryBackoff    = 25 * time.Millisecond
	maxRetryBackoff = 800 * time.Millisecond
)

// A connPool provides the single connection that all requests without a session share. It replaces
// the connection when the node stops responding. It is safe for concurrent use.
type connPool struct {
	c *Client

	mu        sync.Mutex // guards the fields below
	conn      *rpcConn
	dialing   *pendingDial
	avoidNode uint64 // node to skip on the next dial because it did not respond
}

// A pendingDial is a connection attempt whose result is shared by concurrent requests.
type pendingDial struct {
	done chan struct{}
	rc   *rpcConn
	err  error
}

// An rpcConn multiplexes requests over a link and matches responses to them by ID.
type rpcConn struct {
	*link
	c         *Client
	broken    chan struct{} // closed when the link fails
	idleWaits sync.Pool     // of *responseWait

	mu       sync.Mutex // guards the fields below
	lastID   uint64
	pending  map[uint64]chan wire.Message
	draining bool // close the link once no request is in flight
}

// A responseWait is the state of a request that awaits its response.
type responseWait struct {
	response chan wire.Message // has a buffer of one
	timeout  *time.Timer
}

func newRPCConn(c *Client, l *link) *rpcConn {
	return &rpcConn{link: l, c: c, broken: make(chan struct{}), pending: make(map[uint64]chan wire.Message)}
}

// serve dispatches responses and lease revocations until the connection breaks or ctx is canceled.
func (rc *rpcConn) serve(ctx context.Context) {
	c := rc.c
	defer close(rc.broken)
	err := rc.run(ctx, func(m wire.Message) {
		switch m := m.(type) {
		case *wire.Nodes:
			c.dir.updateNodes(rc.link, m)
		case *wire.Revoked:
			c.leases.handleRevoked(m)
		default:
			rc.deliver(m)
		}
	})
	if ctx.Err() == nil {
		c.dir.recordResult(rc.endpoint, err)
	}
}

// get returns the shared connection, dialing it if necessary. The hedgeAfter argument is how long a
// handshake may take before another node is tried concurrently.
func (p *connPool) get(ctx context.Context, hedgeAfter time.Duration) (*rpcConn, error) {
	p.mu.Lock()
	if p.conn != nil {
		defer p.mu.Unlock()
		return p.conn, nil
	}
	d := p.dialing
	if d == nil {
		d = &pendingDial{done: make(chan struct{})}
		p.dialing = d
		avoid := p.avoidNode
		if !p.c.spawn(func(ctx context.Context) { p.connect(ctx, d, avoid, hedgeAfter) }) {
			p.dialing = nil
			p.mu.Unlock()
			return nil, ErrClosed
		}
	}
	p.mu.Unlock()
	ctx, cancel := p.c.cancelOnClose(ctx)
	defer cancel()
	select {
	case <-d.done:
		return d.rc, d.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// connect dials the shared connection, publishes the result in d, and serves the connection until
// it breaks.
func (p *connPool) connect(ctx context.Context, d *pendingDial, avoid uint64, hedgeAfter time.Duration) {
	l, err := p.c.dir.connect(withSessionless(ctx), avoid, hedgeAfter)
	var rc *rpcConn
	if err == nil {
		rc = newRPCConn(p.c, l)
	}
	p.mu.Lock()
	d.rc, d.err = rc, err
	p.dialing, p.conn = nil, rc
	p.avoidNode = 0 // skip a node only once, because it may be the last one running
	p.mu.Unlock()
	close(d.done)
	if rc == nil {
		return
	}
	rc.serve(ctx)
	p.drop(rc)
}

// drop removes rc from the pool.
func (p *connPool) drop(rc *rpcConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == rc {
		p.conn = nil
	}
}

// drain directs new requests to another node, and closes rc when its in-flight requests have
// finished.
func (p *connPool) drain(rc *rpcConn) {
	p.mu.Lock()
	if p.conn == rc {
		p.conn, p.avoidNode = nil, rc.welcome.Node
	}
	p.mu.Unlock()
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.draining = true
	if len(rc.pending) == 0 {
		rc.close()
	}
}

// deliver passes a response to the request that is waiting for it, if any.
func (rc *rpcConn) deliver(m wire.Message) {
	id, ok := responseID(m)
	if !ok {
		return
	}
	rc.mu.Lock()
	response := rc.pending[id]
	delete(rc.pending, id)
	rc.mu.Unlock()
	if response != nil {
		response <- m // buffered, so this never blocks
	}
}

// responseID returns the request ID in m. It returns false if m is not a response.
func responseID(m wire.Message) (id uint64, ok bool) {
	switch m := m.(type) {
	case *wire.Reply:
		return m.ID, true
	case *wire.Failure:
		return m.ID, true
	case *wire.TokensReply:
		return m.ID, true
	case *wire.LockReply:
		return m.ID, true
	case *wire.ListReply:
		return m.ID, true
	case *wire.SessionReply:
		return m.ID, true
	case *wire.CertificateReply:
		return m.ID, true
	case *wire.StatusReply:
		return m.ID, true
	case *wire.HistoryReply:
		return m.ID, true
	case *wire.KeyReply:
		return m.ID, true
	case *wire.PoolReply:
		return m.ID, true
	case *wire.PoolsReply:
		return m.ID, true
	case *wire.JobsReply:
		return m.ID, true
	case *wire.TopReply:
		return m.ID, true
	default:
		return 0, false
	}
}

// roundTrip sends a request and waits for its response, at most until the timeout or until the
// client is closed. The sent result reports whether the request may have reached the node.
func (rc *rpcConn) roundTrip(
	ctx context.Context,
	timeout time.Duration,
	request func(id uint64) wire.Message,
) (m wire.Message, sent bool, err error) {
	w, ok := rc.idleWaits.Get().(*responseWait)
	if ok {
		w.timeout.Reset(timeout)
	} else {
		w = &responseWait{response: make(chan wire.Message, 1), timeout: time.NewTimer(timeout)}
	}
	rc.mu.Lock()
	rc.lastID++
	id, hasOthers := rc.lastID, len(rc.pending) > 0
	rc.pending[id] = w.response
	rc.mu.Unlock()
	defer rc.removePending(id)
	if err := rc.out.put(request(id)); err != nil {
		return nil, false, err
	}
	rc.out.flush(hasOthers)
	select {
	case m = <-w.response:
		w.timeout.Stop()
		rc.idleWaits.Put(w) // in the other cases, a late response can still arrive in w
		return m, true, nil
	case <-w.timeout.C:
		return nil, true, errTimeout
	case <-rc.broken:
		return nil, true, errConnLost
	case <-rc.c.untilClose(ctx).Done():
		return nil, true, ErrClosed
	case <-ctx.Done():
		return nil, true, context.Cause(ctx)
	}
}

func (rc *rpcConn) removePending(id uint64) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	delete(rc.pending, id)
	if rc.draining && len(rc.pending) == 0 {
		rc.close()
	}
}

var (
	errConnLost = errors.New("connection lost")
	errTimeout  = errors.New("request timed out")
)

// An rpc is a request that does not use a session, together with its retry state.
type rpc struct {
	op, name       string
	mutates        bool // the request changes state, so a lost response leaves the outcome unknown
	freesResources bool // the request frees resources, so it is retried even if the cluster is full
	mayOvertake    bool // the request does not wait for background releases
	request        func(id uint64) wire.Message

	// onSend, if not nil, is called with the client time before each attempt.
	onSend func(now time.Duration)

	// timeout is the timeout for the next attempt, up to Config.RequestTimeout. Zero means
	// Config.RequestTimeout. It doubles after each attempt that times out, so that a slow cluster
	// can still respond.
	timeout time.Duration

	retries        int
	outcomeUnknown bool   // an attempt with an unknown outcome may have reached a node
	nodeErr        *Error // error in the most recent response
	err            error  // error of the most recent attempt
}

// invoke sends req and retries it, possibly on other nodes, until it gets a response, is rejected
// permanently, or ctx is canceled.
func (c *Client) invoke(ctx context.Context, req *rpc) (wire.Message, error) {
	err := contextError(ctx)
	if err == nil && c.untilClose(ctx).Err() != nil {
		err = ErrClosed
	}
	if err == nil && !req.mayOvertake {
		err = c.followReleases(ctx, c.releases.mark())
	}
	if err != nil {
		return nil, (&Error{Known: true, Err: err}).withOp(req.op, req.name)
	}
	m, wait := c.attempt(ctx, req)
	if m != nil {
		return m, nil
	}
	return c.retry(ctx, req, wait)
}

// retry implements invoke after a failed attempt, whose node has requested the given delay.
func (c *Client) retry(ctx context.Context, req *rpc, wait time.Duration) (m wire.Message, _ error) {
	ctx, cancel := c.cancelOnClose(ctx)
	defer cancel()
	for m == nil {
		if connErr := (*connectError)(nil); req.isPermanent() || (errors.As(req.err, &connErr) && connErr.rejected) {
			return nil, req.finalError(nil)
		}
		if ctx.Err() == nil {
			backoff(ctx, req.retries, retryBackoff, maxRetryBackoff)
			sleep(ctx, wait)
			req.retries++
		}
		if ctx.Err() != nil {
			e := asError(req.finalError(context.Cause(ctx)))
			e.Err = c.dir.withDiskStall(context.Cause(ctx), e.Err)
			return nil, e
		}
		m, wait = c.attempt(ctx, req)
	}
	return m, nil
}

// attempt sends req once. If it fails, attempt returns a nil message and the delay that the node
// requested before a retry.
func (c *Client) attempt(ctx context.Context, req *rpc) (m wire.Message, wait time.Duration) {
	rc, err := c.pool.get(ctx, min(cmp.Or(req.timeout/2, handshakeHedgeDelay), handshakeHedgeDelay))
	if err != nil {
		req.err = err
		return nil, 0
	}
	timeout := c.cfg.RequestTimeout
	if req.timeout != 0 { // allow at least two round trips, or every attempt would time out
		timeout = min(timeout, max(req.timeout, 2*rc.rtt))
	}
	if req.onSend != nil {
		req.onSend(c.clock.Now())
	}
	m, sent, err := rc.roundTrip(ctx, timeout, req.request)
	if err != nil {
		req.err = err
		req.nodeErr = nil
		req.outcomeUnknown = req.outcomeUnknown || sent
		if ctx.Err() == nil && !errors.Is(err, ErrClosed) {
			c.pool.drain(rc)
		}
		if req.timeout != 0 && errors.Is(err, errTimeout) {
			req.timeout = 2 * timeout
			c.dir.recordResult(rc.endpoint, err) // later connections prefer other nodes
		}
		return nil, 0
	}
	f, failed := m.(*wire.Failure)
	if !failed {
		return m, 0
	}
	req.nodeErr = failureError(f, rc.endpoint)
	req.err, req.outcomeUnknown = req.nodeErr, req.outcomeUnknown || !f.NoEffect
	if f.Code.RetryPolicy() == wire.RetryElsewhere {
		c.pool.drain(rc)
	}
	return nil, f.RetryAfter
}

// isPermanent reports whether the last attempt was rejected permanently or could not be encoded.
func (req *rpc) isPermanent() bool {
	if formatErr := (*wire.FormatError)(nil); errors.As(req.err, &formatErr) {
		return true
	}
	return req.nodeErr != nil && (req.nodeErr.isPermanent() || (!req.freesResources && req.nodeErr.isClusterFull()))
}

// isPermanent reports whether a retry would fail in the same way.
func (e *Error) isPermanent() bool {
	return e.Known && e.Code != 0 && !e.isClusterFull() && wire.Code(e.Code).RetryPolicy() == wire.Final
}

// isClusterFull reports whether the request was rejected for lack of disk space or memory.
func (e *Error) isClusterFull() bool {
	return e.Known && (wire.Code(e.Code) == wire.DiskFull || wire.Code(e.Code) == wire.StateFull)
}

// finalError returns the error for a request that is not retried again. The cause is the
// context's cancellation cause, or nil if the request was rejected.
func (req *rpc) finalError(cause error) error {
	e := &Error{Known: true, Err: ErrUnavailable}
	switch wrapped := (*Error)(nil); {
	case req.nodeErr != nil:
		*e = *req.nodeErr
	case errors.As(req.err, &wrapped):
		*e = *wrapped
	case cause == nil:
		e.Err = fmt.Errorf("%w: %w", ErrInvalid, req.err)
	case req.err != nil && !errors.Is(req.err, cause):
		e.Err = fmt.Errorf("%w: %w", ErrUnavailable, req.err)
	}
	switch {
	case errors.Is(cause, ErrClosed):
		e.Err = ErrClosed
	case cause != nil:
		e.Err = fmt.Errorf("%w: %w", cause, e.Err)
	}
	e.Known = !req.mutates || !req.outcomeUnknown
	return e.withOp(req.op, req.name)
}
