package lockd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// parts are goroutines that end together. One that ends before it is told to ends the node.
type parts struct {
	wg   sync.WaitGroup
	fail context.CancelCauseFunc
}

func (p *parts) run(ctx context.Context, what string, f func(ctx context.Context) error) {
	p.wg.Go(func() {
		err := f(ctx)
		switch {
		case err != nil:
			p.fail(fmt.Errorf("%s: %w", what, err))
		case ctx.Err() == nil:
			p.fail(fmt.Errorf("%s has ended by itself", what))
		}
	})
}

// run is the life of the node. It returns nil when ctx has ended and the node has stopped gracefully.
func (n *node) run(ctx, life context.Context) (err error) {
	defer func() {
		n.fail(nil) // nothing outlives it
		err = errors.Join(err, n.close())
	}()
	if err := n.open(ctx); err != nil {
		return err
	}
	serving := &parts{fail: n.fail}
	defer serving.wg.Wait()
	serve, stop := context.WithCancel(life)
	defer stop()
	if n.http != nil {
		serving.run(serve, "the HTTP port", func(ctx context.Context) error { return admin.Serve(ctx, n.http, n.httpTLS(), n.handler(), n.log) })
		serving.run(serve, "the HTTP API", n.api.Run)
	}
	if n.gossip != nil {
		serving.run(serve, "gossip", n.gossip.Run)
	}
	joining, cancel := context.WithCancelCause(life)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
	switch err := n.join(joining); {
	case err == nil:
		return n.serve(ctx, life, serve, serving, stop)
	case life.Err() != nil:
		return context.Cause(life)
	case ctx.Err() != nil:
		n.log.Info("stopped before the cluster was complete", slog.Any("error", err))
		return nil
	default:
		return err
	}
}

// serve runs until ctx or the life of the node ends, and then stops what runs in the order in which it depends on each other.
func (n *node) serve(ctx, life, serve context.Context, serving *parts, stop context.CancelFunc) error {
	unobserve, err := n.observe()
	if err != nil {
		return errors.Join(err, n.raft.Close())
	}
	keeping := &parts{fail: n.fail}
	keep, stopKeeping := context.WithCancel(context.WithoutCancel(life))
	defer stopKeeping()
	keeping.run(keep, "the state", n.state.Run)
	serving.run(serve, "the leader's work", n.leader.Run)
	serving.run(serve, "the client port", n.clients.Run)
	serving.run(serve, "the directory of nodes", func(ctx context.Context) error {
		return n.directory.Run(ctx, n.transport, n.clients.Announce)
	})
	serving.run(serve, "the watch of the disk", func(ctx context.Context) error { return n.disk.Run(ctx, n.raft.Node) })
	serving.run(serve, "the watch of the budgets", func(ctx context.Context) error { return n.budget.Watch(ctx, n.clients, n.log) })
	serving.run(serve, "the watch of the cluster", n.followRole)
	serving.run(serve, "the watch for a leader", n.cluster.TellNoLeader)
	serving.run(serve, "the membership check", func(ctx context.Context) error {
		return n.cluster.WatchRemoval(ctx, n.removalChanged)
	})
	if n.isReached() {
		serving.run(serve, "the watch of the address", n.cluster.AnnounceAddress)
	}
	if n.gossip != nil {
		serving.run(serve, "the gossip check", n.cluster.JoinLeaderGossip)
	}
	serving.run(serve, "the care of the cluster", n.cluster.Autopilot)
	serving.run(serve, "membership", n.monitor.Run)
	serving.run(serve, "the cluster version", n.cluster.RaiseVersion)
	serving.wg.Go(func() { n.awaitReady(serve) })
	serving.wg.Go(func() { n.applyRestoreSettings(serve) })
	serving.wg.Go(func() { n.awaitFailure(serve) })

	select {
	case <-life.Done():
	case <-ctx.Done():
		n.retire(life)
	}
	err = errors.Join(context.Cause(life), unobserve())
	stop()
	serving.wg.Wait()
	closed := n.raft.Close() // before the store: nothing may be sent or applied once it is closed
	stopKeeping()
	keeping.wg.Wait()
	if err == nil {
		err = errors.Join(context.Cause(life), closed)
	}
	n.log.Info("stopped", slog.Bool("gracefully", err == nil))
	return err
}

// observe shows the node's gauges until the function that it returns is called.
func (n *node) observe() (stop func() error, err error) {
	o := metrics.Observed{Table: n.state.View, Status: n.raft.Status, Name: n.directory.Name, Gossip: n.gossip, Most: n.budget.Most()}
	o.Relays = func() (relayed, missed uint64) {
		s := n.relays.Stats()
		return s.Relayed, s.Missed
	}
	o.Budgets = func(show func(name string, used, limit uint64)) {
		for _, b := range n.budget.All(n.clients) {
			show(b.Name, b.Used, b.Limit)
		}
	}
	o.Identities, o.Removal = n.clients.Identities, n.cluster.Removal
	if !n.config.Memory {
		o.Free, o.MinFree, o.DiskFull = n.disk.Free, n.config.MinFree, n.disk.Grow
		o.Volume, _ = checkpoint.VolumeSize(n.config.DataDir) // 0 omits the gauge
	}
	return n.metrics.Observe(o)
}

