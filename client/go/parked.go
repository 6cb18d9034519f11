package client

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// parkedTimeout limits each exchange of a parked session with the cluster.
	parkedTimeout = 2 * time.Second

	// parkedHedgeDelay is how long a parked session waits for its node before it looks for another.
	parkedHedgeDelay = 500 * time.Millisecond

	// maxOriginLen is the maximum length of CloseOnDisconnect.Origin.
	maxOriginLen = 128

	// disconnectReportDelay is how long a node usually needs at most to report a disconnect.
	disconnectReportDelay = 100 * time.Millisecond
)

var (
	errNotParked    = newSubError(ErrUnavailable, "no node responded, so open locks may stay held for the TTL")
	errNotConfirmed = newSubError(ErrUnavailable, "the cluster has not confirmed the release")
)

// A parkedSession is a session that was closed under running work. It has no goroutine and sends
// no keepalives. Its connection carries a CloseOnDisconnect request, so the exit of the process
// ends the session. Work that ends earlier sends its release from a goroutine of its own.
//
// Closing a connection frees all locks, so even a failed one stays open until the work has ended.
type parkedSession struct {
	s         *Session
	isOverdue bool          // see Session.park
	turn      chan struct{} // semaphore that guards the fields below, and is held during I/O

	ref      wire.Ref
	lastSeq  uint64
	lastID   uint64
	holds    []*Lock        // locks without a confirmed release, innermost first
	working  map[*Lock]bool // the holds whose work has not ended
	released map[*Lock]bool // a second release of a re-entry would end the enclosing hold
	link     *link          // nil if no connection is usable
	links    []*link

	// expiry closes the connections after the session has expired. Until then, it keeps the garbage
	// collector from closing them.
	expiry *time.Timer
}

// park stops the driver of s without freeing the locks under which work is running. If the
// work has outlasted the wait for it, nothing suggests that the process is about to exit.
func (s *Session) park(ctx context.Context, isOverdue bool) error {
	ctx, cancel := context.WithTimeout(ctx, parkedTimeout)
	defer cancel()
	p := &parkedSession{
		s: s, turn: make(chan struct{}, 1), working: make(map[*Lock]bool), released: make(map[*Lock]bool),
		isOverdue: isOverdue,
	}
	// A concurrent Close must not return, and let the process exit, before the request is sent.
	s.c.tasks.running.Begin()
	defer s.c.tasks.running.End()
	defer p.takeTurn()()
	p.connect(ctx)
	s.awaitResponses(ctx)
	s.driver.step(p.takeOver)
	if p.expiry == nil {
		p.disconnect()
		return nil
	}
	p.update(ctx, nil)
	if p.link == nil && len(p.working) > 0 {
		return &Error{Op: opClose, Err: wrapBoth(firstError(context.Cause(ctx), errConnLost), errNotParked)}
	}
	if s.cfg.Grace != 0 && p.link != nil {
		// Closing the driver's connections starts the grace period, and a later keepalive ends it.
		sleep(ctx, disconnectReportDelay)
		p.roundTrip(ctx, &wire.KeepAlive{Session: p.ref, Number: math.MaxInt64, Urgent: true})
	}
	return nil
}

// awaitResponses gives the releases and cancellations in flight a moment to finish.
func (s *Session) awaitResponses(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastAttemptTimeout/2)
	defer cancel()
	pollUntil(ctx, func() bool {
		pending := 0
		s.driver.step(func(d *driver, _ time.Duration) { pending = len(d.calls) + len(d.releases) })
		return pending == 0
	})
}

func (p *parkedSession) takeTurn() (done func()) {
	p.turn <- struct{}{}
	return func() { <-p.turn }
}

// takeOver stops the driver, and moves its session to p if that is open.
func (p *parkedSession) takeOver(d *driver, _ time.Duration) {
	d.advance(driverStopping)
	ref, isOpen := d.core.Ref()
	if !isOpen {
		return
	}
	p.ref, p.lastSeq = ref, d.core.LastSeq()
	for id, r := range d.releases {
		p.holds, p.released[r.lock] = append(p.holds, r.lock), true
		if r == r.lock.lateRelease.Load() { // p completes the release when it closes the session
			delete(d.releases, id)
			r.finish(nil)
		}
	}
	for _, l := range d.holdsInnermostFirst() {
		p.holds = append(p.holds, l)
		if l.isWorking() {
			p.working[l] = true
		}
	}
	p.expiry = time.AfterFunc(2*p.s.cfg.TTL, func() {
		defer p.takeTurn()()
		p.disconnect()
	})
	p.s.parked.Store(p)
}

// release frees the lock of r, whose work has ended.
func (p *parkedSession) release(r *release) {
	l := r.lock
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.s.ctx), parkedTimeout)
	defer cancel()
	defer p.takeTurn()()
	if len(p.working) > 0 && slices.Contains(p.holds, l) && !p.released[l] {
		delete(p.working, l)
		p.released[l] = true
		if !p.update(ctx, l) {
			r.fail(&Error{Err: errNotConfirmed})
			return
		}
	}
	r.finish(nil)
}

