package fairqueue

import (
	"sync"
	"sync/atomic"
	"time"
)

// Costs are measured in bytes. The cost of an item is its size plus itemOverhead.
const (
	maxInFlight  = 2 << 20 // total cost in flight at which new items have to wait
	itemOverhead = 256
)

const (
	// maxBypassItems is the number of outstanding items up to which a flow bypasses the window.
	maxBypassItems = 16
	// maxLightItems is the number of outstanding items up to which a flow counts as light. It
	// exceeds maxBypassItems, so that the items that accumulate during a stall do not make a flow
	// heavy.
	maxLightItems = minWindow
	// activityPeriod is how long a flow stays heavy after it has exceeded maxLightItems, and how
	// long a light flow counts as active after its last item.
	activityPeriod = time.Second
)

// Queue is a fair queue of items of type T. It is safe for concurrent use.
type Queue[T any] struct {
	dispatch func(T, Ticket[T])
	base     atomic.Int64 // a time.Duration; see SetBaseLatency

	mu       sync.Mutex    // guards the fields below and all flows
	window   window        // the first limit
	backlog  roundRobin[T] // items that wait for the window
	bypassed int           // number of items that have bypassed the window and are not done
	inFlight int           // total cost of the items that are dispatched but not done
	ready    roundRobin[T] // items that wait for inFlight to drop below maxInFlight
	now      time.Time     // arrival time of the latest item
	// light holds the last two distinct light flows, newest first. The newest may turn out to be
	// the start of a burst.
	light        [2]activity[T]
	lightWaiters int  // number of light flows with items in the backlog
	dispatching  bool // a call to dispatchLocked is in progress
	stopped      bool
}

// Flow holds the waiting items of one producer, which are dispatched in FIFO order. The zero value
// is an empty flow. A Flow must be used with only one [Queue].
type Flow[T any] struct {
	backlog, ready fifo[T]
	outstanding    int // number of items that were pushed but are not done
	heavyUntil     time.Time
	isLightWaiter  bool // the flow counts toward Queue.lightWaiters
}

// activity records that a light flow counts as active until the given time.
type activity[T any] struct {
	flow  *Flow[T] // nil for items that bypassed the queue
	until time.Time
}

// Ticket records the capacity that a dispatched item occupies. The zero value occupies none.
type Ticket[T any] struct {
	flow     *Flow[T]
	cost     int
	inWindow bool
}

// New returns a queue that passes its items to dispatch. The callback must not block, but it may
// call [Queue.Done].
func New[T any](dispatch func(T, Ticket[T])) *Queue[T] { return &Queue[T]{dispatch: dispatch} }

// Push adds an item of size bytes, which arrived at the given time, to a flow in the named group.
// It dispatches the item immediately if the limits allow it. Every item requires a call to
// [Queue.Done] with its ticket.
func (q *Queue[T]) Push(group string, flow *Flow[T], value T, size int, now time.Time) {
	it := item[T]{value: value, group: group, flow: flow, cost: size + itemOverhead}
	q.mu.Lock()
	q.now = now
	q.recordActivityLocked(flow)
	switch {
	case flow.outstanding <= maxBypassItems && len(flow.backlog.items) == 0:
		q.bypassed++
	case q.backlog.isEmpty() && q.admitLocked():
		it.inWindow = true
	default:
		q.backlog.push(&flow.backlog, it)
		q.updateWaiterLocked(flow)
		q.mu.Unlock()
		return
	}
	// The item that dispatchLocked is dispatching may be an earlier item of this flow.
	if q.dispatching || !q.ready.isEmpty() || !q.hasCapacityLocked() {
		q.ready.push(&flow.ready, it)
		q.mu.Unlock()
		return
	}
	q.inFlight += it.cost
	q.mu.Unlock()
	q.dispatch(value, it.Ticket)
}