// removalChanged stops serving clients when the node has been removed, and resumes if removal is
// nil.
func (n *node) removalChanged(removal error) {
	n.clients.SetRemoved(removal)
	if removal != nil {
		n.api.Interrupt(removal)
		n.log.Error("this node is not a member and rejects clients", slog.Any("reason", removal))
	}
}

// followRole logs changes of the node's role, except for repeated pre-votes, and passes each new
// configuration to the parts that depend on it.
//
// A leader can overwrite an uncommitted configuration with another one at the same index. The
// configuration is therefore also compared in each new term, and so before this node leads.
func (n *node) followRole(ctx context.Context) error {
	var last, logged raft.Standing
	var config raft.Config
	for {
		at, changed := n.role.Get()
		told := raft.Standing{Role: at.Role, Term: at.Term, Leader: at.Leader}
		if told != logged && at.Role != raft.PreCandidate {
			logged = told
			n.log.Info("role changed", slog.String("role", at.Role.String()), slog.Uint64("term", uint64(at.Term)),
				slog.String("leader", n.directory.Name(at.Leader)))
		}
		if at.Config != last.Config || at.Term != last.Term {
			s, _, err := n.raft.Status(ctx)
			if err == nil && !bytes.Equal(s.Config.AppendBinary(nil), config.AppendBinary(nil)) {
				config = s.Config
				n.directory.SetConfig(s.Config)
				n.clients.SetMembers(s.Config)
				n.clients.Announce() // clients stop dialing a removed node
				n.relayRule.config.Store(&s.Config)
				n.skipRaftSeeds(s.Config)
				if err := n.participant.Admit(s.Config); err != nil {
					return err
				}
			}
		}
		last = at
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// retire hands over and lets the clients go, within the time there is for it.
func (n *node) retire(life context.Context) {
	n.log.Info("stopping")
	ctx, cancel := context.WithTimeoutCause(life, n.config.DrainTimeout, errDrainTimeout)
	defer cancel()
	if n.config.LeaveOnTerminate {
		n.leave(ctx)
	}
	if err := n.handOver(ctx); err != nil {
		n.log.Warn("nobody has taken over leadership yet", slog.Any("error", err))
	}
	n.api.Close(ctx)
	if err := n.clients.Drain(ctx); err != nil {
		n.log.Warn("not every client has gone in peace", slog.Any("error", err))
	}
}

// leave removes the node from the cluster for good, if the others have a majority without it.
func (n *node) leave(ctx context.Context) {
	if n.leads() {
		if err := n.handOver(ctx); err != nil {
			n.log.Warn("nobody has taken over leadership yet", slog.Any("error", err))
		}
	}
	done, err := n.cluster.Order(ctx, peers.Order{Kind: peers.OrderRemove, Node: n.id.Peer().String()})
	if err != nil {
		n.log.Warn("this node stays in the configuration of the cluster", slog.Any("error", err))
		return
	}
	n.log.Info("this node has left the cluster", slog.String("done", done))
}

var errDrainTimeout = errors.New("the time for a graceful stop is over")

// handOver gives leadership to another node and lets that begin, so that clients miss a round trip instead of an election. Where all
// nodes stop at once there is nobody to wait for.
func (n *node) handOver(ctx context.Context) error {
	if !n.leads() || n.alone(ctx) {
		return nil
	}
	err := n.raft.Transfer(ctx, raft.PeerID{})
	if err == nil {
		err = n.role.Await(ctx, n.config.ElectionTimeout, func(s raft.Standing) bool { return s.Role != raft.Leader })
	}
	if err == nil {
		err = n.role.Await(ctx, 5*n.config.Heartbeat, func(s raft.Standing) bool { return !s.Leader.IsZero() })
	}
	return err
}

// alone reports whether nobody else votes.
func (n *node) alone(ctx context.Context) bool {
	s, _, err := n.raft.Status(ctx)
	return err == nil && len(s.Config.Voters) == 1
}

// awaitReady tells when the node serves: it knows a leader, and has applied what that had committed.
func (n *node) awaitReady(ctx context.Context) {
	if _, err := n.raft.Read(ctx); err != nil {
		return // awaitFailure tells why
	}
	_ = n.role.Await(ctx, n.config.ElectionTimeout, func(s raft.Standing) bool { return !s.Leader.IsZero() }) // /ready says so by then
	if n.config.Ready != nil {
		n.config.Ready(n.listens())
	}
}

// awaitFailure ends the node with its raft.
func (n *node) awaitFailure(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.raft.Done():
		n.fail(n.raft.Err())
	}
}
