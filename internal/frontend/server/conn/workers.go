package conn

import (
	"context"
	"runtime"
	"slices"
	"sync"

	"github.com/lockd/lockd/internal/platform/sleep"
)

const (
	maxWorkers  = 4  // upper bound of WorkerCount
	maxWorkSize = 64 // number of tasks or streams that a worker takes at a time
)

// Task is a short piece of work that typically sends a response.
type Task interface {
	// Run executes the task. It must not block.
	Run(ctx context.Context)
}

// Workers is a queue of non-blocking work that a few goroutines perform for all connections, so
// that a single wake-up serves many responses. The workers run tasks and write the output of
// streams. Tasks run before writes, so that the responses they produce are written together.
//
// Workers is safe for concurrent use.
type Workers struct {
	wake chan struct{} // signals pending work; capacity 1

	mu      sync.Mutex // guards the fields below; no other mutex is acquired under it
	tasks   []Task
	streams []*Stream // streams that have output and no writer yet
	stopped bool
}

// NewWorkers returns an empty work queue. The caller starts the workers by calling [Workers.Run].
func NewWorkers() *Workers { return &Workers{wake: make(chan struct{}, 1)} }

// WorkerCount returns the recommended number of workers for this machine. A single worker cannot
// keep many CPUs busy.
func WorkerCount() int { return min(maxWorkers, max(1, runtime.GOMAXPROCS(0)/2)) }

// Submit queues a task without blocking. After [Workers.Stop], it runs the task directly.
func (w *Workers) Submit(task Task) {
	w.mu.Lock()
	stopped := w.stopped
	if !stopped {
		w.tasks = append(w.tasks, task)
	}
	w.mu.Unlock()
	if stopped {
		runDetached(task)
		return
	}
	sleep.Wake(w.wake)
}

// scheduleWrite queues a stream that has output. It does not block.
func (w *Workers) scheduleWrite(s *Stream) {
	w.mu.Lock()
	stopped := w.stopped
	if !stopped {
		w.streams = append(w.streams, s)
	}
	w.mu.Unlock()
	if stopped {
		go s.flushFunc()
		return
	}
	sleep.Wake(w.wake)
}

// Run acts as one worker until ctx is done. Several goroutines may call it concurrently.
func (w *Workers) Run(ctx context.Context) {
	var tasks []Task
	var streams []*Stream
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		}
		for {
			tasks, streams = w.take(tasks, streams)
			if len(tasks)+len(streams) == 0 {
				break
			}
			for _, task := range tasks {
				task.Run(ctx)
			}
			for _, s := range streams {
				s.tryFlush()
			}
		}
	}
}

// take dequeues some work, reusing the given slices. It returns streams only if no tasks are
// pending. If work remains, it wakes another worker.
func (w *Workers) take(tasks []Task, streams []*Stream) ([]Task, []*Stream) {
	clear(tasks)
	clear(streams)
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.tasks), maxWorkSize)
	tasks = append(tasks[:0], w.tasks[:n]...)
	w.tasks = slices.Delete(w.tasks, 0, n)
	n = 0
	if len(w.tasks) == 0 && len(tasks) == 0 {
		n = min(len(w.streams), maxWorkSize)
	}
	streams = append(streams[:0], w.streams[:n]...)
	w.streams = slices.Delete(w.streams, 0, n)
	if len(w.tasks)+len(w.streams) > 0 && (len(tasks) == maxWorkSize || len(streams) == maxWorkSize) {
		sleep.Wake(w.wake)
	}
	return tasks, streams
}

// Stop runs the pending tasks and starts a writer goroutine for each pending stream. Work that
// arrives later is handled in the same way, so none is lost when the workers exit.
func (w *Workers) Stop() {
	w.mu.Lock()
	tasks, streams := w.tasks, w.streams
	w.tasks = nil
	w.streams = nil
	w.stopped = true
	w.mu.Unlock()
	for _, task := range tasks {
		runDetached(task)
	}
	for _, s := range streams {
		go s.flushFunc()
	}
}

// runDetached runs a task after the workers have stopped.
func runDetached(task Task) {
	task.Run(context.Background()) //nolint:forbidigo // the context of the workers has ended
}
