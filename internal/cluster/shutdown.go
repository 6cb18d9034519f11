package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
)

const (
	shutdownPollInterval = 250 * time.Millisecond
	shutdownLogInterval  = time.Minute
	// Shutdown requests that are at most maxShutdownSpread apart belong to one shutdown of the
	// whole cluster. Requests that are further apart are steps of a rollout.
	maxShutdownSpread = 10 * time.Second
	// A stopping node concludes that the quorum is lost once no other voter has been ready for
	// quorumLossTimeout. The timeout keeps elections and stalls from ending the wait. It is only
	// maxShutdownSpread at first, so that the last node of a stopping cluster exits quickly.
	quorumLossTimeout = time.Minute
)

// shutdownState is the published state of a node that is stopping. It is immutable.
type shutdownState struct {
	start    time.Time
	yieldsTo []raft.PeerID
}

// ShutdownStatus returns this node's response to a [peers.Request] with Shutdown set.
func (n *Node) ShutdownStatus(ctx context.Context) *peers.ShutdownStatus {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout/3) // respond before the caller gives up
	defer cancel()
	_, err := n.Raft.Read(ctx)
	status := &peers.ShutdownStatus{Ready: err == nil}
	if s := n.shutdown.Load(); s != nil {
		status.Stopping = true
		status.Elapsed = time.Since(s.start)
		status.YieldsTo = s.yieldsTo
	}
	return status
}

// WaitSafeToStop blocks until the cluster has a quorum without this node, or ctx is done. It also
// returns if waiting cannot preserve a quorum: this node is the only voter, the quorum is already
// lost, or the whole cluster is shutting down.
//
// A node publishes that it is stopping before it polls the other voters. Of two nodes that stop
// concurrently, at least one therefore observes the other. The node with the higher ID then yields,
// and the other node counts it toward the quorum only after it has published that decision.
func (n *Node) WaitSafeToStop(ctx context.Context) {
	start := time.Now()
	n.shutdown.Store(&shutdownState{start: start})
	lastQuorum := start
	timeout := maxShutdownSpread
	nextLog := start
	lastRollout := start // last time that a reachable voter was not stopping together with this node
	for {
		s, _, err := n.Raft.Status(ctx)
		if err != nil || !s.Config.IsVoter(n.Self) || n.Removal() != nil ||
			(len(s.Config.Voters) == 1 && !s.Config.Joint()) {
			return
		}
		voters := n.pollVoters(ctx, s.Config, start)
		hasMajority := s.Config.HasQuorum(voters.isReachable)
		if !voters.allStopping {
			lastRollout = time.Now()
			if hasMajority && time.Since(start) >= maxShutdownSpread {
				timeout = quorumLossTimeout
			}
		}
		switch {
		case s.Config.HasQuorum(voters.isStaying):
			return
		// An unreachable voter may only be restarting or stalled, so it gets time to return.
		case hasMajority && voters.allStopping && (voters.allReachable || time.Since(lastRollout) >= maxShutdownSpread):
			n.Logger.Info("not protecting the quorum, because all reachable voters are stopping")
			return
		case voters.anyReady: // a node is ready only while a quorum confirms its leader
			lastQuorum = time.Now()
		case time.Since(lastQuorum) >= timeout:
			n.Logger.Warn("not protecting the quorum, because no other voter is reachable and ready",
				slog.Duration("waited", timeout))
			return
		}
		n.shutdown.Store(&shutdownState{start: start, yieldsTo: voters.yieldsTo})
		if !time.Now().Before(nextLog) {
			nextLog = time.Now().Add(shutdownLogInterval)
			n.Logger.Warn("delaying shutdown until the cluster has a quorum without this node",
				slog.Int("available", len(voters.staying)), slog.Int("needed", len(s.Config.Voters)/2+1),
				slog.Any("unavailable", voters.unavailable))
		}
		if !sleep.For(ctx, shutdownPollInterval) {
			return
		}
	}
}

// voterPoll is the result of polling the other voters.
type voterPoll struct {
	reachable    []raft.PeerID // this node and the voters that responded
	staying      []raft.PeerID // ready voters that do not stop before this node
	yieldsTo     []raft.PeerID
	unavailable  []string // names of the other voters that are not staying
	anyReady     bool     // another voter is ready
	allReachable bool     // every voter responded
	allStopping  bool     // all reachable voters were asked to stop together
}

func (p voterPoll) isReachable(id raft.PeerID) bool { return slices.Contains(p.reachable, id) }

func (p voterPoll) isStaying(id raft.PeerID) bool { return slices.Contains(p.staying, id) }

// pollVoters polls the other voters concurrently. This node has been stopping since start.
func (n *Node) pollVoters(ctx context.Context, config raft.Config, start time.Time) voterPoll {
	others := slices.DeleteFunc(config.Peers(),
		func(p raft.Peer) bool { return p.ID == n.Self || !config.IsVoter(p.ID) })
	statuses := make([]*peers.ShutdownStatus, len(others))
	elapsed, published := time.Since(start), n.shutdown.Load().yieldsTo
	var wg sync.WaitGroup
	for i, p := range others {
		wg.Go(func() { statuses[i] = n.fetchShutdownStatus(ctx, p) })
	}
	wg.Wait()
	poll := voterPoll{reachable: []raft.PeerID{n.Self}, allStopping: true}
	for i, s := range statuses {
		id := others[i].ID
		// A voter that has restarted can stop again and count on this node, until the next state is
		// published.
		yielded := slices.Contains(published, id)
		if s != nil && s.Ready && !yielded && (!s.Stopping || slices.Contains(s.YieldsTo, n.Self)) {
			poll.staying = append(poll.staying, id)
		} else {
			poll.unavailable = append(poll.unavailable, n.Directory.Name(id))
		}
		if s == nil {
			continue
		}
		poll.reachable = append(poll.reachable, id)
		poll.anyReady = poll.anyReady || s.Ready
		poll.allStopping = poll.allStopping && s.Stopping && (s.Elapsed-elapsed).Abs() <= maxShutdownSpread
		order := cmp.Or(cmp.Compare(id.Node, n.Self.Node), cmp.Compare(id.Incarnation, n.Self.Incarnation))
		if s.Stopping && order < 0 {
			poll.yieldsTo = append(poll.yieldsTo, id)
		}
	}
	poll.allReachable = len(poll.reachable) == len(others)+1
	return poll
}

// fetchShutdownStatus returns the status of a voter, or nil if that voter did not respond.
func (n *Node) fetchShutdownStatus(ctx context.Context, p raft.Peer) *peers.ShutdownStatus {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	r, err := peers.Call(ctx, n.Transport, p.Address, peers.Request{Shutdown: true})
	// A node with a new data directory can have the address of the voter that it replaces.
	if err != nil || r.Info == nil || r.Info.Peer != p.ID {
		return nil
	}
	return r.Shutdown
}
