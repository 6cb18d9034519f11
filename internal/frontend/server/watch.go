package server

import (
	"context"
	"fmt"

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
	w, index := s.watches.Add(ask, incarnation, c.Wake)
	if w == nil {
		text := fmt.Sprintf("%d connections watch locks, as many as this node serves; ask another node", s.o.Limits.Watchers)
		return nil, refusal(wire.Overloaded, patience, text)
	}
	c.SetFill(c.told)
	c.SetWorkers(s.watchWorkers)
	if c.watcher.Store(w); c.over.Load() { // unwatch may have come too early
		s.watches.Remove(w)
	}
	if s.o.Access != nil {
		c.obey() // the rules may have changed since the request was let through
	}
	return &wire.Reply{ID: ask.ID, Index: index, Clock: s.watches.Clock(), Outcome: wire.Outcome{Code: wire.OK}}, nil
}

// told appends what a watcher is to be told next.
func (c *client) told(b []byte) []byte {
	w := c.watcher.Load()
	b, more := w.AppendFrames(b)
	c.SetRetained(w.Buffered())
	if more {
		c.Wake()
	}
	return b
}

// unwatch ends the watch of a connection that is over, if it has one.
func (c *client) unwatch() {
	c.over.Store(true)
	if w := c.watcher.Load(); w != nil {
		c.server.watches.Remove(w)
	}
}

// confirmWatches lets those who watch hear every now and then that they miss nothing, as long as the leader confirms it to this node. Who hears
// nothing looks for another node.
func (s *Server) confirmWatches(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.watches.Added():
		}
		for s.watches.Len() > 0 && rest(ctx, confirmEvery) {
			if s.readIndex(ctx) == nil {
				s.watches.RequestProgress()
			}
		}
	}
}
