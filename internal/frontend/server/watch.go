package server

import (
	"context"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// startWatch registers a watch that starts now, or after the revision in req. The caller must wake
// the stream after it has queued the response.
func (c *client) startWatch(req *wire.Watch) (wire.Message, *result) {
	s := c.server
	switch {
	case c.watcher.Load() != nil:
		return nil, rejection(wire.TooLarge, 0, "only one watch per connection is allowed; use another connection")
	case req.Name == "" && !req.Prefix:
		return nil, rejection(wire.Invalid, 0, "name: must not be empty")
	}
	_, incarnation := s.opts.Cluster()
	w, index := s.watches.Add(req, incarnation, c.Wake)
	if w == nil {
		text := fmt.Sprintf("node has reached its limit of %d watches; use another node", s.opts.Limits.Watchers)
		return nil, rejection(wire.Overloaded, overloadRetryAfter, text)
	}
	c.SetFill(c.appendWatchEvents)
	c.SetWorkers(s.watchWorkers)
	// If unwatch ran before the Store, it did not see the watcher, so remove it here.
	c.watcher.Store(w)
	if c.watchClosed.Load() {
		s.watches.Remove(w)
	}
	if s.opts.Access != nil {
		c.recheckAccess() // the rules may have changed since the request was authorized
	}
	return &wire.Reply{ID: req.ID, Index: index, Clock: s.watches.Clock(), Outcome: wire.Outcome{Code: wire.OK}}, nil
}

// appendWatchEvents is the stream's fill callback. It appends the watcher's next messages.
func (c *client) appendWatchEvents(b []byte) []byte {
	w := c.watcher.Load()
	b, more := w.AppendFrames(b)
	c.SetRetained(w.Buffered())
	if more {
		c.Wake()
	}
	return b
}

// unwatch removes the watch of a closed connection, if it has one.
func (c *client) unwatch() {
	c.watchClosed.Store(true)
	if w := c.watcher.Load(); w != nil {
		c.server.watches.Remove(w)
	}
}

// sendWatchProgress periodically sends progress notifications to watchers, provided that the leader
// confirms a read index. A client that stops receiving them switches to another node.
func (s *Server) sendWatchProgress(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.watches.Added():
		}
		for s.watches.Len() > 0 && sleep.For(ctx, progressInterval) {
			if s.waitReadIndex(ctx) == nil {
				s.watches.RequestProgress()
			}
		}
	}
}

// maxStaleness is the age of the state at which a watcher should use another node. It spans two
// progress notifications, so that an election ends no watch.
const maxStaleness = 2*progressInterval + leaderTimeout

// AwaitStale blocks until no leader has confirmed this node's state for maxStaleness, or ctx is
// done. It returns the reason.
func (s *Server) AwaitStale(ctx context.Context) error {
	for {
		confirmedAt := s.freshness.epoch.Add(time.Duration(s.freshness.latestOffset.Load()))
		remaining := maxStaleness - time.Since(confirmedAt)
		if remaining <= 0 && s.waitReadIndex(ctx) != nil {
			return fmt.Errorf("this node has been behind or without a leader for %v; resume on another node",
				maxStaleness)
		}
		if !sleep.For(ctx, remaining) {
			return context.Cause(ctx)
		}
	}
}
