package lockd

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// fastPath returns the Raft optimizations, which adapt a follower to its clients.
func (n *node) fastPath() raft.FastPath {
	return raft.FastPath{Inline: true, CanApply: n.state.CanApply, ApplyDelay: n.applyDelay, WantsCommit: n.wantsCommit}
}

// applyDelay lets a follower apply entries in larger batches while it has no clients to notify.
func (n *node) applyDelay() time.Duration {
	const delay = 10 * time.Millisecond
	if n.clients.HasClients() {
		return 0
	}
	return delay
}

// wantsCommit reports whether this node needs the commit index at once while it is a follower.
func (n *node) wantsCommit() bool {
	return n.clients.HasSubscribers()
}
