package fairqueue

import "sync"

// Costs are measured in bytes. The cost of an item is its size plus itemOverhead.
const (
	maxInFlight  = 2 << 20  // total cost in flight at which new items have to wait
	quantum      = 64 << 10 // cost that a flow or group may dispatch before the next one is served
	itemOverhead = 256
)

// Queue is a fair queue of items of type T. It is safe for concurrent use.
type Queue[T any] struct {
	dispatch func(T)

	mu           sync.Mutex           // guards the fields below and all flows
	inFlight     int                  // total cost of the items that are dispatched but not done
	activeGroups []*group[T]          // groups with waiting items, in round-robin order
	groups       map[string]*group[T] // the active groups by name
	draining     bool                 // a call to drainLocked is in progress
	stopped      bool
}

// group is a set of flows that have waiting items and share one quantum.
type group[T any] struct {
	name        string
	flows       []*Flow[T] // in round-robin order
	quantumUsed int        // part of the current quantum that has been used
}

// Flow holds the waiting items of one producer, which are dispatched in FIFO order. The zero value
// is an empty flow. A Flow must be used with only one [Queue].
type Flow[T any] struct {
	items       []item[T]
	quantumUsed int // part of the current quantum that has been used
}

type item[T any] struct {
	value T
	cost  int
}

// New returns a queue that passes its items to dispatch. The callback must not block, but it may
// call [Queue.Done].
func New[T any](dispatch func(T)) *Queue[T] {
	return &Queue[T]{dispatch: dispatch, groups: make(map[string]*group[T])}
}

// Push adds an item of size bytes to a flow in the named group. It dispatches the item immediately
// if there is capacity and no other item is waiting. Every item requires a call to [Queue.Done].
func (q *Queue[T]) Push(groupName string, flow *Flow[T], value T, size int) {
	cost := size + itemOverhead
	q.mu.Lock()
	if len(q.activeGroups) == 0 && q.inFlight < maxInFlight || q.stopped {
		q.inFlight += cost
		q.mu.Unlock()
		q.dispatch(value)
		return
	}
	if len(flow.items) == 0 {
		g := q.groups[groupName]
		if g == nil {
			g = &group[T]{name: groupName}
			q.groups[groupName] = g
			q.activeGroups = append(q.activeGroups, g)
		}
		g.flows = append(g.flows, flow)
	}
	flow.items = append(flow.items, item[T]{value, cost})
	q.mu.Unlock()
}

// Done reports that a dispatched item has completed, and dispatches waiting items in its place.
// The size must be the one that was passed to [Queue.Push].
func (q *Queue[T]) Done(size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= size + itemOverhead
	q.drainLocked()
}

// Stop removes the limit, so that all waiting and future items are dispatched immediately.
func (q *Queue[T]) Stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
	q.drainLocked()
}

// drainLocked dispatches waiting items while there is capacity. It releases the mutex around each
// call to dispatch.
func (q *Queue[T]) drainLocked() {
	if q.draining { // prevents recursion when dispatch calls Done
		return
	}
	q.draining = true
	for len(q.activeGroups) > 0 && (q.inFlight < maxInFlight || q.stopped) {
		next := q.popLocked()
		q.inFlight += next.cost
		q.mu.Unlock()
		q.dispatch(next.value)
		q.mu.Lock()
	}
	q.draining = false
}

// popLocked removes and returns the next item in round-robin order.
func (q *Queue[T]) popLocked() item[T] {
	g := q.activeGroups[0]
	f := g.flows[0]
	next := f.items[0]
	f.items = dropFirst(f.items)
	f.quantumUsed += next.cost
	g.quantumUsed += next.cost
	switch {
	case len(f.items) == 0:
		f.items, f.quantumUsed = nil, 0
		g.flows = dropFirst(g.flows)
	case f.quantumUsed >= quantum:
		f.quantumUsed = 0
		g.flows = append(dropFirst(g.flows), f)
	}
	switch {
	case len(g.flows) == 0:
		delete(q.groups, g.name)
		q.activeGroups = dropFirst(q.activeGroups)
	case g.quantumUsed >= quantum:
		g.quantumUsed = 0
		q.activeGroups = append(dropFirst(q.activeGroups), g)
	}
	return next
}

// dropFirst returns s[1:]. It zeroes the first element so that it can be garbage collected.
func dropFirst[E any](s []E) []E {
	var zero E
	s[0] = zero
	return s[1:]
}
