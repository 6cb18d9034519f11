package server

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// forwarder routes commands to the leader. It proposes them directly if this node is the leader,
// and otherwise sends them over a link. Commands wait while the leader is unknown or unreachable.
type forwarder struct {
	server *Server
	wake   chan struct{} // signals a change to leader, links or waitingCommands; capacity 1

	mu              sync.Mutex // guards the fields below; acquired before a link's mutex
	leader          raft.PeerID
	leaderLink      *link                    // nil if there is no link to the leader
	links           map[raft.PeerID]*link    // open links, including those to former leaders
	maintainedPeers map[raft.PeerID]struct{} // nodes for which maintainLink is running
	waitingCommands []*command
	stopped         bool
}

func (f *forwarder) init(s *Server) {
	f.server, f.wake = s, make(chan struct{}, 1)
	f.links, f.maintainedPeers = make(map[raft.PeerID]*link), make(map[raft.PeerID]struct{})
}

// setLeader sets the current leader, and starts closing the links to former leaders.
func (f *forwarder) setLeader(leader raft.PeerID) {
	f.mu.Lock()
	f.leader, f.leaderLink = leader, f.links[leader]
	if !leader.IsZero() {
		for peer, l := range f.links {
			if peer != leader {
				l.closeWhenIdle()
			}
		}
	}
	if f.leaderLink != nil {
		f.leaderLink.cancelClose()
	}
	f.mu.Unlock()
	signal(f.wake)
}

// submit routes a command from a local client. It does not block.
func (f *forwarder) submit(cmd *command) {
	f.mu.Lock()
	isLeader := !f.stopped && f.isLeaderLocked()
	l := f.leaderLink
	corked := l != nil && f.server.isLightlyLoaded() && l.Cork()
	forwarded := !isLeader && !f.stopped && f.forwardLocked(cmd)
	f.mu.Unlock()
	if corked {
		l.Uncork()
	}
	switch {
	case isLeader:
		f.server.propose(cmd)
	case !forwarded:
		f.enqueue(cmd)
	}
}

// retry requeues a command that was neither sent nor proposed. It is routed again after
// retryInterval, unless it times out first.
func (f *forwarder) retry(cmd *command) {
	cmd.retryAt = time.Now().Add(retryInterval)
	f.enqueue(cmd)
}

// enqueue makes a command wait until the leader is reachable.
func (f *forwarder) enqueue(cmd *command) {
	f.mu.Lock()
	stopped := f.stopped
	if !stopped {
		f.waitingCommands = append(f.waitingCommands, cmd)
	}
	f.mu.Unlock()
	if stopped {
		f.server.finish(cmd, rejection(wire.ShuttingDown, 0, "the node is shutting down"))
	}
	signal(f.wake)
}

// isLeaderLocked reports whether this node is the leader.
func (f *forwarder) isLeaderLocked() bool { return f.leader == f.server.opts.PeerID }

// forwardLocked queues a command on the link to the leader. It returns false if there is no usable
// link.
func (f *forwarder) forwardLocked(cmd *command) bool {
	return f.leaderLink != nil && f.leaderLink.enqueue(cmd)
}

// route reports whether this node is the leader, and returns the link to the leader if there is
// one.
func (f *forwarder) route() (isLeader bool, l *link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isLeaderLocked(), f.leaderLink
}

// run maintains the link to the leader and routes waiting commands until ctx is done.
func (f *forwarder) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			f.stop()
			return
		case <-f.wake:
		case <-timer.C:
		}
		expired, local, stillWaiting := f.dispatch(ctx)
		for _, cmd := range local {
			f.server.propose(cmd)
		}
		for _, cmd := range expired {
			text := "no leader within " + leaderTimeout.String()
			if err := f.server.LinkError(); err != nil {
				text = err.Error()
			}
			f.server.finish(cmd, rejection(wire.NoLeader, noLeaderRetryAfter, text))
		}
		if stillWaiting {
			timer.Reset(retryInterval)
		}
		f.server.keepAlives.resume()
	}
}

// dispatch forwards the waiting commands in order. It returns the commands that have timed out, the
// commands that this node must propose, and whether any commands are still waiting.
func (f *forwarder) dispatch(ctx context.Context) (expired, local []*command, stillWaiting bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.connectLocked(ctx)
	now := time.Now()
	waiting := f.waitingCommands
	f.waitingCommands = nil
	for _, cmd := range waiting {
		switch {
		case now.Sub(cmd.arrivedAt) >= leaderTimeout:
			expired = append(expired, cmd)
		case now.Before(cmd.retryAt):
			f.waitingCommands = append(f.waitingCommands, cmd)
		case f.isLeaderLocked():
			local = append(local, cmd)
		case !f.forwardLocked(cmd):
			f.waitingCommands = append(f.waitingCommands, cmd)
		}
	}
	return expired, local, len(f.waitingCommands) > 0
}

// connectLocked starts maintainLink if the leader is another node and has no such goroutine yet.
func (f *forwarder) connectLocked(ctx context.Context) {
	leader := f.leader
	if _, running := f.maintainedPeers[leader]; running || leader.IsZero() || leader == f.server.opts.PeerID {
		return
	}
	f.maintainedPeers[leader] = struct{}{}
	f.server.wg.Go(func() { f.maintainLink(ctx, leader) })
}

// maintainLink dials a node and serves the link, reconnecting for as long as the node is the
// leader.
func (f *forwarder) maintainLink(ctx context.Context, leader raft.PeerID) {
	defer signal(f.wake)
	backoff, hasWarned := minBackoff, false
	for f.shouldKeepLink(leader) && ctx.Err() == nil {
		l, err := f.server.dialLink(ctx, leader)
		if err != nil {
			f.server.opts.Logger.Debug("failed to connect to the leader", "leader", leader.String(), "error", err)
			if !hasWarned && ctx.Err() == nil && f.server.LinkError() != nil {
				hasWarned = true
				f.server.opts.Logger.Warn("this node cannot forward requests, and is not ready", "error", err)
			}
			sleep.For(ctx, backoff)
			backoff = min(2*backoff, maxLinkBackoff)
			continue
		}
		if hasWarned {
			f.server.opts.Logger.Info("this node forwards requests again")
		}
		backoff, hasWarned = minBackoff, false
		f.addLink(l)
		f.server.opts.Logger.Debug("connected to the leader", "leader", leader.String())
		err = l.serve()
		f.removeLink(l)
		l.failCommands()
		f.server.opts.Logger.Debug("disconnected from the leader", "leader", leader.String(), "reason", err)
	}
}

// shouldKeepLink reports whether the given node is still the leader. If it is not, shouldKeepLink
// unregisters the node's maintainLink goroutine, which must then exit.
func (f *forwarder) shouldKeepLink(leader raft.PeerID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader == leader && !f.stopped {
		return true
	}
	delete(f.maintainedPeers, leader)
	return false
}

func (f *forwarder) addLink(l *link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.links[l.peer] = l
	if f.leader == l.peer {
		f.leaderLink = l
	} else {
		l.closeWhenIdle()
	}
	signal(f.wake)
}

func (f *forwarder) removeLink(l *link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.links, l.peer)
	if f.leaderLink == l {
		f.leaderLink = nil
	}
}

// stop rejects all waiting and future commands.
func (f *forwarder) stop() {
	f.mu.Lock()
	waiting := f.waitingCommands
	f.waitingCommands, f.stopped = nil, true
	f.mu.Unlock()
	for _, cmd := range waiting {
		f.server.finish(cmd, rejection(wire.ShuttingDown, 0, "the node is shutting down"))
	}
}
