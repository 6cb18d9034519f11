package history

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Window is how far back waits are summed up, and to the begin of that minute.
const Window = 5 * time.Minute

const (
	waitsMost = 2048 // locks
	several   = 8    // of which the cheapest makes room for another one
)

// Waits is what waiting for a lock has cost within the Window.
type Waits struct {
	Name    string
	Waited  time.Duration // of all who waited, added up, also of those who still do
	Longest time.Duration // wait that has ended
	Granted int           // how often it was granted since the first of these waits
}

// waits sums up what waiting cost, for the locks that it cost most.
type waits struct{ names[queue] }

// queue is what is known of a lock that others wait for, or did.
type queue struct {
	minutes
	from time.Duration // its holds are known since then
}

// cost returns what waiting cost within the Window.
func (q *queue) cost() Minute { return q.sum(int(Window / time.Minute)) }

// add makes an entry for a lock that has none. Before, nobody waited for it.
func (w *waits) add(name string, now time.Duration) *queue {
	if len(w.byName) == waitsMost {
		w.makeRoom(now)
	}
	e := w.names.add(name)
	e.value.at = now
	return &e.value
}

// makeRoom forgets the one that cost least of those that were longest unused: a lock that is stuck is among them, and is to stay.
func (w *waits) makeRoom(now time.Duration) {
	var cheapest *entry[queue]
	least := time.Duration(0)
	for range several {
		e := w.use(w.longestUnused().name)
		e.value.advance(now)
		if cost := e.value.cost().Waited; cheapest == nil || cost < least {
			cheapest, least = e, cost
		}
	}
	w.remove(cheapest)
}

// top returns what cost most, at most so many.
func (w *waits) top(now time.Duration, most int) []Waits {
	var all []Waits
	for name, e := range w.byName {
		q := e.value
		q.advance(now)
		if s := q.cost(); s.Waited > 0 {
			all = append(all, Waits{Name: name, Waited: s.Waited, Longest: s.Longest, Granted: s.Granted})
		}
	}
	slices.SortFunc(all, func(a, b Waits) int { return cmp.Or(cmp.Compare(b.Waited, a.Waited), strings.Compare(a.Name, b.Name)) })
	return all[:min(len(all), most)]
}
