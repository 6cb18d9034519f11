package shed

import (
	"context"
	"errors"
	"time"
)

// Errors of [Lane.Enter].
var (
	ErrRejected   = errors.New("acquisitions arrive faster than the cluster can commit them")
	ErrCallerLeft = errors.New("the caller has left")
)

// A Lane admits the requests that share a limit. It is safe for concurrent use.
type Lane struct {
	gate *Gate // its mutex guards the fields below

	limit    limit
	inFlight int
	queue    queue
}

// NewLane returns a lane that has at most maxInFlight requests in flight. It needs no cleanup.
func (g *Gate) NewLane(maxInFlight int) *Lane {
	return &Lane{gate: g, limit: limit{maximum: maxInFlight, fromLatency: maxInFlight}}
}

// A Request describes an acquisition.
type Request struct {
	Source  any         // comparable; requests with the same source share their turns
	Names   []string    // the requests for one lock are admitted in order
	HasLeft func() bool // reports whether the caller has disconnected
}

// A Ticket is the permission to have one request in flight. Call either Done or Cancel, once.
type Ticket struct {
	lane     *Lane
	start    time.Time
	inFlight int // in the lane at the start, including this request
}

// Throttle applies the limit of a node's Throttle event. It does not block.
func (l *Lane) Throttle(limit uint32) {
	l.gate.mu.Lock()
	defer l.gate.unlock()
	l.limit.fromNode.Set(limit)
	l.admitLocked()
}

// TryEnter returns a ticket, or nil if a request would have to wait.
func (l *Lane) TryEnter() *Ticket {
	l.gate.mu.Lock()
	defer l.gate.unlock()
	return l.issueLocked()
}

// Enter blocks until r is admitted or rejected, or ctx is done. It calls r.HasLeft on the calling
// goroutine, after any wait.
func (l *Lane) Enter(ctx context.Context, r Request) (*Ticket, error) {
	g := l.gate
	g.mu.Lock()
	ticket := l.issueLocked()
	var w *waiter
	if ticket == nil {
		w = &waiter{lane: l, names: r.Names, since: time.Now(), decided: make(chan struct{})}
		g.addLocked(r.Source, w)
	}
	g.unlock()
	if w != nil {
		ticket = l.await(ctx, w)
	}
	err := ctx.Err()
	switch {
	case err != nil:
	case ticket == nil:
		err = ErrRejected
	case r.HasLeft():
		err = ErrCallerLeft
	default:
		return ticket, nil
	}
	if ticket != nil {
		g.mu.Lock()
		defer g.unlock()
		g.detector.dropped++
		l.releaseLocked()
	}
	return nil, err
}

// await returns the ticket of w, or nil if w is rejected or ctx is done first.
func (l *Lane) await(ctx context.Context, w *waiter) *Ticket {
	select {
	case <-w.decided:
	case <-ctx.Done():
		l.gate.mu.Lock()
		defer l.gate.unlock()
		if w.source != nil {
			l.gate.decideLocked(w, nil)
		}
	}
	return w.ticket
}

// Done ends the request. It was served if the cluster has granted or refused the lock.
func (t *Ticket) Done(wasServed bool) {
	t.lane.gate.mu.Lock()
	defer t.lane.gate.unlock()
	t.endLocked(wasServed)
}

// Cancel ends a request whose caller gave up before the response. An overload can make every caller
// do so, but so can a stall. The request therefore counts as served only if the demand has already
// risen while the cluster made progress.
func (t *Ticket) Cancel() {
	g := t.lane.gate
	g.mu.Lock()
	defer g.unlock()
	t.endLocked(g.detector.rises > 0)
}

func (t *Ticket) endLocked(wasServed bool) {
	l, g := t.lane, t.lane.gate
	if wasServed {
		now := time.Now()
		g.shedLocked(now, t)
		l.limit.observe(t.inFlight, now.Sub(t.start), g.detector.isShedding(now))
	}
	l.releaseLocked()
}

// issueLocked returns a ticket, or nil at the limit. Requests wait only while the lane is at its
// limit, so a new request cannot overtake them.
func (l *Lane) issueLocked() *Ticket {
	if !l.limit.allows(l.inFlight) {
		return nil
	}
	l.inFlight++
	l.gate.inFlight++
	return &Ticket{lane: l, start: time.Now(), inFlight: l.inFlight}
}

func (l *Lane) releaseLocked() {
	l.inFlight--
	l.gate.inFlight--
	l.admitLocked()
}

// admitLocked admits waiters up to the limit.
func (l *Lane) admitLocked() {
	for !l.queue.isEmpty() && l.limit.allows(l.inFlight) {
		l.gate.decideLocked(l.queue.takeTurn(), l.issueLocked())
	}
	if l.inFlight == 0 {
		l.limit.clear()
	}
}
