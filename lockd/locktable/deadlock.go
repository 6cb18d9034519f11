package locktable

import (
	"slices"

	"github.com/lockd/lockd/session"
)

// This file detects requests that would wait forever.
//
// A request depends on the conflicting holders of its locks and on the conflicting waiters ahead of
// it. A hold depends on its children: the holds and waits that name it as their parent. A request
// is deadlocked if its dependencies lead back to it. With slots a cycle is not sufficient, because
// any holder that can proceed may free a slot, so the search also determines which nodes are stuck.
//
// The search in this file serves cluster versions 3 and 4 and must keep their results. It does not
// add to Cost.Steps, which would change what else an entry has room for. Later versions use
// cycle.go.

// edgesMax limits the dependencies that a search follows. Beyond it, the request is queued.
const edgesMax = 10_000

// node is a wait or a hold.
type node struct {
	wait *wait
	hold *hold
}

// deadlocks is a search for what a request depends on.
type deadlocks struct {
	t       *Table
	request *wait
	queued  bool // it stands in its queues; else it is about to

	edges   int
	slots   bool // a dependency was on a slot
	reached map[node]bool
	order   []dependency
	seen    map[*lock]seenPlaces
	stuck   map[node]bool // nil: as good as all that were reached
}

// seenPlaces is up to where the dependencies of a lock are known already.
type seenPlaces struct{ all, writers place }

// dependency is a node that something depends on.
type dependency struct {
	node
	from int   // what depends on it, in order; -1: the request
	at   *lock // where a wait depends on it; nil: a hold depends on its child
}

// closesCycle returns the cycle that queuing the request would close, or nil. Other requests can
// depend on a new one only if it has a parent or overtakes them.
func (t *Table) closesCycle(c *client, a *Acquire) []Waits {
	if a.Parent == 0 && len(t.children) == 0 {
		return nil // waits depend only on earlier waits and on holds, so a cycle needs a parent
	}
	if !t.overtakes(a.Priority) && t.parentUncontended(c, a.Parent) {
		return nil
	}
	if t.version >= VersionMinHold {
		return (&cycleSearch{t: t, request: t.pendingWait(c, a)}).find()
	}
	return (&deadlocks{t: t, request: t.pendingWait(c, a)}).find()
}

// overtakes reports whether a new request of this priority would be ahead of a waiter in t.found.
func (t *Table) overtakes(priority uint8) bool {
	return priority > 0 && slices.ContainsFunc(t.found, func(l *lock) bool {
		return l != nil && l.shared != nil && l.shared.queue.after(placeOf(priority, t.index)) != nil
	})
}

// parentUncontended is nobodyWaitsFor with the limit and the step accounting of the cluster
// version.
func (t *Table) parentUncontended(c *client, parent uint64) bool {
	if t.version < VersionMinHold {
		uncontended, _ := t.nobodyWaitsFor(c, parent, EntryRecordsMax)
		return uncontended
	}
	uncontended, steps := t.nobodyWaitsFor(c, parent, maxParentScan)
	t.cost.Steps += steps
	return uncontended
}

// pendingWait returns the wait that the request would be for t.found, without queuing it.
func (t *Table) pendingWait(c *client, a *Acquire) *wait {
	return &wait{
		place: placeOf(a.Priority, t.index), client: c, seq: a.Seq, owner: a.Owner, locks: t.found, mode: a.Mode,
		count: a.Count, extra: newWaitExtra(waitExtra{parent: a.Parent}), meta: a.Metadata,
	}
}

// nobodyWaitsFor reports whether the session's hold with this token and all its ancestors have no
// waiters and hold none of t.found. That is the usual case, and it rules out a cycle through the
// parent. It checks at most limit of the newest holds, and returns the number of steps taken.
func (t *Table) nobodyWaitsFor(c *client, token uint64, limit int) (uncontended bool, steps int) {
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
			token = h.steered().parent
		}
		h = h.prev
	}
	return true, steps
}