// update sends the current CloseOnDisconnect request, and releases ended unless it is nil. If no
// work remains, it closes the session. It reports whether the cluster has confirmed the release.
func (p *parkedSession) update(ctx context.Context, ended *Lock) (isReleased bool) {
	var header wire.Request
	if ended != nil {
		p.lastSeq++
		header = wire.Request{Session: p.ref, Seq: p.lastSeq, Acked: p.lastSeq - 1}
	}
	send := func(ctx context.Context) bool {
		return p.roundTrip(ctx, p.closeOnDisconnect()) != nil && (ended == nil || p.sendRelease(ctx, header, ended))
	}
	if !p.sendOrMove(ctx, send) {
		for attempt := 0; ctx.Err() == nil && p.connect(ctx) && !send(ctx); attempt++ {
			backoff(ctx, attempt, retryBackoff, maxRetryBackoff)
		}
	}
	isReleased = !slices.Contains(p.holds, ended)
	if len(p.working) > 0 {
		return isReleased
	}
	if !slices.ContainsFunc(p.holds, (*Lock).hasResult) {
		p.roundTrip(ctx, &wire.Close{ID: p.nextID(), Session: p.ref})
	}
	p.expiry.Stop()
	p.disconnect()
	return isReleased
}

// sendOrMove calls send on the current connection, whose node may hang by now, and reports whether
// it has succeeded. It interrupts a slow call only once a replacement connection is ready.
func (p *parkedSession) sendOrMove(ctx context.Context, send func(context.Context) bool) bool {
	if p.link == nil || ctx.Err() != nil {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	node := p.link.welcome.Node
	var replacement *link
	var wg sync.WaitGroup
	wg.Go(func() {
		sleep(ctx, parkedHedgeDelay)
		if ctx.Err() != nil {
			return
		}
		if l, err := p.s.c.dir.connect(ctx, node, minAttemptTimeout); err == nil {
			replacement = l
			cancel()
		}
	})
	ok := send(ctx)
	cancel()
	wg.Wait()
	if replacement != nil {
		p.use(replacement)
	}
	return ok
}

// sendRelease reports whether the cluster has confirmed the release of l.
func (p *parkedSession) sendRelease(ctx context.Context, header wire.Request, l *Lock) bool {
	reply, ok := p.roundTrip(ctx, &wire.Release{
		ID: p.nextID(), Request: header, Name: l.Name(), Token: l.token, Options: optionList(l.releaseOptions()),
	}).(*wire.Reply)
	if ok {
		l.isConfirmed.Store(reply.Outcome.Code == wire.OK)
		p.holds = slices.DeleteFunc(p.holds, func(other *Lock) bool { return other == l })
	}
	return ok
}

// closeOnDisconnect returns the request that reports the holds if the process exits now.
func (p *parkedSession) closeOnDisconnect() *wire.CloseOnDisconnect {
	unfinished, delayed := make(map[uint64]bool), make(map[uint64]bool) // by token, to cover re-entries
	for _, l := range p.holds {
		unfinished[l.token] = unfinished[l.token] || p.working[l]
		delayed[l.token] = delayed[l.token] || l.req.msg.Delay > 0
	}
	m := &wire.CloseOnDisconnect{ID: p.nextID(), Session: p.ref}
	if p.isOverdue && len(p.working) > 0 { // otherwise any disconnect may close the session
		// A custom connection may have no address, and an empty origin would skip the check.
		m.Origin = cmp.Or(locktypes.FitText(fmt.Sprint(p.link.conn.LocalAddr()), maxOriginLen), "unknown")
	}
	for _, l := range p.holds {
		o := l.releaseOptions()
		if p.working[l] && !l.isHandle() && o.Result.Outcome == OutcomeUnknown {
			o.Result.Outcome = OutcomeInterrupted
		}
		o.Lost = o.Lost || (unfinished[l.token] && delayed[l.token])
		switch options := optionList(o); {
		case len(options) == 0 && !l.isReentry && !l.isReentered.Load():
		case len(m.Holds) < wire.MaxFinalReleases:
			m.Holds = append(m.Holds, wire.FinalRelease{Name: l.Name(), Token: l.token, Options: options})
		case o.Lost:
			m.Options = optionList(locktypes.Options{Lost: true})
		}
	}
	return m
}

func (p *parkedSession) nextID() uint64 {
	p.lastID++
	return p.lastID
}

// connect opens a connection if p has none, and reports whether it has one.
func (p *parkedSession) connect(ctx context.Context) bool {
	if p.link != nil {
		return true
	}
	l, err := p.s.c.dir.connect(ctx, 0, minAttemptTimeout)
	if err != nil {
		return false
	}
	p.use(l)
	return true
}

// use makes l the current connection. The previous one stays open.
func (p *parkedSession) use(l *link) {
	l.dir.removeLink(l) // the directory must not close it
	p.link, p.links = l, append(p.links, l)
}

// roundTrip returns the response to m, or nil if none has arrived when ctx ends.
func (p *parkedSession) roundTrip(ctx context.Context, m wire.Message) wire.Message {
	l := p.link
	if l == nil {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = l.conn.SetDeadline(time.Now()) })
	defer stop()
	frame, err := wire.Append(nil, m)
	if err == nil {
		_, err = l.conn.Write(frame)
	}
	for err == nil {
		var response wire.Message
		response, err = l.reader.Read()
		switch response.(type) {
		case *wire.Reply, *wire.Failure, *wire.KeepAliveResponse:
			return response
		}
	}
	p.link = nil
	return nil
}

func (p *parkedSession) disconnect() {
	for _, l := range p.links {
		l.close()
	}
	p.link = nil
	p.links = nil
	p.holds = nil
	p.working = nil
}
