package lockd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/budget"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/platform/host"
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
		err = errors.Join(err, n.storage.retireIfNeeded(err), n.close())
	}()
	if err := n.open(ctx); err != nil {
		return err
	}
	tasks := &taskGroup{fail: n.fail}
	defer tasks.wg.Wait()
	serveCtx, stop := context.WithCancel(nodeCtx)
	defer stop()
	if l, ok := n.ports.client.(*server.WaitingListener); ok {
		tasks.wg.Go(func() { l.Run(serveCtx) })
	}
	if n.ports.http != nil {
		tasks.start(serveCtx, "HTTP server", func(ctx context.Context) error {
			limit := admin.ConnectionLimit(host.MaxOpenFiles())
			return admin.Serve(ctx, n.ports.http, limit, n.handler(), n.log)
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
	m := n.member
	n.loadBackupTimes()
	unregister, err := m.registerGauges()
	if err != nil {
		return errors.Join(err, m.raft.Close())
	}
	storageTasks := &taskGroup{fail: n.fail}
	storageCtx, stopStorage := context.WithCancel(context.WithoutCancel(nodeCtx))
	defer stopStorage()
	storageTasks.start(storageCtx, "replica", n.storage.state.Run)
	n.startTasks(serveCtx, tasks)

	select {
	case <-nodeCtx.Done():
	case <-ctx.Done():
		if n.config.ProtectQuorum {
			m.cluster.WaitSafeToStop(nodeCtx)
		}
		n.drain(nodeCtx)
	}
	err = errors.Join(context.Cause(nodeCtx), unregister())
	stop()
	tasks.wg.Wait()
	// Close Raft before the store, because no message may be sent or entry applied after the store
	// is closed.
	closeErr := m.raft.Close()
	stopStorage()
	storageTasks.wg.Wait()
	if err == nil {
		err = errors.Join(context.Cause(nodeCtx), closeErr)
	}
	n.log.Info("stopped", slog.Bool("gracefully", err == nil))
	return err
}

// startTasks starts the tasks of a node that has joined a cluster.
func (n *node) startTasks(ctx context.Context, tasks *taskGroup) {
	m := n.member
	tasks.start(ctx, "leader loop", m.leader.Run)
	tasks.start(ctx, "client port", m.clients.Run)
	tasks.start(ctx, "node directory", func(ctx context.Context) error {
		return m.directory.Run(ctx, m.transport, m.clients.Announce)
	})
	tasks.start(ctx, "disk monitor", func(ctx context.Context) error { return m.disk.Run(ctx, m.raft.Node) })
	tasks.start(ctx, "budget monitor", func(ctx context.Context) error { return budget.Watch(ctx, m.budgets, m.log) })
	tasks.start(ctx, "role monitor", func(ctx context.Context) error {
		return m.publishMembers(ctx, n.joiner.participant)
	})
	tasks.start(ctx, "membership", m.monitor.Run)

	// The following tasks cannot fail, and may finish early.
	tasks.wg.Go(func() {
		m.cluster.Run(ctx, cluster.RunOptions{
			AnnouncesAddress: !isWildcard(m.cluster.Address),
			ExpectsPeers:     n.storage.id.Joins || len(n.storage.id.Members) > 1,
			Search:           m.monitor.FindMembers,
			OnRemoval:        n.onRemovalChange,
		})
	})
	if record := n.config.BootstrapRecord; record != nil {
		tasks.wg.Go(func() { bootstrap.SealRecord(ctx, record, n.log) })
	}
	tasks.wg.Go(func() { m.logRoleChanges(ctx) })
	tasks.wg.Go(func() { m.awaitReady(ctx, n.ports.listenAddresses()) })
	tasks.wg.Go(func() { m.applyRestoreSettings(ctx) })
	tasks.wg.Go(func() { m.copier.run(ctx) })
	tasks.wg.Go(func() { m.awaitFailure(ctx, n.fail) })
	tasks.wg.Go(func() { n.storage.logTokenLead(ctx, n.log) })
}

// onRemovalChange is called when the node is removed from its cluster, with an error that describes
// the removal. The node then stops serving clients. A nil error means that the node is a member
// after all, and serving resumes.
func (n *node) onRemovalChange(removal error) {
	n.member.clients.SetRemoved(removal)
	if removal != nil {
		n.api.Interrupt(removal)
		n.log.Error("this node is not a member and rejects clients", slog.Any("reason", removal))
	}
}
