package server

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/raft"
)

// maxRelayedKeyReads limits the reads in flight on a link, so that they cannot fill the queues that
// they share with commands and keepalives.
const maxRelayedKeyReads = 256

func readKeyNames(m *wire.ReadKey) []string {
	names := []string{m.Name}
	for _, v := range m.Earlier {
		names = append(names, v.Name)
	}
	return names
}

// serveReadKey responds to a client's ReadKey.
func (c *client) serveReadKey(ctx context.Context, q *query, req *wire.ReadKey) {
	reply, res := c.server.readKey(ctx, req)
	// The request may have been admitted for a key of the caller that has since ended.
	if res == nil && q.identity != nil && !maySee(q.identity, req.Name) && reply.Key.Account != q.identity.Name {
		res = accessDenied(q.identity, access.See, req.Name)
	}
	_ = c.WaitWritable() // a closed connection discards the response
	c.finishQuery(q, reply, res)
}

// readKey runs req on the leader. Only the leader has the changes in flight and the cluster time,
// and a gateway may write the remaining time back.
func (s *Server) readKey(ctx context.Context, req *wire.ReadKey) (*wire.KeyReply, *result) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	for {
		var reply *wire.KeyReply
		if isLeader, l := s.forwarder.route(); isLeader {
			reply = s.readKeyAsLeader(ctx, req)
		} else if l != nil {
			reply = l.readKey(ctx, *req)
		}
		if reply != nil {
			reply.ID = req.ID
			return reply, nil
		}
		if !sleep.For(ctx, retryInterval) {
			return nil, unconfirmedRead()
		}
	}
}

// readKeyAsLeader returns the response to req, or nil unless this node is the leader throughout.
func (s *Server) readKeyAsLeader(ctx context.Context, req *wire.ReadKey) (reply *wire.KeyReply) {
	start, isLeader := s.opts.LocalLeader.Now()
	if !isLeader || s.opts.LocalLeader.AwaitKey(ctx, req.Name) != nil {
		return nil
	}
	if !req.Stale && !s.waitReadIndexInTerm(ctx, start.Term) {
		return nil
	}
	s.opts.State.View(func(t *locktable.Table) {
		now, isLeader := s.opts.LocalLeader.Now()
		if !isLeader || now.Term != start.Term {
			return
		}
		reply = &wire.KeyReply{ID: req.ID, Term: uint64(now.Term), Uptime: now.Uptime, Key: t.Key(req.Name, now.Clock)}
		if reply.Key.AcquiredAt < now.SteppedTo {
			reply.Key.AcquiredAt = 0 // unknown
		}
		reply.Changed = slices.ContainsFunc(req.Earlier, func(v wire.KeyVersion) bool {
			key := t.Key(v.Name, now.Clock)
			return key.InUse != v.InUse || key.Token != v.Token || (v.Deadline != 0 && key.Deadline != v.Deadline)
		})
	})
	return reply
}

// waitReadIndexInTerm reports whether waitReadIndex succeeds and no later leader has served it.
func (s *Server) waitReadIndexInTerm(ctx context.Context, term raft.Term) bool {
	if s.waitReadIndex(ctx) != nil {
		return false
	}
	status, _, err := s.opts.Raft.Status(ctx)
	return err == nil && status.Term == term
}

// serveReadKey responds to a ReadKey that another node has relayed.
func (p *peer) serveReadKey(ctx context.Context, req *wire.ReadKey) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	var m wire.Message = unconfirmedRead().failure(req.ID)
	if reply := p.server.readKeyAsLeader(ctx, req); reply != nil {
		m = reply
	}
	if err := p.Send(m, false); err != nil {
		p.server.opts.Logger.Error("failed to encode response", "type", m.Type().String(), "error", err)
	}
}

// readKey relays req to the leader. It returns nil if the read fails or the link is replaced.
func (l *link) readKey(ctx context.Context, req wire.ReadKey) *wire.KeyReply {
	select {
	case l.keyReadSlots <- struct{}{}:
		defer func() { <-l.keyReadSlots }()
	case <-ctx.Done():
		return nil
	}
	response := make(chan *wire.KeyReply, 1)
	l.mu.Lock()
	l.lastBatch++
	req.ID = l.lastBatch
	l.keyReads[req.ID] = response
	l.expectResponseLocked()
	l.mu.Unlock()
	defer l.finishKeyRead(req.ID, nil)
	if l.Send(&req, false) != nil {
		return nil
	}
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()
	for {
		select {
		case reply := <-response:
			return reply
		case <-ticker.C:
			if _, current := l.server.forwarder.route(); current != l || ctx.Err() != nil {
				return nil
			}
		}
	}
}

// finishKeyRead passes reply, which may be nil, to the read with the given ID if it still waits.
func (l *link) finishKeyRead(id uint64, reply *wire.KeyReply) {
	l.mu.Lock()
	response := l.keyReads[id]
	delete(l.keyReads, id)
	l.mu.Unlock()
	if response != nil {
		response <- reply
	}
}
