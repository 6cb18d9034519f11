package lockd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/replication/budget"
	"github.com/lockd/lockd/raft"
)

// taskGroup runs goroutines that are stopped together. A task that returns an error, or returns
// before its context is done, stops the node.
type taskGroup struct {
	wg   sync.WaitGroup
	fail context.CancelCauseFunc
}

func (g *taskGroup) start(ctx context.Context, name string, f func(ctx context.Context) error) {
	g.wg.Go(func() {
		err := f(ctx)
		switch {
		case err != nil:
			g.fail(fmt.Errorf("%s: %w", name, err))
		case ctx.Err() == nil:
			g.fail(fmt.Errorf("%s stopped unexpectedly", name))
		}
	})
}

// run starts the node and blocks until it has stopped. Canceling ctx starts a graceful shutdown,
// after which run returns nil. Canceling nodeCtx stops the node immediately.
func (n *node) run(ctx, nodeCtx context.Context) (err error) {
	defer func() {
		n.fail(nil) // cancel all remaining goroutines
		err = errors.Join(err, n.retireIfNeeded(err), n.close())
	}()
	if err := n.open(ctx); err != nil {
		return err
	}
	tasks := &taskGroup{fail: n.fail}
	defer tasks.wg.Wait()
	serveCtx, stop := context.WithCancel(nodeCtx)
	defer stop()
	if l, ok := n.clientListener.(*server.WaitingListener); ok {
		tasks.wg.Go(func() { l.Run(serveCtx) })
	}
	if n.httpListener != nil {
		tasks.start(serveCtx, "HTTP server", func(ctx context.Context) error {
			limit := admin.ConnectionLimit(host.MaxOpenFiles())
			return admin.Serve(ctx, n.httpListener, limit, n.handler(), n.log)
		})
		tasks.start(serveCtx, "HTTP API", n.api.Run)
	}
	if n.gossip != nil {
		tasks.start(serveCtx, "gossip", n.gossip.Run)
	}
	joinCtx, cancel := context.WithCancelCause(nodeCtx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
	switch err := n.join(joinCtx); {
	case err == nil:
		return n.serve(ctx, nodeCtx, serveCtx, tasks, stop)
	case nodeCtx.Err() != nil:
		return context.Cause(nodeCtx)
	case ctx.Err() != nil:
		n.log.Info("stopped before joining a cluster", slog.Any("error", err))
		return nil
	default:
		return err
	}
}

// serve starts the remaining tasks and blocks until ctx or nodeCtx is done. It then stops the
// components in dependency order.
func (n *node) serve(ctx, nodeCtx, serveCtx context.Context, tasks *taskGroup, stop context.CancelFunc) error {
	unregister, err := n.registerGauges()
	if err != nil {
		return errors.Join(err, n.raft.Close())
	}
	storageTasks := &taskGroup{fail: n.fail}
	storageCtx, stopStorage := context.WithCancel(context.WithoutCancel(nodeCtx))
	defer stopStorage()
	storageTasks.start(storageCtx, "replica", n.state.Run)
	tasks.start(serveCtx, "leader loop", n.leader.Run)
	tasks.start(serveCtx, "client port", n.clients.Run)
	tasks.start(serveCtx, "node directory", func(ctx context.Context) error {
		return n.directory.Run(ctx, n.transport, n.clients.Announce)
	})
	tasks.start(serveCtx, "disk monitor", func(ctx context.Context) error { return n.disk.Run(ctx, n.raft.Node) })
	tasks.start(serveCtx, "budget monitor",
		func(ctx context.Context) error { return budget.Watch(ctx, n.budgets, n.log) })
	tasks.start(serveCtx, "role monitor", n.monitorRole)
	tasks.start(serveCtx, "leader monitor", n.cluster.LogLeaderLoss)
	tasks.start(serveCtx, "removal monitor", func(ctx context.Context) error {
		return n.cluster.WatchRemoval(ctx, n.onRemovalChange)
	})
	if !isWildcard(n.raftAddress) {
		tasks.start(serveCtx, "address announcer", func(ctx context.Context) error {
			return n.cluster.AnnounceAddress(ctx, n.expectsPeers())
		})
	}
	tasks.start(serveCtx, "member search", func(ctx context.Context) error {
		return n.cluster.FindMovedMembers(ctx, n.monitor.FindMembers)
	})
	if n.gossip != nil {
		tasks.start(serveCtx, "gossip monitor", n.cluster.JoinLeaderGossip)
	}
	tasks.start(serveCtx, "autopilot", n.cluster.RunAutopilot)
	tasks.start(serveCtx, "condition monitor", n.cluster.WatchConditions)
	tasks.start(serveCtx, "leader placement", n.cluster.RunPlacement)
	tasks.start(serveCtx, "membership", n.monitor.Run)
	tasks.start(serveCtx, "cluster version upgrade", n.cluster.RaiseVersion)
	if record := n.config.BootstrapRecord; record != nil {
		tasks.wg.Go(func() { bootstrap.SealRecord(serveCtx, record, n.log) })
	}
	tasks.wg.Go(func() { n.awaitReady(serveCtx) })
	tasks.wg.Go(func() { n.applyRestoreSettings(serveCtx) })
	tasks.wg.Go(func() { n.copyHistory(serveCtx) })
	tasks.wg.Go(func() { n.logTokenLead(serveCtx) })
	tasks.wg.Go(func() { n.awaitFailure(serveCtx) })

	select {
	case <-nodeCtx.Done():
	case <-ctx.Done():
		if n.config.ProtectQuorum {
			n.cluster.WaitSafeToStop(nodeCtx)
		}
		n.drain(nodeCtx)
	}
	err = errors.Join(context.Cause(nodeCtx), unregister())
	stop()
	tasks.wg.Wait()
	// Close Raft before the store, because no message may be sent or entry applied after the store
	// is closed.
	closeErr := n.raft.Close()
	stopStorage()
	storageTasks.wg.Wait()
	if err == nil {
		err = errors.Join(context.Cause(nodeCtx), closeErr)
	}
	n.log.Info("stopped", slog.Bool("gracefully", err == nil))
	return err
}

// registerGauges exports the node's gauges until stop is called.
func (n *node) registerGauges() (stop func() error, err error) {
	o := metrics.Sources{
		Table:    n.state.View,
		Status:   n.raft.Status,
		Name:     n.directory.Name,
		Gossip:   n.gossip,
		History:  n.history,
		Jobs:     n.clients.Jobs,
		MaxState: n.budget.Limit(),
		Conflict: n.monitor.Conflict,
	}
	n.loadBackupTimes()
	o.TokenLead = func() (time.Duration, uint64) {
		lead := n.tokenLead()
		return lead.Duration, lead.Floor
	}
	o.Relays = func() (relayed, missed uint64) {
		s := n.relays.Stats()
		return s.Relayed, s.Missed
	}
	o.Budgets = func(observe func(name string, used, limit uint64)) {
		for _, b := range n.budgets() {
			observe(b.Name, b.Used, b.Limit)
		}
	}
	o.Identities, o.Removal = n.clients.Identities, n.cluster.Removal
	if !n.config.Memory {
		// The disk counts as full while CheckGrowth rejects requests that add state.
		o.Free = n.disk.Free
		o.MinFree = n.config.MinFree
		o.DiskFull = n.disk.CheckGrowth
		o.Volume, _ = diskspace.Total(n.config.DataDir) // 0 omits the gauge
	}
	return n.metrics.Observe(o)
}

// onRemovalChange is called when the node is removed from its cluster, with an error that describes
// the removal. The node then stops serving clients. A nil error means that the node is a member
// after all, and serving resumes.
func (n *node) onRemovalChange(removal error) {
	n.clients.SetRemoved(removal)
	if removal != nil {
		n.api.Interrupt(removal)
		n.log.Error("this node is not a member and rejects clients", slog.Any("reason", removal))
	}
}

// monitorRole logs changes of the node's role, except for repeated pre-votes, and passes each new
// Raft configuration to the components that depend on it.
//
// A leader can overwrite an uncommitted configuration with another one at the same log index, so
// comparing indexes is not enough. monitorRole therefore also compares the contents whenever the
// term changes. Every election changes the term, so the configuration is checked when this node
// becomes the leader.
func (n *node) monitorRole(ctx context.Context) error {
	var lastState, loggedState raft.SoftState
	var config raft.Config
	for {
		state, changed := n.role.Get()
		current := raft.SoftState{Role: state.Role, Term: state.Term, Leader: state.Leader}
		if current != loggedState && state.Role != raft.PreCandidate {
			loggedState = current
			n.log.Info("role changed", slog.String("role", state.Role.String()),
				slog.Uint64("term", uint64(state.Term)),
				slog.String("leader", n.directory.Name(state.Leader)))
		}
		if state.Config != lastState.Config || state.Term != lastState.Term {
			s, _, err := n.raft.Status(ctx)
			if err == nil && !bytes.Equal(s.Config.AppendBinary(nil), config.AppendBinary(nil)) {
				config = s.Config
				n.directory.SetConfig(s.Config)
				n.clients.SetMembers(s.Config)
				n.clients.Announce() // clients stop dialing a removed node
				n.relayPolicy.config.Store(&s.Config)
				n.skipRaftSeeds(s.Config)
				if err := n.participant.RecordAdmission(s.Config); err != nil {
					return err
				}
			}
		}
		lastState = state
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// drain transfers leadership and disconnects the clients gracefully, within Config.DrainTimeout.
func (n *node) drain(nodeCtx context.Context) {
	n.log.Info("stopping")
	n.cluster.MarkStopping()
	ctx, cancel := context.WithTimeoutCause(nodeCtx, n.config.DrainTimeout, errDrainTimeout)
	defer cancel()
	if n.config.LeaveOnTerminate {
		n.leave(ctx)
	}
	if err := n.transferLeadership(ctx); err != nil {
		n.log.Warn("leadership transfer did not complete", slog.Any("error", err))
	}
	n.api.Close(ctx)
	if err := n.clients.Drain(ctx); err != nil {
		n.log.Warn("not all clients disconnected gracefully", slog.Any("error", err))
	}
}

// leave permanently removes the node from the cluster if the remaining nodes have a quorum.
func (n *node) leave(ctx context.Context) {
	if n.isLeader() {
		if err := n.transferLeadership(ctx); err != nil {
			n.log.Warn("leadership transfer did not complete", slog.Any("error", err))
		}
	}
	result, err := n.cluster.Execute(ctx, ClusterCommand{Kind: CommandRemove, Node: n.id.Peer().String()})
	if err != nil {
		n.log.Warn("failed to leave the cluster; this node remains a member", slog.Any("error", err))
		return
	}
	n.log.Info("left the cluster", slog.String("done", result))
}

var errDrainTimeout = errors.New("drain timeout exceeded")

// transferLeadership transfers leadership to another voter and waits briefly for the new leader, so
// that clients are delayed by a round trip instead of an election. The waits are bounded because
// all nodes may be stopping at the same time.
func (n *node) transferLeadership(ctx context.Context) error {
	if !n.isLeader() || n.isSoleVoter(ctx) {
		return nil
	}
	err := n.raft.Transfer(ctx, n.cluster.Successor(ctx))
	if err == nil {
		err = n.role.WaitTimeout(ctx, n.config.ElectionTimeout,
			func(s raft.SoftState) bool { return s.Role != raft.Leader })
	}
	if err == nil {
		err = n.role.WaitTimeout(ctx, 5*n.config.Heartbeat, func(s raft.SoftState) bool { return !s.Leader.IsZero() })
	}
	return err
}

// isSoleVoter reports whether the cluster has only one voter.
func (n *node) isSoleVoter(ctx context.Context) bool {
	s, _, err := n.raft.Status(ctx)
	return err == nil && len(s.Config.Voters) == 1
}
