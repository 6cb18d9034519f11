package link

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

const (
	// linkHeartbeatInterval is the time between heartbeats, with which both ends detect the failure
	// of an idle link. A heartbeat is an empty GetLiveness with the number heartbeatBatch.
	linkHeartbeatInterval = 500 * time.Millisecond
	heartbeatBatch        = math.MaxInt64
	// slowHeartbeatInterval applies while the write time that heartbeats report is slowWriteTime or
	// more. The leader's target latency then depends on it.
	slowHeartbeatInterval = 100 * time.Millisecond
	slowWriteTime         = 10 * time.Millisecond
	// maxLinkSilence is the time without any message after which the leader considers a link down.
	maxLinkSilence = linkHeartbeatInterval + 2*linkProbeTimeout
)

// sendHeartbeats sends heartbeats until the link is closed.
func (l *link) sendHeartbeats() {
	timer := time.NewTimer(linkHeartbeatInterval)
	defer timer.Stop()
	for {
		heartbeat := &wire.GetLiveness{Batch: heartbeatBatch}
		if syncTime := l.opts.SyncTime; syncTime != nil {
			heartbeat.WriteTime = syncTime()
		}
		l.expectResponse()
		_ = l.Send(heartbeat, true) // encoding an empty request cannot fail
		if heartbeat.WriteTime >= slowWriteTime {
			timer.Reset(slowHeartbeatInterval)
		} else {
			timer.Reset(linkHeartbeatInterval)
		}
		select {
		case <-timer.C:
		case <-l.Done():
			return
		}
	}
}

// Probe returns an error if this node could not forward requests to the given member.
func (r *Router) Probe(ctx context.Context, id raft.PeerID) error {
	if _, l := r.route(); l != nil && l.peer == id {
		return nil
	}
	l, err := r.openLink(ctx, id)
	if err == nil {
		l.stopCloseOnCancel()
		l.Close()
	}
	return err
}

// dialFailures records the consecutive failed attempts to connect to the current leader.
type dialFailures struct {
	mu     sync.Mutex // guards the fields below
	leader raft.PeerID
	since  time.Time // start of the first attempt
	err    error     // result of the latest attempt
}

// setLeader discards the failures if the leader has changed, and reports whether it has.
func (f *dialFailures) setLeader(leader raft.PeerID) (changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if leader == f.leader {
		return false
	}
	f.leader, f.err = leader, nil
	return true
}

func (f *dialFailures) record(leader raft.PeerID, start time.Time, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if leader != f.leader {
		return
	}
	if f.err == nil {
		f.since = start
	}
	f.err = err
}

// dialLink connects to the leader's client port, and records the result for [Router.Err].
func (r *Router) dialLink(ctx context.Context, leader raft.PeerID) (*link, error) {
	start := time.Now()
	l, err := r.openLink(ctx, leader)
	if err != nil {
		name := r.opts.Node.NameOf(leader)
		err = fmt.Errorf("cannot forward requests to the client port of the leader %s: %w", name, err)
	}
	r.failures.record(leader, start, err)
	return l, err
}

// Err returns the cause if this node has been unable to connect to the leader for at least
// linkTimeout. It does not block.
func (r *Router) Err() error {
	f := &r.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.since) < linkTimeout {
		return nil
	}
	return f.err
}

// Await returns nil once this node is the leader or has a link to it. It fails with [Router.Err],
// or when ctx is done.
func (r *Router) Await(ctx context.Context) error {
	for {
		if isLeader, l := r.route(); isLeader || l != nil {
			return nil
		}
		if err := r.Err(); err != nil {
			return err
		}
		if !sleep.For(ctx, retryInterval) {
			return fmt.Errorf("connect to the client port of the leader: %w", context.Cause(ctx))
		}
	}
}
