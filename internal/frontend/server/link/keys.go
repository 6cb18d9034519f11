package link

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// maxRelayedKeyReads limits the reads in flight on a link, so that they cannot fill the queues that
// they share with commands and keepalives.
const maxRelayedKeyReads = 256

// ReadKey runs req on the leader. Only the leader has the changes in flight and the cluster time,
// and a gateway may write the remaining time back.
func (r *Router) ReadKey(ctx context.Context, req *wire.ReadKey) (*wire.KeyReply, *request.Result) {
	ctx, cancel := context.WithTimeout(ctx, request.LeaderTimeout)
	defer cancel()
	for {
		var reply *wire.KeyReply
		if isLeader, l := r.route(); isLeader {
			reply = readKeyAsLeader(ctx, r.opts.Replica, req)
		} else if l != nil {
			reply = r.relayKeyRead(ctx, l, *req)
		}
		if reply != nil {
			reply.ID = req.ID
			return reply, nil
		}
		if !sleep.For(ctx, retryInterval) {
			return nil, request.UnconfirmedRead()
		}
	}
}

// readKeyAsLeader returns the response to req, or nil unless this node is the leader throughout.
func readKeyAsLeader(ctx context.Context, replica *local.Replica, req *wire.ReadKey) (reply *wire.KeyReply) {
	start, isLeader := replica.Leader.Now()
	if !isLeader || replica.Leader.AwaitKey(ctx, req.Name) != nil {
		return nil
	}
	if !req.Stale && !waitReadIndexInTerm(ctx, replica, start.Term) {
		return nil
	}
	replica.View(func(t *locktable.Table) {
		now, isLeader := replica.Leader.Now()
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

// waitReadIndexInTerm reports whether WaitReadIndex succeeds and no later leader has served it.
func waitReadIndexInTerm(ctx context.Context, replica *local.Replica, term raft.Term) bool {
	if replica.WaitReadIndex(ctx) != nil {
		return false
	}
	status, _, err := replica.Raft.Status(ctx)
	return err == nil && status.Term == term
}

// relayKeyRead relays req to the leader. It returns nil if the read fails or the link is replaced.
func (r *Router) relayKeyRead(ctx context.Context, l *link, req wire.ReadKey) *wire.KeyReply {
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
			if _, current := r.route(); current != l || ctx.Err() != nil {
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
