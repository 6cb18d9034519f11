package raft

import (
	"sync"
	"time"
)

// worker runs jobs sequentially on one goroutine.
type worker struct {
	jobs    chan func() // capacity 1
	backlog *jobQueue
}

// jobQueue is an unbounded queue of jobs for a worker.
type jobQueue struct {
	mu     sync.Mutex // guards the fields below
	jobs   []func()
	closed bool
}

func newWorker() worker { return worker{make(chan func(), 1), &jobQueue{}} }

// enqueue adds a job without blocking. Use it if the worker may already be busy.
func (w worker) enqueue(job func()) {
	w.backlog.mu.Lock()
	w.backlog.jobs = append(w.backlog.jobs, job)
	w.backlog.mu.Unlock()
	select {
	case w.jobs <- w.drain:
	default: // a call to drain is already pending
	}
}

func (w worker) drain() {
	for {
		w.backlog.mu.Lock()
		jobs, closed := w.backlog.jobs, w.backlog.closed
		w.backlog.jobs = nil
		w.backlog.mu.Unlock()
		if len(jobs) == 0 || closed {
			return
		}
		for _, job := range jobs {
			job()
		}
	}
}

func (w worker) run() {
	for job := range w.jobs {
		job()
	}
}

// close makes the worker exit after its current job. No jobs may be added afterward.
func (w worker) close() {
	w.backlog.mu.Lock()
	w.backlog.closed = true
	w.backlog.mu.Unlock()
	close(w.jobs)
}

// eventQueue delivers events to the user's callbacks without blocking the event loop.
type eventQueue struct {
	wake chan struct{}

	mu     sync.Mutex // guards the fields below
	events []func(Events)
	// pendingState is the undelivered state change at the end of events, or nil.
	pendingState *SoftState
}

const maxEvents = 1024

func (q *eventQueue) enqueue(f func(Events)) {
	q.mu.Lock()
	if len(q.events) < maxEvents {
		q.events = append(q.events, f)
	}
	q.pendingState = nil
	q.mu.Unlock()
	q.signal()
}

// softStateChanged queues a state change. If the last queued event is also a state change, the new
// state replaces it.
func (q *eventQueue) softStateChanged(s SoftState) {
	q.mu.Lock()
	if q.pendingState != nil {
		*q.pendingState = s
		q.mu.Unlock()
		return
	}
	pending := &s
	q.events = append(q.events, func(e Events) {
		if e.Standing != nil {
			e.Standing(*pending)
		}
	})
	q.pendingState = pending
	q.mu.Unlock()
	q.signal()
}

func (q *eventQueue) slowWrite(elapsed time.Duration) {
	q.enqueue(func(e Events) {
		if e.Slow != nil {
			e.Slow(elapsed)
		}
	})
}

func (q *eventQueue) writeRejected(err error) {
	q.enqueue(func(e Events) {
		if e.Refused != nil {
			e.Refused(err)
		}
	})
}

func (q *eventQueue) snapshotDone(peer PeerID, sent bool, err error) {
	q.enqueue(func(e Events) {
		if e.Snapshot != nil {
			e.Snapshot(peer, sent, err)
		}
	})
}

func (q *eventQueue) nodeFailed(err error) {
	q.enqueue(func(e Events) {
		if e.Failed != nil {
			e.Failed(err)
		}
	})
}

func (q *eventQueue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// run delivers events until done is closed and the queue is empty.
func (q *eventQueue) run(done <-chan struct{}, e Events) {
	for {
		select {
		case <-q.wake:
			q.deliver(e)
		case <-done:
			q.deliver(e)
			return
		}
	}
}

func (q *eventQueue) deliver(e Events) {
	q.mu.Lock()
	events := q.events
	q.events, q.pendingState = nil, nil
	q.mu.Unlock()
	for _, f := range events {
		f(e)
	}
}
