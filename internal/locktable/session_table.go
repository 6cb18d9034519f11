package locktable

import (
	"slices"

	"github.com/lockd/lockd/session"
)

// sessionTable extends [session.Table] with the orders and totals that span all sessions.
// Those are derived from the records and are not stored.
type sessionTable struct {
	*session.Table[holdings]
	byIndex     orderedList[holdings]   // the same sessions, ordered by index
	revocations orderedList[revocation] // the revocations of all sessions, by entry index
	queued      int                     // number of queued waiters of all sessions
	// memberRequests is the number of those waiters that are requests of pool members.
	memberRequests int
}

// open returns the session with the ID in cmd. If there is none, it creates one at the given entry
// index.
func (s *sessionTable) open(index uint64, cmd *Open) (c *clientSession, created bool) {
	c, created = s.Open(index, cmd.ID, cmd.TTL, cmd.Grace, slices.Clone(cmd.Metadata))
	if created {
		c.Held.session = c
		s.byIndex.push(index, &c.Held)
	}
	return c, created
}

// forget removes c, which must be the oldest ended session.
func (s *sessionTable) forget(c *clientSession) {
	s.byIndex.remove(c.Ref().Index)
	s.Forget()
}

// buildOrder orders the sessions that were loaded from a checkpoint.
func (s *sessionTable) buildOrder() {
	for c := range s.All() {
		s.byIndex.push(c.Ref().Index, &c.Held)
	}
}

// addQueued adds delta to the number of queued waiters of w's session.
func (s *sessionTable) addQueued(w *waiter, delta int) {
	w.session.Held.queued += delta
	s.queued += delta
	if w.extras().member != 0 {
		s.memberRequests += delta
	}
}

// addRevocation adds a revocation to a session. Its index must be the highest so far.
func (s *sessionTable) addRevocation(c *clientSession, r *revocation) {
	c.Held.revocations = append(c.Held.revocations, r)
	s.revocations.push(r.Index, r)
}

// removeOldestRevocation removes and returns the oldest revocation of a session.
func (s *sessionTable) removeOldestRevocation(c *clientSession) *revocation {
	r := c.Held.revocations[0]
	c.Held.revocations[0] = nil
	c.Held.revocations = c.Held.revocations[1:]
	if len(c.Held.revocations) == 0 {
		c.Held.revocations = nil
	}
	s.revocations.remove(r.Index)
	return r
}
