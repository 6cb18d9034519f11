package lockd

import (
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// fastPath returns the Raft optimizations, which adapt a follower to its clients.
func (n *node) fastPath() raft.FastPath {
	return raft.FastPath{Inline: true, CanApply: n.state.CanApply, ApplyDelay: n.applyDelay, NotifyMode: n.notifyMode}
}

// applyDelay lets a follower apply entries in larger batches while it has no clients to notify.
func (n *node) applyDelay() time.Duration {
	const delay = 10 * time.Millisecond
	if n.clients.HasClients() {
		return 0
	}
	return delay
}

// notifyMode selects how soon this node receives the commit index while it is a follower.
func (n *node) notifyMode() raft.NotifyMode {
	switch {
	case n.clients.ClusterVersion() < locktable.VersionNotifyMode:
		return raft.NotifyDelayed // an older leader or relay would close the connection
	case n.clients.HasSubscribers():
		return raft.NotifyImmediate
	case n.clients.HasClients():
		return raft.NotifyDelayed // keeps stale reads recent
	}
	return raft.NotifyOff
}
