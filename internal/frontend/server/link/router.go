package link

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

const (
	// retryInterval is the time between attempts to pass a command to the leader.
	retryInterval = 10 * time.Millisecond
	// minBackoff is the initial delay before retrying a failed dial to the leader. The delay
	// doubles with each failure, up to maxLinkBackoff.
	minBackoff     = 20 * time.Millisecond
	maxLinkBackoff = 320 * time.Millisecond
)

// Options configures a [Router].
type Options struct {
	Node     *local.Node
	Replica  *local.Replica
	Requests *request.Tracker
	Logger   *slog.Logger

	// Dial connects to the client port of another node.
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Workers *conn.Workers // write the links
	Limits  conn.Limits   // apply to both ends of a link
	// SyncTime optionally returns the time that the disk currently takes for a write.
	SyncTime func() time.Duration

	// OnForward is optionally called with the size of each command batch. It must not block.
	OnForward func(count int)
	// OnDiskStall is called when the leader reports a disk stall. It must not block.
	OnDiskStall func(*wire.DiskStalled)
}

// Router routes commands to the leader. It proposes them directly if this node is the leader, and
// otherwise sends them over a link. Commands wait while the leader is unknown or unreachable.
type Router struct {
	opts     Options
	clock    leaderClock
	failures dialFailures
	wg       sync.WaitGroup // tracks the goroutines of the links
	wake     chan struct{}  // signals a change to leader, links or waitingCommands; capacity 1

	mu              sync.Mutex // guards the fields below; acquired before a link's mutex
	leader          raft.PeerID
	leaderLink      *link                    // nil if there is no link to the leader
	links           map[raft.PeerID]*link    // open links, including those to former leaders
	maintainedPeers map[raft.PeerID]struct{} // nodes for which maintainLink is running
	waitingCommands []*command.Command
	stopped         bool
}

// NewRouter returns a router without a leader.
func NewRouter(opts Options) *Router {
	return &Router{
		opts: opts, wake: make(chan struct{}, 1),
		links: make(map[raft.PeerID]*link), maintainedPeers: make(map[raft.PeerID]struct{}),
	}
}

// SetLeader sets the current leader, and starts closing the links to former leaders. It must not be
// called concurrently.
func (r *Router) SetLeader(leader raft.PeerID) {
	if r.failures.setLeader(leader) && !leader.IsZero() {
		r.clock.reset()
	}
	r.mu.Lock()
	r.leader, r.leaderLink = leader, r.links[leader]
	if !leader.IsZero() {
		for peer, l := range r.links {
			if peer != leader {
				l.closeWhenIdle()
			}
		}
	}
	if r.leaderLink != nil {
		r.leaderLink.cancelClose()
	}
	r.mu.Unlock()
	sleep.Wake(r.wake)
}

// Submit routes a command from a local client. It does not block.
func (r *Router) Submit(cmd *command.Command) {
	r.mu.Lock()
	isLeader := !r.stopped && r.isLeaderLocked()
	l := r.leaderLink
	corked := l != nil && r.opts.Requests.IsLightlyLoaded() && l.Cork()
	forwarded := !isLeader && !r.stopped && r.forwardLocked(cmd)
	r.mu.Unlock()
	if corked {
		l.Uncork()
	}
	switch {
	case isLeader:
		cmd.Propose()
	case !forwarded:
		r.enqueue(cmd)
	}
}

// Retry requeues a command that was neither sent nor proposed. It is routed again after
// retryInterval, unless it times out first.
func (r *Router) Retry(cmd *command.Command) {
	cmd.RetryAt = time.Now().Add(retryInterval)
	r.enqueue(cmd)
}

// enqueue makes a command wait until the leader is reachable.
func (r *Router) enqueue(cmd *command.Command) {
	r.mu.Lock()
	stopped := r.stopped
	if !stopped {
		r.waitingCommands = append(r.waitingCommands, cmd)
	}
	r.mu.Unlock()
	if stopped {
		cmd.Finish(request.ShuttingDown())
	}
	sleep.Wake(r.wake)
}

// isLeaderLocked reports whether this node is the leader.
func (r *Router) isLeaderLocked() bool { return r.leader == r.opts.Node.PeerID }

// forwardLocked queues a command on the link to the leader. It returns false if there is no usable
// link.
func (r *Router) forwardLocked(cmd *command.Command) bool {
	return r.leaderLink != nil && r.leaderLink.enqueue(cmd)
}

// route reports whether this node is the leader, and returns the link to the leader if there is
// one.
func (r *Router) route() (isLeader bool, l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isLeaderLocked(), r.leaderLink
}

// Run maintains the link to the leader and routes waiting commands until ctx is done. It passes the
// leader's keepalive responses to k.
func (r *Router) Run(ctx context.Context, k *Batcher) {
	defer r.wg.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			r.stop()
			return
		case <-r.wake:
		case <-timer.C:
		}
		expired, own, stillWaiting := r.dispatch(ctx, k)
		for _, cmd := range own {
			cmd.Propose()
		}
		for _, cmd := range expired {
			text := "no leader within " + request.LeaderTimeout.String()
			if err := r.Err(); err != nil {
				text = err.Error()
			}
			cmd.Finish(request.Reject(wire.NoLeader, request.NoLeaderRetryAfter, text))
		}
		if stillWaiting {
			timer.Reset(retryInterval)
		}
		k.resume()
	}
}

