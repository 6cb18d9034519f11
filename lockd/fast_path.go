package lockd

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// fastPath returns the Raft optimizations, which adapt a follower to its clients.
func (m *member) fastPath() raft.FastPath {
	return raft.FastPath{
		Inline: true, CanApply: m.storage.state.CanApply, ApplyDelay: m.applyDelay, WantsCommit: m.wantsCommit,
	}
}

// applyDelay lets a follower apply entries in larger batches while it has no clients to notify.
func (m *member) applyDelay() time.Duration {
	const delay = 10 * time.Millisecond
	if m.clients.HasClients() {
		return 0
	}
	return delay
}

// wantsCommit reports whether this node needs the commit index at once while it is a follower.
func (m *member) wantsCommit() bool {
	return m.clients.HasSubscribers()
}
