package shed

import (
	"container/list"
	"sync"
	"time"
)

// maxShedWait is the wait after which a shedding gate rejects a request.
const maxShedWait = 200 * time.Millisecond

// A Gate selects the waiting requests to reject. It is safe for concurrent use.
type Gate struct {
	maxWaiting int

	mu       sync.Mutex // guards the fields below, and all lanes and waiters
	waiters  list.List  // of all lanes, oldest first
	largest  *source    // the source with the most waiters, as of its last request; may be nil
	inFlight int        // in all lanes
	detector detector
	decided  []*waiter // to be woken by unlock
}

// NewGate returns a gate at which up to maxWaiting requests can wait.
func NewGate(maxWaiting int) *Gate { return &Gate{maxWaiting: maxWaiting} }

// unlock releases g.mu, and wakes the waiters that were admitted or rejected.
func (g *Gate) unlock() {
	decided := g.decided
	g.decided = nil
	g.mu.Unlock()
	for _, w := range decided {
		close(w.decided)
	}
}

// addLocked queues w. A full gate rejects the newest request of the largest source, so that a flood
// leaves room for other sources.
func (g *Gate) addLocked(key any, w *waiter) {
	w.inGate = g.waiters.PushBack(w)
	w.lane.queue.push(key, w)
	if g.largest == nil || w.source.waiters.Len() >= g.largest.waiters.Len() {
		g.largest = w.source
	}
	if g.waiters.Len() > g.maxWaiting {
		g.decideLocked(valueOf[waiter](g.largest.waiters.Back()), nil)
	}
}

// decideLocked ends the wait of w. A nil ticket rejects it.
func (g *Gate) decideLocked(w *waiter, ticket *Ticket) {
	g.waiters.Remove(w.inGate)
	w.lane.queue.remove(w)
	w.ticket = ticket
	g.decided = append(g.decided, w)
	if ticket == nil {
		g.detector.dropped++
	}
}

// shedLocked rejects the excess of a lasting overload. It runs only when the cluster has completed
// a request, so an election or a stall rejects nothing.
func (g *Gate) shedLocked(now time.Time, completed *Ticket) {
	s := sample{
		pending: g.waiters.Len() + g.inFlight,
		wait:    now.Sub(completed.start),
	}
	s.hasQueue = g.waiters.Len() > 0 || s.wait > completed.lane.limit.target()
	if oldest := g.waiters.Front(); oldest != nil {
		s.wait = max(s.wait, now.Sub(valueOf[waiter](oldest).since))
	}
	g.detector.observe(now, s)
	if !g.detector.isShedding(now) {
		return
	}
	for e := g.waiters.Front(); e != nil; {
		w := valueOf[waiter](e)
		if now.Sub(w.since) < maxShedWait {
			return
		}
		e = e.Next()
		// A source keeps its share of the next commit, which can take longer than maxShedWait.
		if share := w.lane.inFlight / len(w.lane.queue.sources); w.source.waiters.Len() > share {
			g.decideLocked(w, nil)
			g.detector.keepShedding(now)
		}
	}
}
