package locktable

import (
	"slices"

	"github.com/lockd/lockd/session"
)

// This file detects requests that would wait forever.
//
// A request depends on the conflicting holders of its locks and on the conflicting waiters ahead of
// it. A hold depends on its children, which are the holds and waits that name it as their parent. A
// request is deadlocked if its dependencies lead back to it. With slots a cycle is not sufficient,
// because any holder that can proceed may free a slot, so the search also determines which nodes
// are stuck.
//
// The search in this file serves cluster versions 3 and 4 and must keep their results. It does not
// add to Cost.Steps, because that would change the budget that remains for the rest of the entry.
// Later versions use cycle.go.

// maxEdges is the maximum number of dependencies that a search follows. If the search exceeds it,
// the request is queued.
const maxEdges = 10_000

// node is a vertex of the dependency graph. Exactly one of its fields is set.
type node struct {
	wait *wait
	hold *hold
}

// legacySearch is the deadlock search of cluster versions 3 and 4.
type legacySearch struct {
	t       *Table
	request *wait
	queued  bool // the request is already in its queues

	edges    int
	sawSlots bool // the search followed a dependency on a semaphore
	reached  map[node]bool
	order    []dependency
	seen     map[*lock]visitedPositions
	stuck    map[node]bool // restricts the search if not nil
}

// visitedPositions records the queue positions up to which a search has followed all waiters of a
// lock and its exclusive waiters.
type visitedPositions struct{ all, writers position }

// dependency is a node together with the edge by which the search reached it.
type dependency struct {
	node
	from int   // index of the dependent node in the search order; -1 for the request
	lock *lock // lock on which the dependent wait is blocked; nil for the child of a hold
}

// findCycle returns the cycle that queuing the request would close, or nil. Other requests can
// depend on a new one only if it has a parent or overtakes them.
func (t *Table) findCycle(c *clientSession, a *Acquire) []DeadlockStep {
	if a.Parent == 0 && len(t.children) == 0 {
		// Waits depend only on earlier waits and on holds, so a cycle requires a parent.
		return nil
	}
	if !t.overtakes(a.Priority) && t.parentUncontended(c, a.Parent) {
		return nil
	}
	if t.version >= VersionMinHold {
		return (&cycleSearch{t: t, request: t.pendingWait(c, a)}).find()
	}
	return (&legacySearch{t: t, request: t.pendingWait(c, a)}).find()
}

// overtakes reports whether a new request of this priority would be ahead of a waiter in t.found.
func (t *Table) overtakes(priority uint8) bool {
	return priority > 0 && slices.ContainsFunc(t.found, func(l *lock) bool {
		return l != nil && l.shared != nil && l.shared.queue.after(makePosition(priority, t.index)) != nil
	})
}

// parentUncontended calls ancestorsUncontended with the limit and the step accounting of the
// cluster version.
func (t *Table) parentUncontended(c *clientSession, parent uint64) bool {
	if t.version < VersionMinHold {
		uncontended, _ := t.ancestorsUncontended(c, parent, MaxEntryRecords)
		return uncontended
	}
	uncontended, steps := t.ancestorsUncontended(c, parent, maxParentScan)
	t.cost.Steps += steps
	return uncontended
}

// pendingWait returns a wait for the request and the locks in t.found, without queuing it.
func (t *Table) pendingWait(c *clientSession, a *Acquire) *wait {
	return &wait{
		pos: makePosition(a.Priority, t.index), session: c, seq: a.Seq, owner: a.Owner, locks: t.found, mode: a.Mode,
		count: a.Count, extra: newWaitExtra(waitExtra{parent: a.Parent}), metadata: a.Metadata,
	}
}

// ancestorsUncontended reports whether the session's hold with this token and all its ancestors
// have no waiters and hold none of t.found. That is the usual case, and it rules out a cycle
// through the parent. It checks at most limit of the newest holds, and returns the number of steps
// taken.
func (t *Table) ancestorsUncontended(c *clientSession, token uint64, limit int) (uncontended bool, steps int) {
	h := c.Held.lastHold
	for n := 0; token != 0; n++ {
		if h == nil || h.token < token || n == limit {
			return false, steps
		}
		if steps++; h.token == token {
			for l := range h.locks {
				if steps++; l.shared != nil && l.shared.queue.len() > 0 || slices.Contains(t.found, l) {
					return false, steps
				}
			}
			token = h.details().parent
		}
		h = h.prev
	}
	return true, steps
}

// find returns the cycle through the request, or nil.
func (d *legacySearch) find() []DeadlockStep {
	last := d.search()
	if last >= 0 && d.sawSlots {
		if !d.findStuck() {
			return nil
		}
		last = d.search()
	}
	if last < 0 {
		return nil
	}
	return cycleThrough(d.request, d.order, last)
}

// search follows dependencies breadth first. It returns the index in d.order of the dependency that
// leads back to the request, or -1 if there is none or the search exceeds maxEdges.
func (d *legacySearch) search() (found int) {
	d.reached, d.order, d.seen, found = make(map[node]bool), nil, make(map[*lock]visitedPositions), -1
	d.follow(-1, d.request)
	for i := 0; i < len(d.order); i++ {
		if d.edges > maxEdges {
			return -1
		}
		n := d.order[i].node
		if n.wait == d.request {
			if found = i; !d.sawSlots || d.stuck != nil {
				return found
			}
			continue
		}
		if n.wait != nil {
			d.follow(i, n.wait)
			continue
		}
		for _, child := range d.childrenOf(n.hold) {
			d.reach(dependency{node: child, from: i})
		}
	}
	return found
}

func (d *legacySearch) reach(next dependency) {
	d.edges++
	if d.reached[next.node] || d.stuck != nil && !d.stuck[next.node] || d.isObsolete(next.node) {
		return
	}
	d.reached[next.node] = true
	d.order = append(d.order, next)
}

