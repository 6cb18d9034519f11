package client

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	opNominate = "nominate successor for"
	opReady    = "prepare for"
)

// Nominate selects the waiter that receives this exclusive lock when it is unlocked. The argument
// is a Waiter returned by [Client.Get], or the zero Waiter for the head of the queue. Nominate
// returns [ErrNotHeld] if there is no such waiter. The class of that error is [ErrInvalid].
//
// The nominee is notified so that it can prepare; see [Prepare]. On Unlock, it receives the lock
// regardless of its queue position. If it has left the queue by then, the lock goes to the head of
// the queue as usual.
func (l *Lock) Nominate(ctx context.Context, to Waiter) error {
	if err := l.Err(); err != nil {
		return endedHoldError(err).withOp(opNominate, l.Name())
	}
	// The cluster searches only the queue of the name in the request.
	var err error
	for _, name := range l.req.msg.Names {
		if err = l.nominate(ctx, name, to); err == nil || asError(err).Code != uint16(wire.Gone) {
			return err
		}
	}
	e := asError(err)
	e.Err = &classifiedError{ErrInvalid, e.Err} // the lock is still held
	return e
}

func (l *Lock) nominate(ctx context.Context, name string, to Waiter) error {
	call := newCall(opNominate, name)
	m := wire.Nominate{
		Trace:     encodeTrace(ctx),
		Name:      name,
		Token:     l.token,
		Successor: to.SessionIndex, // the session of the successor
		Waiter:    to.Seq,          // the sequence number of that session's queued request
	}
	call.buildRequest = func(id uint64, r wire.Request) wire.Message {
		m.ID, m.Request = id, r
		return &m
	}
	return l.session.do(ctx, call, clientcore.Op{Kind: clientcore.OpOther, Body: call}).err
}

// HandOver transfers an exclusive lock directly to a waiter. It calls [Lock.Nominate], waits up to
// timeout for the nominee to become ready, and then calls [Lock.Unlock]. If the nomination fails,
// HandOver returns its error without releasing the lock. After the nomination, it releases the lock
// even if ctx is canceled.
func (l *Lock) HandOver(ctx context.Context, to Waiter, timeout time.Duration) error {
	ready := make(chan struct{}, 1)
	l.session.driver.step(func(d *driver, _ time.Duration) { d.successorReady[l.token] = ready })
	defer l.session.driver.step(func(d *driver, _ time.Duration) { delete(d.successorReady, l.token) })
	if err := l.Nominate(ctx, to); err != nil {
		return err
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-ready:
	case <-timer.C:
	case <-ctx.Done():
	case <-l.done():
	}
	return l.Unlock(ctx)
}

// handleNominated runs the Prepare callback of the nominated request and then reports to the holder
// that the request is ready.
func (d *driver) handleNominated(m *wire.Nominated) {
	call, ok := d.core.PendingBody(m.Session, m.Seq).(*pendingCall)
	if !ok || call.acquire == nil || m.Index <= call.nominationIndex { // both connections can deliver m
		return
	}
	call.nominationIndex = m.Index
	d.c.spawn(func(ctx context.Context) {
		if f := call.acquire.hooks.orDefault().prepare; f != nil {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			stop := context.AfterFunc(call.acquire.callerCtx, cancel)
			defer stop()
			f(ctx)
		}
		d.s.sendReady(ctx, call.name, m.Seq)
	})
}

// sendReady reports that a nominated request is ready. Errors are ignored because the holder's wait
// has a timeout.
func (s *Session) sendReady(ctx context.Context, name string, target uint64) {
	call := newCall(opReady, name)
	m := wire.Ready{Target: target}
	call.buildRequest = func(id uint64, r wire.Request) wire.Message {
		m.ID, m.Request = id, r
		return &m
	}
	ctx, cancel := context.WithTimeout(ctx, s.c.cfg.RequestTimeout)
	defer cancel()
	_ = s.do(ctx, call, clientcore.Op{Kind: clientcore.OpOther, Body: call})
}

// handleSuccessorReady wakes up the HandOver call that waits for the successor.
func (d *driver) handleSuccessorReady(m *wire.SuccessorReady) {
	select {
	case d.successorReady[m.Token] <- struct{}{}:
	default: // HandOver is no longer waiting
	}
}