// find returns how the request waits for itself.
func (d *deadlocks) find() []Waits {
	last := d.search()
	if last >= 0 && d.slots {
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

// search follows the dependencies until they lead back to the request, and returns the last one. It returns -1 if they do not, or there are too many.
func (d *deadlocks) search() (found int) {
	d.reached, d.order, d.seen, found = make(map[node]bool), nil, make(map[*lock]seenPlaces), -1
	d.follow(-1, d.request)
	for i := 0; i < len(d.order); i++ {
		if d.edges > edgesMax {
			return -1
		}
		n := d.order[i].node
		if n.wait == d.request {
			if found = i; !d.slots || d.stuck != nil {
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

func (d *deadlocks) reach(next dependency) {
	d.edges++
	if d.reached[next.node] || d.stuck != nil && !d.stuck[next.node] || d.ends(next.node) {
		return
	}
	d.reached[next.node] = true
	d.order = append(d.order, next)
}

// ends reports whether a node is over, or ends by itself, though its record is still there: its session is dead, or its time is up.
func (d *deadlocks) ends(n node) bool {
	if n.hold != nil {
		return !d.t.valid(n.hold)
	}
	return n.wait != d.request && !d.t.waiting(n.wait)
}

// follow reaches whatever keeps a wait up.
func (d *deadlocks) follow(from int, w *wait) {
	for _, l := range w.locks {
		if l == nil {
			continue // nobody uses it
		}
		seen := d.seen[l]
		if w.place <= seen.all || w.mode == Shared && w.place <= seen.writers {
			continue
		}
		d.slots = d.slots || w.mode == Slot
		for n := range d.blockers(w, l) {
			if d.reach(dependency{node: n, from: from, at: l}); d.edges > edgesMax {
				return
			}
		}
		if w.mode == Shared {
			seen.writers = w.place
		} else {
			seen.all = w.place
		}
		d.seen[l] = seen
	}
}

// blockers iterates over the holds and waits that block w at one of its locks, with their widths.
// It does not visit the readers ahead of a reader, because edgesMax would not limit that work.
func (d *deadlocks) blockers(w *wait, l *lock) func(yield func(node, int) bool) {
	return func(yield func(node, int) bool) {
		excludes := func(mode Mode) bool { return w.mode != Shared || mode == Exclusive }
		if l.shared == nil {
			yield(node{hold: l.sole}, 1)
			return
		}
		for h := range l.shared.holders.all {
			if !excludes(h.mode) {
				break // all holders are readers
			}
			if !yield(node{hold: h}, h.width()) {
				return
			}
		}
		if r := d.request; !d.queued && r != w && r.place < w.place && excludes(r.mode) && r.waitsFor(l) && !yield(node{wait: r}, r.width()) {
			return
		}
		for level := range l.shared.queue.levels {
			conflicting := &level.line
			if w.mode == Shared {
				conflicting = &level.writers
			}
			for before := range conflicting.all {
				if before.place >= w.place || !yield(node{wait: before}, before.width()) {
					return
				}
			}
		}
	}
}

// childrenOf returns what has to be over before a hold is released. A lease may be released by anybody.
func (d *deadlocks) childrenOf(h *hold) []node {
	if h.client == nil {
		return nil
	}
	if n := len(d.t.children[h.token]); n > edgesMax {
		d.edges += n
		return nil
	}
	children := d.t.children.of(h.token)
	if !d.queued && d.request.more().parent == h.token {
		children = append(children, node{wait: d.request})
	}
	return children
}

// findStuck works out who of those that were reached can go on, step by step, and reports whether the request cannot.
func (d *deadlocks) findStuck() bool {
	d.stuck = map[node]bool{{wait: d.request}: true}
	for _, n := range d.order {
		d.stuck[n.node] = true
	}
	steps := 0
	for changed := true; changed; {
		changed = false
		for _, next := range slices.Backward(d.order) { // what is reached last tends to depend on nothing
			n := next.node
			if steps += len(d.order); steps > 10*edgesMax {
				return false
			}
			if d.stuck[n] && !d.stays(n) {
				d.stuck[n], changed = false, true
			}
		}
	}
	return d.stuck[node{wait: d.request}]
}

// stays reports whether a node is stuck as long as those are that count so.
func (d *deadlocks) stays(n node) bool {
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
func cycleThrough(request *wait, order []dependency, last int) (steps []Waits) {
	for i := last; i >= 0; i = order[i].from {
		at := order[i]
		if at.at == nil {
			continue
		}
		w := request
		if at.from >= 0 {
			w = order[at.from].wait
		}
		steps = append(steps, Waits{Session: w.client.Life(), Owner: w.owner, Name: at.at.name, Metadata: metadataOf(w.meta, w.client)})
	}
	slices.Reverse(steps)
	return steps
}

// blockedByLimit returns a cycle that one of the lock's waiters is on with the current number of
// slots, or nil.
func (t *Table) blockedByLimit(l *lock) []Waits {
	if t.version >= VersionMinHold {
		return t.cycleAtLimit(l)
	}
	edges := 0
	for w := range l.shared.queue.all {
		d := &deadlocks{t: t, request: w, queued: true, edges: edges}
		if cycle := d.find(); cycle != nil {
			return cycle
		}
		if edges = d.edges; edges > edgesMax {
			return nil
		}
	}
	return nil
}

// Waits is one step of a deadlock: who waits for what. Whoever is next in the list has it, or stands before him; after the last comes the first.
type Waits struct {
	Session  session.Life
	Owner    uint64
	Name     string
	Metadata []byte
}
