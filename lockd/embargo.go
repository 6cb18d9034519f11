package lockd

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/incarnation"
)

// EndWait ends the embargo, the period after a restore or recovery during which the cluster grants
// no locks. It returns a description of the result. If there is no embargo, it succeeds without a
// change.
//
// The caller must ensure that no client still relies on a lock or lease of the old cluster.
func (s *Server) EndWait(ctx context.Context) (string, error) {
	n, err := s.runningNode()
	if err != nil {
		return "", err
	}
	return n.endEmbargo(ctx)
}

func (n *node) endEmbargo(ctx context.Context) (string, error) {
	if !n.hasJoined() {
		return "", errStaleWhileJoining
	}
	return n.member.endEmbargo(ctx)
}

func (m *member) endEmbargo(ctx context.Context) (string, error) {
	if err := m.catchUp(ctx); err != nil {
		return "", err
	}
	if err := m.awaitVersion(ctx); err != nil {
		return "", err
	}
	var remaining time.Duration
	m.storage.state.View(func(t *locktable.Table) { remaining = t.EmbargoLeft() })
	if remaining == 0 {
		return cluster.NoWaitResult, nil
	}
	return m.cluster.Execute(ctx, ClusterCommand{Kind: CommandEndWait})
}

// serveEndWait handles POST /cluster/end-wait.
func (n *node) serveEndWait(ctx context.Context, _ struct{}) (CommandResult, error) {
	setAuditDetails(ctx, AuditDetails{Action: string(CommandEndWait)})
	result, err := n.endEmbargo(ctx)
	return CommandResult{result}, err
}

// applyRestoreSettings handles Config.NoWait and Config.TokenFloor on a node of an existing
// cluster. It logs a warning about a setting that has no effect, and about an embargo that remains.
//
// NoWait ends the embargo only on the node that was restored or recovered. On any other node, the
// setting may be left over from an earlier restore, and must not override the operator's current
// choice.
func (m *member) applyRestoreSettings(ctx context.Context) {
	index, err := m.raft.Read(ctx)
	if err != nil || m.storage.state.Wait(ctx, index) != nil {
		return // the node is stopping
	}
	var token uint64
	var remaining time.Duration
	var isCreator bool
	m.storage.state.View(func(t *locktable.Table) {
		token = t.Counter()
		remaining = t.EmbargoLeft()
		isCreator = incarnation.CreatedBy(t, &m.storage.id)
	})
	if token < m.config.TokenFloor {
		m.log.Warn(
			"--token-floor has no effect on an existing cluster; to raise the tokens, restore a snapshot with it",
			slog.Uint64("token_floor", m.config.TokenFloor),
			slog.Uint64("newest_token", token),
		)
	}
	switch {
	case !m.config.NoWait && remaining > 0:
		m.log.Warn("the cluster was restored and grants no locks until an operator runs lockd cluster end-wait, "+
			"or the embargo ends; run it once no client relies on a lock of the old cluster",
			slog.Duration("remaining", remaining))
	case !m.config.NoWait:
	case remaining == 0:
		m.log.Warn("--no-wait is set and no wait remains; remove it, or it ends the wait when this node is restored")
	case !isCreator:
		m.log.Warn("--no-wait applies only to the restored node; to end the embargo, run lockd cluster end-wait",
			slog.Duration("remaining", remaining))
	default:
		m.endEmbargoAtStart(ctx)
	}
}

// endEmbargoAtStart retries endEmbargo until it succeeds or ctx is done.
func (m *member) endEmbargoAtStart(ctx context.Context) {
	for lastLogged := ""; ; {
		result, err := m.endEmbargo(ctx)
		if err == nil {
			m.log.Warn("--no-wait has ended the wait after the restore", slog.String("result", result))
			if m.config.Audit != nil {
				m.config.Audit(AuditRecord{
					Time: time.Now(), Address: m.cluster.Address, Request: "serve --no-wait", Outcome: "OK",
					AuditDetails: &AuditDetails{Action: string(CommandEndWait)},
				})
			}
			return
		}
		if ctx.Err() == nil && err.Error() != lastLogged {
			lastLogged = err.Error()
			m.log.Warn("--no-wait cannot end the embargo yet; retrying", slog.Any("error", err))
		}
		if !sleep.For(ctx, time.Second) {
			return
		}
	}
}
