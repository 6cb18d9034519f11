package client

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	opNominate = "name the next holder of"
	opReady    = "prepare for"
)

// Nominate chooses who gets an exclusive lock when this hold is unlocked: a waiter as Get tells it, or the first one in the queue if it is the zero
// Waiter. That one is told to prepare. It gets the lock in the moment in which this one gives it back, whoever stands before it; if it is gone by then,
// the next in the queue does. ErrNotHeld: nobody such waits.
func (l *Lock) Nominate(ctx context.Context, to Waiter) error {
	if err := l.Err(); err != nil {
		return (&Error{Known: true, Err: err}).of(opNominate, l.Name())
	}
	if l.leased != nil {
		return &Error{Code: uint16(wire.Unsupported), Op: opNominate, Name: l.Name(), Known: true, Err: errNeedsMinHold}
	}
	q := newCall(opNominate, l.Name())
	m := wire.Nominate{Trace: traceOf(ctx), Name: l.Name(), Token: l.token, Successor: to.SessionIndex, Waiter: to.Seq}
	q.change = func(id uint64, r wire.Request) wire.Message {
		m.ID, m.Request = id, r
		return &m
	}
	return l.session.do(ctx, q, clientcore.Op{Kind: clientcore.OpOther, Body: q}).err
}

// HandOver passes an exclusive lock on without a gap: it nominates the next holder, waits until that is ready or patience is over, and unlocks. An error
// of Nominate means that the lock is still held.
func (l *Lock) HandOver(ctx context.Context, to Waiter, patience time.Duration) error {
	ready := make(chan struct{}, 1)
	l.session.driver.turn(func(d *driver, _ time.Duration) { d.successors[l.token] = ready })
	defer l.session.driver.turn(func(d *driver, _ time.Duration) { delete(d.successors, l.token) })
	if err := l.Nominate(ctx, to); err != nil {
		return err
	}
	waited := time.NewTimer(patience)
	defer waited.Stop()
	select {
	case <-ready:
	case <-waited.C:
	case <-ctx.Done():
	case <-l.Context().Done():
	}
	return l.Unlock(ctx)
}

// nominated lets a request prepare that is to get the lock next, and then tells the holder that it is ready.
func (d *driver) nominated(m *wire.Nominated) {
	for _, q := range d.calls {
		if q.seq != m.Seq || q.acquire == nil || q.life != d.life || publicID(m.Life) != d.life.id {
			continue
		}
		if m.Index <= q.nominated {
			return // it was told over another connection
		}
		q.nominated = m.Index
		d.c.start(func(ctx context.Context) {
			if f := q.steering.or().prepare; f != nil {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				stop := context.AfterFunc(q.values, cancel)
				defer stop()
				f(ctx)
			}
			d.s.ready(ctx, q.name, m.Seq)
		})
		return
	}
}

// ready tells it. If that is lost, the holder waits no longer than it wants to.
func (s *Session) ready(ctx context.Context, name string, target uint64) {
	q := newCall(opReady, name)
	m := wire.Ready{Target: target}
	q.change = func(id uint64, r wire.Request) wire.Message {
		m.ID, m.Request = id, r
		return &m
	}
	ctx, cancel := context.WithTimeout(ctx, s.c.cfg.RequestTimeout)
	defer cancel()
	_ = s.do(ctx, q, clientcore.Op{Kind: clientcore.OpOther, Body: q})
}

// successorReady tells a holder that the one who gets the lock next is ready.
func (d *driver) successorReady(m *wire.SuccessorReady) {
	select {
	case d.successors[m.Token] <- struct{}{}:
	default: // nobody waits for it any more
	}
}
