package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/client/go/internal/work"
)

// This file isolates the client from application code, which can block forever: loggers, callbacks,
// exporters, dial functions, TLS callbacks and file systems. Such code runs on the goroutine of the
// application's own call, or on a goroutine that nothing but Close waits for. It never runs under a
// mutex of the client.

const (
	// maxQueuedReports limits the log messages, and the calls of Config.OnUnreachable, that wait
	// for an earlier one to return.
	maxQueuedReports = 1024

	// maxQueuedHoldRecords limits the ended holds whose spans and metrics are not recorded yet. The
	// loss of a session adds all of its holds at once.
	maxQueuedHoldRecords = 1 << 16

	// maxAbandonedCalls limits the calls for one address, or for the credential files, that are
	// still running after their timeout.
	maxAbandonedCalls = 64

	// maxExitWait limits the wait for goroutines even if the context of Close never ends.
	maxExitWait = 5 * time.Second

	// maxLossReportDelay is how long after the loss of a session Unlock waits for the logger.
	maxLossReportDelay = 100 * time.Millisecond

	// warningInterval is the minimum time between two warnings of the same kind.
	warningInterval = 10 * time.Second
)

// A taskGroup tracks goroutines. The zero value is ready to use.
type taskGroup struct {
	running work.Counter

	mu        sync.Mutex     // guards abandoned
	abandoned map[string]int // number of abandoned calls, by the key passed to callInterruptibly
}

// start runs f in a new goroutine.
func (g *taskGroup) start(f func()) {
	g.running.Begin()
	go func() {
		defer g.running.End()
		f()
	}()
}

// wait blocks until no goroutine is running, or until grace after the end of ctx. It reports whether
// the goroutines have exited.
func (g *taskGroup) wait(ctx context.Context, grace time.Duration) bool {
	idle := g.running.Pending()
	if idle == nil {
		return true
	}
	select {
	case <-idle:
		return true
	case <-ctx.Done():
	}
	select {
	case <-idle:
		return true
	case <-time.After(grace):
		return false
	}
}

// addAbandoned adds delta to the number of abandoned calls with the key, and returns the sum.
func (g *taskGroup) addAbandoned(key string, delta int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.abandoned[key] + delta
	switch {
	case n == 0:
		delete(g.abandoned, key)
	case g.abandoned == nil:
		g.abandoned = map[string]int{key: n}
	default:
		g.abandoned[key] = n
	}
	return n
}

// callInterruptibly returns the results of f, or the cause of ctx if it ends first. In that case, f
// is abandoned, and a later successful result is passed to discard.
func callInterruptibly[T any](
	ctx context.Context, g *taskGroup, key string, f func() (T, error), discard func(T),
) (zero T, _ error) {
	if g.addAbandoned(key, 0) >= maxAbandonedCalls {
		return zero, fmt.Errorf("%d earlier attempts have not returned", maxAbandonedCalls)
	}
	var value T
	var err error
	delivered, abandoned := make(chan struct{}), make(chan struct{})
	g.start(func() {
		value, err = f()
		select {
		case delivered <- struct{}{}:
		case <-abandoned:
			if err == nil {
				discard(value)
			}
			g.addAbandoned(key, -1)
		}
	})
	select {
	case <-delivered:
		return value, err
	case <-ctx.Done():
		g.addAbandoned(key, 1)
		close(abandoned)
		return zero, context.Cause(ctx)
	}
}

// A callQueue runs functions in order, without blocking the goroutines that post them. It has a
// goroutine only while it is not empty.
type callQueue struct {
	tasks  *taskGroup
	limit  int
	onDrop func(count int) // reports the calls that exceeded limit, once the queue is empty again

	mu       sync.Mutex // guards the fields below
	calls    []func()
	dropped  int
	draining bool
}

