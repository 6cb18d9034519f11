package server

import (
	"context"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// watch lets a client be told what happens from now on, or has happened behind a revision. It is woken when it has been answered.
func (c *client) watch(ask *wire.Watch) (wire.Message, *verdict) {
	s := c.server
	switch {
	case c.watcher.Load() != nil:
		return nil, refusal(wire.TooLarge, 0, "a connection has one watch at most: use another connection for the next")
	case ask.Name == "" && !ask.Prefix:
		return nil, refusal(wire.Invalid, 0, "name: it is empty")
	}
	_, incarnation := s.o.Cluster()
	w, from := s.watches.begin(ask, incarnation)
	w.wake = c.wake
	if !s.watches.join(w) {
		return nil, refusal(wire.Overloaded, patience, fmt.Sprintf("%d connections watch locks, as many as this node serves; ask another node", s.watches.most))
	}
	c.fill = c.told
	c.writeBy(&s.tellers)
	if c.watcher.Store(w); c.over.Load() { // unwatch may have come too early
		s.watches.leave(w)
	}
	if s.o.Access != nil {
		c.obey() // the rules may have changed since the request was let through
	}
	return &wire.Reply{ID: ask.ID, Index: from.index, Clock: s.watches.clock(), Outcome: wire.Outcome{Code: wire.OK}}, nil
}

// told appends what a watcher is to be told next.
func (c *client) told(b []byte) []byte {
	w := c.watcher.Load()
	b, more := w.tell(b, c.server.watches)
	c.keepAside(w.kept)
	if more {
		c.wake()
	}
	return b
}

// unwatch ends the watch of a connection that is over, if it has one.
func (c *client) unwatch() {
	c.over.Store(true)
	if w := c.watcher.Load(); w != nil {
		c.server.watches.leave(w)
	}
}

// confirmWatches lets those who watch hear every now and then that they miss nothing, as long as the leader confirms it to this node. Who hears
// nothing looks for another node.
func (s *Server) confirmWatches(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.watches.begun:
		}
		for s.watches.count.Load() > 0 && rest(ctx, confirmEvery) {
			if s.readIndex(ctx) == nil {
				s.watches.confirm()
			}
		}
	}
}

// clockToday is clock for those who want to know by their own clock what time it was. When nothing happens, a node that does not lead hears for hours
// of no later cluster time, and a hold would seem to be as young as it was then.
func (s *Server) clockToday() time.Duration { return max(s.clock(), s.watches.log.clockNow()) }