// dispatch forwards the waiting commands in order. It returns the commands that have timed out, the
// commands that this node must propose, and whether any commands are still waiting.
func (r *Router) dispatch(ctx context.Context, k *Batcher) (expired, own []*command.Command, stillWaiting bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.connectLocked(ctx, k)
	now := time.Now()
	waiting := r.waitingCommands
	r.waitingCommands = nil
	for _, cmd := range waiting {
		switch {
		case now.Sub(cmd.ArrivedAt) >= request.LeaderTimeout:
			expired = append(expired, cmd)
		case now.Before(cmd.RetryAt):
			r.waitingCommands = append(r.waitingCommands, cmd)
		case r.isLeaderLocked():
			own = append(own, cmd)
		case !r.forwardLocked(cmd):
			r.waitingCommands = append(r.waitingCommands, cmd)
		}
	}
	return expired, own, len(r.waitingCommands) > 0
}

// connectLocked starts maintainLink if the leader is another node and has no such goroutine yet.
func (r *Router) connectLocked(ctx context.Context, k *Batcher) {
	leader := r.leader
	if _, running := r.maintainedPeers[leader]; running || leader.IsZero() || leader == r.opts.Node.PeerID {
		return
	}
	r.maintainedPeers[leader] = struct{}{}
	r.wg.Go(func() { r.maintainLink(ctx, leader, k) })
}

// maintainLink dials a node and serves the link, reconnecting for as long as the node is the
// leader.
func (r *Router) maintainLink(ctx context.Context, leader raft.PeerID, k *Batcher) {
	defer sleep.Wake(r.wake)
	backoff, hasWarned := minBackoff, false
	for r.shouldKeepLink(leader) && ctx.Err() == nil {
		l, err := r.dialLink(ctx, leader)
		if err != nil {
			r.opts.Logger.Debug("failed to connect to the leader", "leader", leader.String(), "error", err)
			if !hasWarned && ctx.Err() == nil && r.Err() != nil {
				hasWarned = true
				r.opts.Logger.Warn("this node cannot forward requests, and is not ready", "error", err)
			}
			sleep.For(ctx, backoff)
			backoff = min(2*backoff, maxLinkBackoff)
			continue
		}
		if hasWarned {
			r.opts.Logger.Info("this node forwards requests again")
		}
		backoff, hasWarned = minBackoff, false
		r.addLink(l)
		r.opts.Logger.Debug("connected to the leader", "leader", leader.String())
		err = r.serveLink(l, k)
		r.removeLink(l)
		l.failCommands(r.Retry)
		r.opts.Logger.Debug("disconnected from the leader", "leader", leader.String(), "reason", err)
	}
}

// shouldKeepLink reports whether the given node is still the leader. If it is not, shouldKeepLink
// unregisters the node's maintainLink goroutine, which must then exit.
func (r *Router) shouldKeepLink(leader raft.PeerID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader == leader && !r.stopped {
		return true
	}
	delete(r.maintainedPeers, leader)
	return false
}

func (r *Router) addLink(l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.links[l.peer] = l
	if r.leader == l.peer {
		r.leaderLink = l
	} else {
		l.closeWhenIdle()
	}
	sleep.Wake(r.wake)
}

func (r *Router) removeLink(l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.links, l.peer)
	if r.leaderLink == l {
		r.leaderLink = nil
	}
}

// stop rejects all waiting and future commands.
func (r *Router) stop() {
	r.mu.Lock()
	waiting := r.waitingCommands
	r.waitingCommands, r.stopped = nil, true
	r.mu.Unlock()
	for _, cmd := range waiting {
		cmd.Finish(request.ShuttingDown())
	}
}

// serveLink handles messages from the leader until the connection ends.
func (r *Router) serveLink(l *link, k *Batcher) error {
	defer l.stopCloseOnCancel()
	defer l.Close()
	r.wg.Go(l.sendHeartbeats)
	for {
		m, err := l.Read()
		if err != nil {
			return err
		}
		l.recordActivity()
		switch m := m.(type) {
		case *wire.Forwarded:
			l.handleForwarded(m)
		case *wire.DigestResponse:
			r.clock.record(m.Clock)
			k.handleResponse(l, m)
		case *wire.LivenessResponse:
			r.clock.record(m.Clock)
			l.liveness.handleResponse(m)
		case *wire.DiskStalled:
			r.opts.OnDiskStall(m)
		case *wire.KeyReply:
			l.finishKeyRead(m.ID, m)
		case *wire.Failure:
			l.finishKeyRead(m.ID, nil)
		case *wire.Goodbye:
			return conn.NewCloseError(m.Code, m.Text)
		}
	}
}
