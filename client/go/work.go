package client

import (
	"context"
	"time"

	"github.com/lockd/lockd/client/go/internal/work"
)

// Work is used by work.FromContext.
func (h holdInfo) Work() work.Hold {
	if h.lock == nil {
		return nil
	}
	return jobHold{h.lock}
}

// jobHold implements work.Hold.
type jobHold struct{ l *Lock }

func (h jobHold) Counter() *work.Counter { return &h.l.work }
func (h jobHold) IsDraining() bool       { return h.l.session.c.wasShutDown() }

func (h jobHold) Call(ctx context.Context, job func(context.Context) error) error {
	return h.l.session.c.blocks.call(ctx, h.l, job)
}

// Discard is used by work.Discard.
func (h jobHold) Discard() { h.l.discard() }

func (h jobHold) LimitReport(d time.Duration) { h.l.reportTimeout = d }

func (h jobHold) MarkStanding() {
	h.l.hasJobs.Store(true)
	h.l.isStanding.Store(true)
}

func (h jobHold) Begin() bool {
	h.l.hasJobs.Store(true)
	return h.l.work.Begin()
}

func (h jobHold) End() {
	if h.l.lossCause() != nil {
		h.l.setWorkResult(Result{Outcome: OutcomeInterrupted}, false) // a task has set its own result
	}
	h.l.leaveWork()
}

// isHandle reports whether only Unlock shows the end of the work under l.
func (l *Lock) isHandle() bool { return !l.req.hasFunction && !l.hasJobs.Load() }

func (l *Lock) isWorking() bool { return l.work.Pending() != nil }

// keepUntilUnlock makes l count as running work until it is unlocked.
func (l *Lock) keepUntilUnlock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unlocked {
		l.work.Begin()
		l.isKept.Store(true)
	}
}

// beginWork records that a function of WithLock or RunElection starts under l, and that closing the
// session must wait for endWork. It returns false if the hold has ended.
func (l *Lock) beginWork() bool {
	l.work.Begin()
	return l.Err() == nil
}

// endWork records that the function has returned with the given result. It returns an error if the
// hold ended before that.
func (l *Lock) endWork(r Result) (lossErr error) {
	lossErr = l.lossCause()
	l.setWorkResult(r, lossErr != nil)
	l.leaveWork()
	return lossErr
}

// leaveWork counts the end of work. After Close, the last work releases the lock instead of Unlock.
func (l *Lock) leaveWork() {
	isIdle := l.work.End()
	if !isIdle || !isClosed(l.session.closing) {
		return
	}
	r := &release{lock: l}
	if !l.lateRelease.CompareAndSwap(nil, r) {
		return
	}
	if l.session.driver.step(func(d *driver, now time.Duration) { d.startRelease(now, r) }) {
		return
	}
	if p := l.session.parked.Load(); p != nil {
		l.session.c.tasks.start(func() { p.release(r) })
		return
	}
	r.finish(nil) // the session has ended
}
