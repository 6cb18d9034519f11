package client

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"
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

	// exitTimeout is how long Close waits for goroutines to exit after its context has ended.
	exitTimeout = 250 * time.Millisecond
)

// A taskGroup tracks goroutines. Unlike with a sync.WaitGroup, a wait can be canceled, and
// goroutines can start at any time. The zero value is ready to use.
type taskGroup struct {
	mu        sync.Mutex // guards the fields below
	running   int
	idle      chan struct{}  // closed when running drops to zero; nil unless wait is blocked
	abandoned map[string]int // number of abandoned calls, by the key passed to callInterruptibly
}

// start runs f in a new goroutine.
func (g *taskGroup) start(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running++
	go func() {
		defer g.finish()
		f()
	}()
}

func (g *taskGroup) finish() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.running == 0 && g.idle != nil {
		close(g.idle)
		g.idle = nil
	}
}

// wait blocks until no goroutine is running, or until exitTimeout after the end of ctx. It reports
// whether the goroutines have exited.
func (g *taskGroup) wait(ctx context.Context) bool {
	g.mu.Lock()
	if g.running > 0 && g.idle == nil {
		g.idle = make(chan struct{})
	}
	idle := g.idle
	g.mu.Unlock()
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
	case <-time.After(exitTimeout):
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
		f, q.calls[0], q.calls = q.calls[0], nil, q.calls[1:]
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
