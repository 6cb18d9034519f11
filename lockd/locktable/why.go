package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Obstacle is what keeps a request from being granted.
type Obstacle = locktypes.Obstacle

// The obstacles.
const (
	NoObstacle    = locktypes.NoObstacle
	NoGrants      = locktypes.NoGrants
	OtherKind     = locktypes.OtherKind
	HeldByOthers  = locktypes.HeldByOthers
	DelayedByLoss = locktypes.DelayedByLoss
	OthersFirst   = locktypes.OthersFirst
)

// Why tells what would keep a request that came now from being granted.
type Why struct {
	Obstacle  Obstacle
	Until     time.Duration // cluster time at which it ends at the latest; 0: not known
	Elsewhere []string      // of OthersFirst: other names that the first of them waits for
}

// Why asks what the request would be asked for its first name. It changes nothing.
func (t *Table) Why(a *Acquire) Why {
	l := t.locks[a.Names[0]]
	at := placeOf(a.Priority, t.index+1)
	switch {
	case t.clock < t.embargo:
		return Why{Obstacle: NoGrants, Until: t.embargo}
	case l == nil || !t.exists(l):
		return Why{Obstacle: NoObstacle}
	case !l.is(a.Limit):
		return Why{Obstacle: OtherKind}
	case t.admits(l, a, at):
		return Why{Obstacle: NoObstacle}
	case !t.holders(l).admits(a.Mode, l.limit, int(max(a.Count, 1))):
		return t.heldUntil(l)
	}
	return Why{Obstacle: OthersFirst, Elsewhere: t.elsewhere(l, a.Mode, at)}
}

// heldUntil tells whether somebody holds the lock, or only the lock-delay of a hold that was lost keeps it taken.
func (t *Table) heldUntil(l *lock) Why {
	why := Why{Obstacle: DelayedByLoss}
	look := func(h *hold) {
		if !t.blocks(h) {
			return
		}
		x := h.more()
		until := x.until // of a lease, or of nobody's hold
		if t.valid(h) {
			why.Obstacle = HeldByOthers
		} else if x.nobody == NotEnded {
			until = t.takenUntil(h)
		}
		if h.client != nil && t.valid(h) {
			until = Forever // as long as its session lives
		}
		why.Until = max(why.Until, until)
	}
	if l.shared == nil {
		look(l.sole)
	} else {
		for h := range l.shared.holders.all {
			look(h)
		}
	}
	if why.Until == Forever {
		why.Until = 0
	}
	return why
}

// elsewhere returns the other names that the first waiter in the way of a request waits for.
func (t *Table) elsewhere(l *lock, mode Mode, at place) (names []string) {
	w := l.shared.queue.first()
	if mode == Shared {
		w = l.shared.queue.firstWriter()
	}
	if w == nil || w.place > at {
		return nil
	}
	for _, other := range w.locks {
		if other != l && !other.shared.admits(w) {
			names = append(names, other.name)
		}
	}
	return names
}
