package server

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/frontend/server/watch"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// progressInterval is the time between progress notifications to watchers.
const progressInterval = 3 * time.Second

// watchService runs the watches of a node, and checks that its state is current enough for them.
type watchService struct {
	hub     *watch.Hub
	workers *conn.Workers // separate from the other workers, so that watchers cannot delay other clients
	replica *local.Replica
}

// run delivers events and progress notifications until ctx is done.
func (s *watchService) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.hub.Run(ctx) })
	wg.Go(func() { s.workers.Run(ctx) })
	s.sendProgress(ctx)
}

// sendProgress periodically sends progress notifications to watchers, provided that the leader
// confirms a read index. A client that stops receiving them switches to another node.
func (s *watchService) sendProgress(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.hub.Added():
		}
		for s.hub.Len() > 0 && sleep.For(ctx, progressInterval) {
			if s.replica.WaitReadIndex(ctx) == nil {
				s.hub.RequestProgress()
			}
		}
	}
}

// maxStaleness is the age of the state at which a watcher should use another node. It spans two
// progress notifications, so that an election ends no watch.
const maxStaleness = 2*progressInterval + request.LeaderTimeout

// awaitStale implements [Server.AwaitStale].
func (s *watchService) awaitStale(ctx context.Context) error {
	for {
		confirmedAt, _ := s.replica.ConfirmedAt()
		remaining := maxStaleness - time.Since(confirmedAt)
		if remaining <= 0 && s.replica.WaitReadIndex(ctx) != nil {
			return fmt.Errorf("this node has been behind or without a leader for %v; resume on another node",
				maxStaleness)
		}
		if !sleep.For(ctx, remaining) {
			return context.Cause(ctx)
		}
	}
}

// startWatch registers a watch that starts now, or after the revision in req. The caller must wake
// the stream after it has queued the response.
func (c *client) startWatch(req *wire.Watch) (wire.Message, *request.Result) {
	opts, s := c.handler.opts, c.handler.watches
	switch {
	case c.watcher.Load() != nil:
		return nil, request.Reject(wire.TooLarge, 0, "only one watch per connection is allowed; use another connection")
	case req.Name == "" && !req.Prefix:
		return nil, request.Reject(wire.Invalid, 0, "name: must not be empty")
	}
	_, incarnation := opts.Cluster()
	w, index := s.hub.Add(req, incarnation, c.Wake)
	if w == nil {
		text := fmt.Sprintf("node has reached its limit of %d watches; use another node", opts.Limits.Watchers)
		return nil, request.Overloaded(text)
	}
	c.SetFill(c.appendWatchEvents)
	c.SetWorkers(s.workers)
	// If unwatch ran before the Store, it did not see the watcher, so remove it here.
	c.watcher.Store(w)
	if c.watchClosed.Load() {
		s.hub.Remove(w)
	}
	if c.handler.policy.HasRules() {
		c.recheckAccess() // the rules may have changed since the request was authorized
	}
	return &wire.Reply{ID: req.ID, Index: index, Clock: s.hub.Clock(), Outcome: wire.Outcome{Code: wire.OK}}, nil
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
		c.handler.watches.hub.Remove(w)
	}
}
