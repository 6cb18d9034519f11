package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Obstacle is the reason that a request cannot be granted.
type Obstacle = locktypes.Obstacle

// Obstacles. See [Table.Explain].
const (
	NoObstacle   = locktypes.NoObstacle
	Embargoed    = locktypes.Embargoed
	KindMismatch = locktypes.KindMismatch
	HeldByOthers = locktypes.HeldByOthers
	LockDelay    = locktypes.LockDelay
	WaitersAhead = locktypes.WaitersAhead
)

// Explanation describes why a new request cannot be granted immediately.
type Explanation struct {
	Obstacle Obstacle
	// Until is the cluster time by which the obstacle will end, or 0 if that is unknown.
	Until time.Duration
	// Elsewhere lists the other locks that the first conflicting waiter is blocked on. It is set
	// for WaitersAhead.
	Elsewhere []string
}

// Explain reports what currently prevents the request from acquiring the first lock that it names.
// It does not modify the table.
func (t *Table) Explain(a *Acquire) Explanation {
	l := t.locks.byName[a.Names[0]]
	pos := makePosition(a.Priority, t.entry.index+1)
	switch {
	case t.inEmbargo():
		return Explanation{Obstacle: Embargoed, Until: t.issuer.embargoEnd}
	case l == nil || !t.inUse(l):
		return Explanation{Obstacle: NoObstacle}
	case !t.matchesKind(l, a):
		return Explanation{Obstacle: KindMismatch}
	case t.admits(l, a, pos):
		return Explanation{Obstacle: NoObstacle}
	case !t.tallyHolders(l).admits(l, a.Mode, a.demand()):
		return t.explainHolders(l)
	}
	return Explanation{Obstacle: WaitersAhead, Elsewhere: t.otherBlockingLocks(l, a.Mode, pos)}
}

// LimitFor returns the number of slots that would apply to the request in the first lock that it
// names. The result is 0 if that lock is not a semaphore.
func (t *Table) LimitFor(a *Acquire) uint32 {
	l := t.locks.byName[a.Names[0]]
	if l == nil || l.limit == 0 {
		return 0
	}
	return l.lowestLimit(l.limits().union(limitSet{lowestOwn: a.Limit}))
}

// maxExplainedHolders is the number of holders up to which an explanation examines each of them.
const maxExplainedHolders = 100

// explainHolders reports whether the lock is blocked by a valid hold or only by the lock-delay of a
// lost hold, and until when.
func (t *Table) explainHolders(l *lock) Explanation {
	if t.countHolders(l) > maxExplainedHolders && t.newestHolder(l) != 0 {
		return Explanation{Obstacle: HeldByOthers}
	}
	result := Explanation{Obstacle: LockDelay}
	visit := func(h *hold) {
		if !t.blocks(h) {
			return
		}
		x := h.extras()
		until := x.expiresAt // end of the lease or lock-delay
		if t.isValid(h) {
			result.Obstacle = HeldByOthers
		} else if x.endReason == NotEnded {
			until = t.blockedUntil(h)
		}
		if h.session != nil && t.isValid(h) {
			until = Forever // The hold lasts as long as its session.
		}
		result.Until = max(result.Until, until)
	}
	if l.expanded == nil {
		visit(l.soleHold)
	} else {
		for h := range l.expanded.holders.all {
			visit(h)
		}
	}
	if result.Until == Forever {
		result.Until = 0
	}
	return result
}

// otherBlockingLocks finds the first waiter that conflicts with a request at position pos. It
// returns the names of the locks other than l that block that waiter.
func (t *Table) otherBlockingLocks(l *lock, mode Mode, pos position) (names []string) {
	w := l.expanded.queue.first()
	if mode == Shared {
		w = l.expanded.queue.firstWriter()
	}
	if w == nil || w.pos > pos {
		return nil
	}
	for _, other := range w.locks {
		if other != l && !other.expanded.admits(w) {
			names = append(names, other.name)
		}
	}
	return names
}
