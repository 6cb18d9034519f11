package fairqueue

// quantum is the cost that a flow or group may dequeue before the next one is served.
const quantum = 16 << 10

// roundRobin holds waiting items, and returns them in round-robin order among groups and among the
// flows of each group. The zero value is empty.
type roundRobin[T any] struct {
	activeGroups []*group[T]          // groups with waiting items, in round-robin order
	groups       map[string]*group[T] // the active groups by name
}

// group is a set of flows that have waiting items and share one quantum.
type group[T any] struct {
	name        string
	flows       []*fifo[T] // in round-robin order
	quantumUsed int        // part of the current quantum that has been used
}

// fifo holds the items of one flow that wait in one roundRobin.
type fifo[T any] struct {
	items       []item[T]
	quantumUsed int // part of the current quantum that has been used
}

type item[T any] struct {
	Ticket[T]
	value T
	group string
}

func (r *roundRobin[T]) isEmpty() bool { return len(r.activeGroups) == 0 }

// push appends an item to f, which must not be used with another roundRobin.
func (r *roundRobin[T]) push(f *fifo[T], it item[T]) {
	if len(f.items) == 0 {
		g := r.groups[it.group]
		if g == nil {
			if r.groups == nil {
				r.groups = make(map[string]*group[T])
			}
			g = &group[T]{name: it.group}
			r.groups[it.group] = g
			r.activeGroups = append(r.activeGroups, g)
		}
		g.flows = append(g.flows, f)
	}
	f.items = append(f.items, it)
}

// pop removes and returns the next item. It panics if there is none.
func (r *roundRobin[T]) pop() item[T] {
	g := r.activeGroups[0]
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
		delete(r.groups, g.name)
		r.activeGroups = dropFirst(r.activeGroups)
	case g.quantumUsed >= quantum:
		g.quantumUsed = 0
		r.activeGroups = append(dropFirst(r.activeGroups), g)
	}
	return next
}

// dropFirst returns s[1:]. It zeroes the first element so that it can be garbage collected.
func dropFirst[E any](s []E) []E {
	var zero E
	s[0] = zero
	return s[1:]
}
