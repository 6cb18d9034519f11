package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// maxDeferredReleases limits the releases that all connections together have stored. Each takes
	// up to about a kilobyte.
	maxDeferredReleases = 1 << 16
	// deferredCloseTimeout is how long a node tries to close the session of a disconnected client.
	deferredCloseTimeout = time.Minute
	// firstDeferredID is the first request ID and sequence number of a deferred close. No client
	// counts this far.
	firstDeferredID = 1 << 62
)

// A deferredClose holds the requests that a node makes for a client after the client has closed its
// connection. See [wire.CloseOnDisconnect].
type deferredClose struct {
	releases []wire.Message
	close    wire.Message // nil if the client has requested nothing
	// isProxied means that a disconnect is no evidence of an exit, because a proxy can cause it.
	isProxied bool
}

// isSameAddress reports whether origin, which a client has written in its language's notation, is
// the address of peer.
func isSameAddress(origin string, peer net.Addr) bool {
	a, errA := netip.ParseAddrPort(origin)
	b, errB := netip.ParseAddrPort(peer.String())
	if errA != nil || errB != nil {
		return origin == peer.String()
	}
	return a.Port() == b.Port() && a.Addr().Unmap().WithZone("") == b.Addr().Unmap().WithZone("")
}

// deferClose validates and stores a request. Only the reader calls it.
func (c *client) deferClose(req *wire.CloseOnDisconnect) (wire.Message, *request.Result) {
	h := c.handler
	closeRequest := &wire.Close{ID: firstDeferredID, Trace: req.Trace, Session: req.Session, Options: req.Options}
	var res *request.Result
	closeRequest.Options, res = checkDeferred(closeRequest)
	if res != nil {
		return nil, res
	}
	d := deferredClose{
		close:     closeRequest,
		isProxied: req.Origin != "" && !isSameAddress(req.Origin, c.NetConn().RemoteAddr()),
	}
	for i, hold := range req.Holds {
		id := firstDeferredID + 1 + uint64(i)
		release := &wire.Release{
			ID: id, Trace: req.Trace, Name: hold.Name, Token: hold.Token, Options: hold.Options,
			Request: wire.Request{Session: req.Session, Seq: id, Acked: firstDeferredID},
		}
		release.Options, res = checkDeferred(release)
		if res != nil {
			res.Text = fmt.Sprintf("holds[%d]: %s", i, res.Text)
			return nil, res
		}
		d.releases = append(d.releases, release)
	}
	added := int64(len(d.releases) - len(c.deferred.releases))
	if h.deferredReleases.Add(added) > maxDeferredReleases {
		h.deferredReleases.Add(-added)
		return nil, request.Overloaded("too many releases are waiting for a disconnect")
	}
	c.deferred = d
	return &wire.Reply{ID: req.ID, Clock: h.replica.Clock(), Outcome: wire.Outcome{Code: wire.OK}}, nil
}

// checkDeferred validates a command while its client can still receive the error. It returns the
// options without the unknown ones, which could be large.
func checkDeferred(m wire.Message) ([]wire.Option, *request.Result) {
	info, cmd := request.ToCommand(m)
	options, res := request.ParseOptions(info.Options)
	if res != nil {
		return nil, res
	}
	locktable.SetOptions(cmd, &options)
	if err := locktable.Validate(cmd); err != nil {
		return nil, request.Reject(wire.Invalid, 0, err.Error())
	}
	return slices.Collect(options.All), nil
}

// runDeferredClose executes the stored requests if readErr, which ended the connection, shows that
// the client closed it. After any other end, the client's work may still be running. If a step
// fails, the session is left to expire.
func (c *client) runDeferredClose(ctx context.Context, readErr error) {
	if c.deferred.close == nil {
		return
	}
	defer c.handler.deferredReleases.Add(-int64(len(c.deferred.releases)))
	closedByClient := errors.Is(readErr, conn.ErrGoodbye) || conn.IsClosedByPeer(readErr)
	if !closedByClient || c.CloseReason() != nil || c.deferred.isProxied {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, deferredCloseTimeout)
	defer cancel()
	// The client's own releases go first, because they would lose their results otherwise.
	for pause := time.Millisecond; c.inFlight.Load() > 0; pause = min(2*pause, request.NoLeaderRetryAfter) {
		if !sleep.For(ctx, pause) {
			return
		}
	}
	if c.completeAll(ctx, c.deferred.releases) {
		c.completeAll(ctx, []wire.Message{c.deferred.close})
	}
}

// completeAll executes requests concurrently, and retries them as their client would. It returns
// false if it gives up, a request is forbidden, or the session has ended.
func (c *client) completeAll(ctx context.Context, requests []wire.Message) bool {
	type response struct {
		request wire.Message
		code    wire.Code
	}
	responses := make(chan response, len(requests))
	for pause := request.NoLeaderRetryAfter; ; pause = min(2*pause, 8*request.NoLeaderRetryAfter) {
		for _, m := range requests {
			c.submitDeferred(ctx, m, func(code wire.Code) { responses <- response{m, code} })
		}
		var failed []wire.Message
		for range requests {
			select {
			case r := <-responses:
				if r.code.RetryPolicy() != wire.Final {
					failed = append(failed, r.request)
				} else if r.code != wire.OK && r.code != wire.NotHeld {
					return false
				}
			case <-ctx.Done():
				return false
			}
		}
		if len(failed) == 0 {
			return true
		}
		if c.handler.requests.IsDraining() || !sleep.For(ctx, pause) {
			return false
		}
		requests = failed
	}
}

// submitDeferred submits a command like one from the connection, so that quotas, the audit log and
// metrics cover it. The result goes to done instead of the connection.
func (c *client) submitDeferred(ctx context.Context, m wire.Message, done func(wire.Code)) {
	info, cmd := request.ToCommand(m)
	info.Topic = request.Topic{} // a closed connection cannot subscribe
	info.Done = done
	c.handleCommand(ctx, m, info, cmd)
}
