package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

const (
	// maxHistoryWait is how long a removal waits for copies of the lock history. It leaves time for
	// the removal within commandTimeout.
	maxHistoryWait      = 5 * time.Second
	historyPollInterval = 250 * time.Millisecond
)

var errHistoryPending = errors.New("has not finished copying the lock history")

// checkHistoryCopies returns an error if cmd would remove a running voter whose history another
// member has yet to copy. Members that do not respond, or that cannot write, do not count. A voter
// that is stopping is not kept either, because it would stop anyway and weaken the quorum.
func (n *Node) checkHistoryCopies(
	ctx context.Context, s raft.Status, target raft.Peer, cmd nodetypes.ClusterCommand,
) error {
	if cmd.Kind != nodetypes.CommandRemove || cmd.Force || !s.Config.IsVoter(target.ID) {
		return nil // members copy only from voters
	}
	isSilent := func(p raft.Peer) bool {
		elapsed, ok := sinceLastContact(s, p.ID)
		return !ok || elapsed > maxPolledContact
	}
	if isSilent(target) {
		return nil
	}
	members := slices.DeleteFunc(s.Config.Peers(), isSilent)
	infos := n.pollMembers(ctx, members)
	if info := infos[target.ID]; info == nil || info.Report.Stopping {
		return context.Cause(ctx) // a canceled poll does not show that the target is down
	}
	for _, p := range members {
		info := infos[p.ID]
		if info != nil && p.ID != target.ID && info.Report.Disk == "" && info.NeedsHistoryOf(target.ID) {
			return fmt.Errorf("%s %w, and %s may have the only copy of some records; "+
				"retry when lockd cluster status shows no history warning, or use --force to override",
				n.displayName(p.ID), errHistoryPending, n.displayName(target.ID))
		}
	}
	return context.Cause(ctx)
}
