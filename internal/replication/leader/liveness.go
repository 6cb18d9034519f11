package leader

import "github.com/lockd/lockd/session"

// Liveness returns the liveness of each of the given sessions, in the same order. It returns nil
// unless the node is the leader and is serving. The leader's loop is blocked for one map lookup per
// session, so the caller must limit their number.
func (l *Leader) Liveness(refs []session.Ref) []session.Liveness {
	list := make([]session.Liveness, len(refs))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.core == nil || !l.core.Serving() {
		return nil
	}
	for i, ref := range refs {
		list[i] = l.core.keeper.Liveness(ref)
	}
	return list
}
