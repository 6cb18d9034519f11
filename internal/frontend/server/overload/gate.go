package overload

import (
	"sync"
	"time"
)

const (
	// reserveDivisor determines the reserve, as a fraction of the limit. A light flow may use the
	// reserve instead of waiting, so a flood barely delays it.
	reserveDivisor = 4

	// maxLightRequests is the number of requests that a light flow may have in progress. A flood
	// slows down commits, so even the requests of a light client overlap.
	maxLightRequests = 8

	// crowdFactor is the number of waiting flows, as a multiple of the limit, above which a round
	// may take longer than callers wait.
	crowdFactor = 4

	// maxWaiting caps the requests of a flow that may wait without a throttle.
	maxWaiting = 256

	// minOverload is the time for which requests must keep waiting to count as an overload. The
	// same time without a waiting request ends it.
	minOverload = 2 * time.Second
)

// A Gate admits requests of type T, which are identified by keys of type K. It is safe for
// concurrent use.
type Gate[K comparable, T any] struct {
	admit func(T, Ticket[K, T])
	epoch time.Time

	mu        sync.Mutex // guards the fields below and all flows
	limit     limit
	inReserve int
	waiting   queue[K, T]
	admitting *Flow[K, T] // flow of the request that admitLocked is admitting, or nil

	// delayedFrom and delayedUntil bound the latest period in which delayed requests were admitted.
	delayedFrom, delayedUntil time.Duration
}

// A Ticket records the capacity that an admitted request occupies. The zero value occupies none.
type Ticket[K comparable, T any] struct {
	// Retries are the requests with the same key that arrived while this one was waiting. They are
	// not admitted, and must receive its result.
	Retries []T
	// Waited reports whether the request was delayed.
	Waited bool

	inReserve bool
	flow      *Flow[K, T]
	start     time.Duration
}

// IsValid reports whether t belongs to an admitted request.
func (t *Ticket[K, T]) IsValid() bool { return t.flow != nil }

// New returns a gate that passes its requests to admit. The callback must not block, but it may
// call [Gate.Done].
func New[K comparable, T any](admit func(T, Ticket[K, T])) *Gate[K, T] {
	return &Gate[K, T]{admit: admit, epoch: time.Now(), limit: limit{value: initialLimit}}
}

// Push adds a request, which arrived at the given time, to a flow in the named group. It must not
// be called concurrently for one flow. Every admitted request requires a call to [Gate.Done].
//
// If throttle is not zero, the sender should keep at most that many requests in flight.
func (g *Gate[K, T]) Push(group string, f *Flow[K, T], key K, value T, arrivedAt time.Time) (throttle int) {
	now := arrivedAt.Sub(g.epoch)
	g.mu.Lock()
	// The request that admitLocked is admitting may be an earlier request of this flow.
	passes := g.waiting.flows == 0 && g.admitting == nil && g.limit.tryStart(now)
	isLight := f.inProgress < maxLightRequests && f.requests.Len() == 0 && g.admitting != f
	if passes || (isLight && g.inReserve*reserveDivisor < int(g.limit.value)) {
		t := g.newTicketLocked(f, now)
		if !passes {
			t.inReserve = true
			g.inReserve++
		}
		g.mu.Unlock()
		g.admit(value, t)
		return 0
	}
	defer g.mu.Unlock()
	g.waiting.push(now, group, f, key, value)
	// A flow with few requests in progress must keep enough waiting to use each of its turns.
	share := max(f.inProgress, min(g.limit.settled(), maxWaiting)/g.waiting.flows)
	if f.isThrottled || f.requests.Len() <= min(share, maxWaiting) {
		return 0
	}
	f.isThrottled = true
	return max(share, 1)
}

func (g *Gate[K, T]) newTicketLocked(f *Flow[K, T], now time.Duration) Ticket[K, T] {
	f.inProgress++
	return Ticket[K, T]{flow: f, start: now}
}

// Done reports that an admitted request has completed, and admits waiting requests in its place.
// If the request was committed, sentAt is the time at which it left for the leader.
func (g *Gate[K, T]) Done(t Ticket[K, T], sentAt time.Time, load Load) {
	if !t.IsValid() {
		return
	}
	now := time.Since(g.epoch)
	g.mu.Lock()
	defer g.mu.Unlock()
	if load.Target > 0 {
		g.limit.observe(t.start, sentAt.Sub(g.epoch), now, load)
	}
	if t.inReserve {
		g.inReserve--
	} else {
		g.limit.end()
	}
	t.flow.inProgress--
	t.flow.isThrottled = false
	g.admitLocked()
}

// admitLocked admits waiting requests while the limit allows it. It releases the mutex around each
// call to admit.
func (g *Gate[K, T]) admitLocked() {
	if g.admitting != nil { // prevents recursion when admit calls Done
		return
	}
	for g.waiting.flows > 0 {
		now := time.Since(g.epoch)
		if !g.limit.tryStart(now) {
			break
		}
		if now-g.delayedUntil >= minOverload {
			g.delayedFrom = now
		}
		g.delayedUntil = now
		f, values := g.waiting.pop(now, g.waiting.flows > crowdFactor*int(g.limit.value))
		t := g.newTicketLocked(f, now)
		t.Retries, t.Waited = values[1:], true
		g.admitting = f
		g.mu.Unlock()
		g.admit(values[0], t)
		g.mu.Lock()
	}
	g.admitting = nil
}

// IsOverloaded reports whether requests have been waiting for longer than a burst would explain.
func (g *Gate[K, T]) IsOverloaded() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.delayedUntil-g.delayedFrom >= minOverload && time.Since(g.epoch)-g.delayedUntil < minOverload
}

// Withdraw removes and returns the waiting requests of a flow that have the given key.
func (g *Gate[K, T]) Withdraw(f *Flow[K, T], key K) []T {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting.withdraw(time.Since(g.epoch), f, key)
}

// WithdrawAll removes and returns all waiting requests of a flow.
func (g *Gate[K, T]) WithdrawAll(f *Flow[K, T]) (values []T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for r := range f.requests.All() {
		values = append(values, g.waiting.withdraw(time.Since(g.epoch), f, r.key)...)
	}
	return values
}