// Bypassed reports that a batch of n items was dispatched without this queue at the given time. A
// small batch counts as the activity of a light flow.
func (q *Queue[T]) Bypassed(n int, now time.Time) {
	if n > maxBypassItems {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.markLightLocked(nil, now)
}

// recordActivityLocked records that a flow has a new item.
func (q *Queue[T]) recordActivityLocked(flow *Flow[T]) {
	flow.outstanding++
	switch {
	case flow.outstanding > maxLightItems:
		flow.heavyUntil = q.now.Add(activityPeriod)
		if q.light[0].flow == flow { // its earlier items were only the start of a burst
			q.light = [2]activity[T]{q.light[1]}
		}
	case !q.now.Before(flow.heavyUntil):
		q.markLightLocked(flow, q.now)
	}
}

func (q *Queue[T]) markLightLocked(flow *Flow[T], now time.Time) {
	if q.light[0].flow != flow {
		q.light[1] = q.light[0]
	}
	q.light[0] = activity[T]{flow, now.Add(activityPeriod)}
}

// updateWaiterLocked updates lightWaiters after the backlog of a flow has changed.
func (q *Queue[T]) updateWaiterLocked(flow *Flow[T]) {
	if flow.isLightWaiter {
		q.lightWaiters--
	}
	flow.isLightWaiter = len(flow.backlog.items) > 0 && !q.now.Before(flow.heavyUntil)
	if flow.isLightWaiter {
		q.lightWaiters++
	}
}

// SetBaseLatency reports the latency of a commit without a queue. The window follows it at once,
// whereas its own measurements take seconds to follow a cluster that slows down.
func (q *Queue[T]) SetBaseLatency(d time.Duration) { q.base.Store(int64(d)) }

// admitLocked adds an item to the window if there is capacity, and reports whether it did.
func (q *Queue[T]) admitLocked() bool {
	q.window.base = time.Duration(q.base.Load())
	if q.window.base >= maxLatency {
		q.window.admitUnlimited()
		return true
	}
	// A light flow must not lose its share by waiting, or batches would shrink as the load peaks.
	atLeast := max(q.bypassed, maxBypassItems*q.lightWaiters)
	return q.stopped || q.window.admit(q.now.Before(q.light[0].until), atLeast)
}

func (q *Queue[T]) hasCapacityLocked() bool { return q.stopped || q.inFlight < maxInFlight }

// Done reports that a dispatched item has completed, and dispatches waiting items in its place.
// The latency of an item that was not committed does not affect the size of the window.
func (q *Queue[T]) Done(t Ticket[T], committed bool) {
	if t.flow == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= t.cost
	t.flow.outstanding--
	if t.inWindow {
		q.window.release(committed)
	} else {
		q.bypassed--
	}
	if !q.backlog.isEmpty() {
		q.window.measureIfDue(q.now)
	}
	q.dispatchLocked()
}

// Stop removes the limits, so that all waiting and future items are dispatched immediately.
func (q *Queue[T]) Stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
	q.dispatchLocked()
}

// dispatchLocked dispatches waiting items while there is capacity. It releases the mutex around
// each call to dispatch.
func (q *Queue[T]) dispatchLocked() {
	if q.dispatching { // prevents recursion when dispatch calls Done
		return
	}
	q.dispatching = true
	for next, ok := q.nextLocked(); ok; next, ok = q.nextLocked() {
		q.inFlight += next.cost
		q.mu.Unlock()
		q.dispatch(next.value, next.Ticket)
		q.mu.Lock()
	}
	q.dispatching = false
}

// nextLocked removes and returns the next waiting item that passes both limits.
func (q *Queue[T]) nextLocked() (next item[T], ok bool) {
	for !q.backlog.isEmpty() && q.admitLocked() {
		it := q.backlog.pop()
		q.updateWaiterLocked(it.flow)
		it.inWindow = true
		if q.ready.isEmpty() && q.hasCapacityLocked() {
			return it, true
		}
		q.ready.push(&it.flow.ready, it)
	}
	if q.ready.isEmpty() || !q.hasCapacityLocked() {
		return next, false
	}
	return q.ready.pop(), true
}