// post queues f, or drops it if the queue is full.
func (q *callQueue) post(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.calls) >= q.limit {
		q.dropped++
		return
	}
	q.calls = append(q.calls, f)
	if !q.draining {
		q.draining = true
		q.tasks.start(func() {
			for f := q.next(); f != nil; f = q.next() {
				f()
			}
		})
	}
}

// next removes and returns the next function to run. After it has returned nil, the goroutine must
// exit.
func (q *callQueue) next() (f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch count := q.dropped; {
	case len(q.calls) > 0:
		f = q.calls[0]
		q.calls[0] = nil
		q.calls = q.calls[1:]
	case count > 0:
		f, q.dropped = func() { q.onDrop(count) }, 0
	default:
		q.calls, q.draining = nil, false
	}
	return f
}

// A queuedLogger writes to Config.Logger without blocking.
type queuedLogger struct {
	logger *slog.Logger // nil to discard messages
	queue  *callQueue

	lastLoss atomic.Pointer[lossReport] // nil until a session is lost
	warnedAt sync.Map                   // maps a message to the time.Time at which it was last logged
}

// A lossReport tracks the log message about a lost session.
type lossReport struct {
	written  chan struct{}
	deadline time.Time // end of all waits for the message
}

func newQueuedLogger(logger *slog.Logger, tasks *taskGroup) *queuedLogger {
	l := &queuedLogger{logger: logger}
	l.queue = l.newQueue(tasks, "log messages", maxQueuedReports)
	return l
}

// newQueue returns a queue that logs the number of dropped calls.
func (l *queuedLogger) newQueue(tasks *taskGroup, content string, limit int) *callQueue {
	return &callQueue{tasks: tasks, limit: limit, onDrop: func(count int) {
		l.post(func(log *slog.Logger) {
			log.Warn("dropped reports because their receiver was blocked", "content", content, "count", count)
		})
	}}
}

// post calls write with the logger on another goroutine.
func (l *queuedLogger) post(write func(*slog.Logger)) {
	if l.logger != nil {
		l.queue.post(func() { write(l.logger) })
	}
}

// warn logs a warning that must be visible even in a program that has configured no logger.
func (l *queuedLogger) warn(message string, args ...any) {
	l.queue.post(func() {
		cmp.Or(l.logger, slog.Default()).Warn(message, args...) //nolint:forbidigo,sloglint // callers pass constants
	})
}

// warnRarely is like warn, but drops a message that was logged within warningInterval.
func (l *queuedLogger) warnRarely(message string, args ...any) {
	now := time.Now()
	previous, _ := l.warnedAt.LoadOrStore(message, time.Time{})
	last, _ := previous.(time.Time)
	if now.Sub(last) >= warningInterval && l.warnedAt.CompareAndSwap(message, previous, now) {
		l.warn(message, args...)
	}
}

// postLoss is like post for the message that awaitLossReport waits for.
func (l *queuedLogger) postLoss(write func(*slog.Logger)) {
	if l.logger == nil {
		return
	}
	report := &lossReport{written: make(chan struct{}), deadline: time.Now().Add(maxLossReportDelay)}
	l.lastLoss.Store(report)
	l.post(func(log *slog.Logger) {
		defer close(report.written)
		write(log)
	})
}

// awaitLossReport gives the logger a moment to write why the session was lost, because a program
// often exits next. Only the application's own goroutine may call it.
func (s *Session) awaitLossReport(ctx context.Context) {
	// Lock.Err can see that the deadline has passed before the driver's timer fires.
	s.driver.step(func(d *driver, now time.Duration) {
		d.checkSuspend(now)
		d.core.Wake(now)
	})
	report := s.c.log.lastLoss.Load()
	if report == nil {
		return
	}
	canceled := ctx.Done()
	if errors.Is(context.Cause(ctx), ErrLockLost) {
		canceled = nil // the caller passed the context of the lost lock
	}
	select {
	case <-report.written:
	case <-time.After(time.Until(report.deadline)):
	case <-canceled:
	}
}