// isObsolete reports whether the node blocks no request permanently even though its record still
// exists, because its session has ended or its deadline has passed.
func (d *legacySearch) isObsolete(n node) bool {
	if n.hold != nil {
		return !d.t.isValid(n.hold)
	}
	return n.wait != d.request && !d.t.isWaiting(n.wait)
}

// follow reaches the nodes that block w.
func (d *legacySearch) follow(from int, w *wait) {
	for _, l := range w.locks {
		if l == nil {
			continue // The lock is not in use.
		}
		seen := d.seen[l]
		if w.pos <= seen.all || w.mode == Shared && w.pos <= seen.writers {
			continue
		}
		d.sawSlots = d.sawSlots || w.mode == Slot
		for n := range d.blockers(w, l) {
			if d.reach(dependency{node: n, from: from, lock: l}); d.edges > maxEdges {
				return
			}
		}
		if w.mode == Shared {
			seen.writers = w.pos
		} else {
			seen.all = w.pos
		}
		d.seen[l] = seen
	}
}

// blockers iterates over the holds and waits that block w on one of its locks, with their widths.
// It does not visit the readers ahead of a reader, because maxEdges would not limit that work.
func (d *legacySearch) blockers(w *wait, l *lock) func(yield func(node, int) bool) {
	return func(yield func(node, int) bool) {
		excludes := func(mode Mode) bool { return w.mode != Shared || mode == Exclusive }
		if l.shared == nil {
			yield(node{hold: l.sole}, 1)
			return
		}
		for h := range l.shared.holders.all {
			if !excludes(h.mode) {
				break // All holders are readers.
			}
			if !yield(node{hold: h}, h.width()) {
				return
			}
		}
		if r := d.request; !d.queued && r != w && r.pos < w.pos && excludes(r.mode) &&
			r.waitsFor(l) && !yield(node{wait: r}, r.width()) {
			return
		}
		for level := range l.shared.queue.levels {
			conflicting := &level.orderedList
			if w.mode == Shared {
				conflicting = &level.writers
			}
			for ahead := range conflicting.all {
				if ahead.pos >= w.pos || !yield(node{wait: ahead}, ahead.width()) {
					return
				}
			}
		}
	}
}

// childrenOf returns the holds and waits that must end before h is released. It returns nil for a
// lease, because any client can release a lease.
func (d *legacySearch) childrenOf(h *hold) []node {
	if h.session == nil {
		return nil
	}
	if n := len(d.t.children[h.token]); n > maxEdges {
		d.edges += n
		return nil
	}
	children := d.t.children.sorted(h.token)
	if !d.queued && d.request.extras().parent == h.token {
		children = append(children, node{wait: d.request})
	}
	return children
}

// findStuck computes d.stuck and reports whether the request is stuck. It starts with all reached
// nodes stuck and removes those that can proceed until nothing changes.
func (d *legacySearch) findStuck() bool {
	d.stuck = map[node]bool{{wait: d.request}: true}
	for _, n := range d.order {
		d.stuck[n.node] = true
	}
	steps := 0
	for changed := true; changed; {
		changed = false
		for _, next := range slices.Backward(d.order) { // Later nodes tend to have no dependencies.
			n := next.node
			if steps += len(d.order); steps > 10*maxEdges {
				return false
			}
			if d.stuck[n] && !d.remainsStuck(n) {
				d.stuck[n], changed = false, true
			}
		}
	}
	return d.stuck[node{wait: d.request}]
}

// remainsStuck reports whether n is blocked by the nodes that are currently in d.stuck.
func (d *legacySearch) remainsStuck(n node) bool {
	if n.hold != nil {
		for _, child := range d.childrenOf(n.hold) {
			if d.stuck[child] {
				return true
			}
		}
		return false
	}
	w := n.wait
	for _, l := range w.locks {
		if l == nil {
			continue
		}
		taken := 0
		for blocker, width := range d.blockers(w, l) {
			if d.stuck[blocker] {
				taken += width
			}
		}
		if taken > 0 && (w.mode != Slot || !(tally{holders: taken}).admits(Slot, l.limit, w.width())) {
			return true
		}
	}
	return false
}

// cycleThrough returns the waits on the path from the request to order[last], in that order.
func cycleThrough(request *wait, order []dependency, last int) (steps []DeadlockStep) {
	for i := last; i >= 0; i = order[i].from {
		dep := order[i]
		if dep.lock == nil {
			continue
		}
		w := request
		if dep.from >= 0 {
			w = order[dep.from].wait
		}
		steps = append(steps, DeadlockStep{
			Session:  w.session.Ref(),
			Owner:    w.owner,
			Name:     dep.lock.name,
			Metadata: effectiveMetadata(w.metadata, w.session),
		})
	}
	slices.Reverse(steps)
	return steps
}

// findCycleAfterResize returns a deadlock cycle that includes one of the lock's waiters with the
// current number of slots, or nil. It selects the search by cluster version.
func (t *Table) findCycleAfterResize(l *lock) []DeadlockStep {
	if t.version >= VersionMinHold {
		return t.findLimitCycle(l)
	}
	edges := 0
	for w := range l.shared.queue.all {
		d := &legacySearch{t: t, request: w, queued: true, edges: edges}
		if cycle := d.find(); cycle != nil {
			return cycle
		}
		if edges = d.edges; edges > maxEdges {
			return nil
		}
	}
	return nil
}

// DeadlockStep describes one waiter in a deadlock cycle. The waiter in the next step holds the lock
// Name or is ahead in its queue. The last step is followed by the first.
type DeadlockStep struct {
	Session  session.Ref
	Owner    uint64
	Name     string
	Metadata []byte
}
