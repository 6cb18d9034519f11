package link

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// livenessTimeout is the maximum time that a query waits for a LivenessResponse.
	livenessTimeout = 500 * time.Millisecond
	// maxLivenessRequests limits the requests in flight on a link, so that they cannot fill the
	// queue that the link shares with commands and keepalives.
	maxLivenessRequests = 16
	// livenessProbeInterval is the minimum time between two requests for which no query waits.
	livenessProbeInterval = 100 * time.Millisecond
)

// Liveness returns the leader's liveness for each session, with at most one request. The result is
// empty if the leader does not respond. It blocks, so it must not be called within a view of the
// lock table.
func (r *Router) Liveness(ctx context.Context, sessions []wire.Ref) []wire.Liveness {
	switch isLeader, l := r.route(); {
	case isLeader:
		return localLiveness(r.opts.Replica.Leader, sessions)
	case l != nil:
		return l.liveness.fetch(ctx, sessions)
	}
	return nil
}

// localLiveness returns the liveness of sessions. The result is empty unless this node is the
// leader. Packages session and locktypes use the same numeric states.
func localLiveness(leader local.Leader, sessions []wire.Ref) []wire.Liveness {
	list := make([]wire.Liveness, 0, len(sessions))
	for _, l := range leader.Liveness(sessions) {
		list = append(list, wire.Liveness{
			State:           locktypes.LivenessState(l.State),
			KeepAliveAge:    l.KeepAliveAge,
			DisconnectedFor: l.DisconnectedFor,
			ExpiresIn:       l.ExpiresIn,
		})
	}
	return list
}

// livenessFetcher sends GetLiveness requests on a link and matches the responses.
//
// A leader that hangs must not delay every query. After one timeout, queries therefore stop
// waiting, and send only empty probes until a response arrives.
type livenessFetcher struct {
	stream *conn.Stream
	slots  chan struct{} // semaphore for the requests in flight

	mu        sync.Mutex // guards the fields below
	lastBatch uint64
	pending   map[uint64]chan<- []wire.Liveness // by batch number; each has capacity 1
	timedOut  bool                              // a request has timed out since the last response
	probedAt  time.Time
}

func (f *livenessFetcher) init(stream *conn.Stream) {
	f.stream, f.slots = stream, make(chan struct{}, maxLivenessRequests)
	f.pending = make(map[uint64]chan<- []wire.Liveness)
}

// fetch returns the leader's liveness for each session, or nil if there is no response within
// livenessTimeout.
func (f *livenessFetcher) fetch(ctx context.Context, sessions []wire.Ref) []wire.Liveness {
	ctx, cancel := context.WithTimeout(ctx, livenessTimeout)
	defer cancel()
	select {
	case f.slots <- struct{}{}:
		defer func() { <-f.slots }()
	case <-ctx.Done():
		return nil
	}
	response := make(chan []wire.Liveness, 1)
	batch, ok := f.register(response)
	if !ok {
		f.probe()
		return nil
	}
	if err := f.stream.Send(&wire.GetLiveness{Batch: batch, Sessions: sessions}, true); err == nil {
		select {
		case list := <-response:
			return list
		case <-ctx.Done():
		}
	}
	f.abandon(batch)
	return nil
}

// register allocates the batch number of a request. It returns false after a timeout.
func (f *livenessFetcher) register(response chan<- []wire.Liveness) (batch uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.timedOut {
		return 0, false
	}
	f.lastBatch++
	f.pending[f.lastBatch] = response
	return f.lastBatch, true
}

// abandon records that a request got no response in time.
func (f *livenessFetcher) abandon(batch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, unanswered := f.pending[batch]; unanswered {
		delete(f.pending, batch)
		f.timedOut = true
	}
}

// probe sends an empty request without waiting for the response.
func (f *livenessFetcher) probe() {
	f.mu.Lock()
	due := time.Since(f.probedAt) >= livenessProbeInterval
	if due {
		f.probedAt = time.Now()
	}
	f.mu.Unlock()
	if due {
		_ = f.stream.Send(&wire.GetLiveness{}, true) // encoding an empty request cannot fail
	}
}

// handleResponse passes a response to the query that waits for it, if there is one.
func (f *livenessFetcher) handleResponse(m *wire.LivenessResponse) {
	f.mu.Lock()
	response := f.pending[m.Batch]
	delete(f.pending, m.Batch)
	f.timedOut = false
	f.mu.Unlock()
	if response != nil {
		response <- m.Sessions
	}
}
