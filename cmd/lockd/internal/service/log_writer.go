package service

import (
	"io"
	"sync"
	"time"
)

const (
	// maxLogWait is how long a log call waits for its write.
	maxLogWait = 100 * time.Millisecond
	// maxLogBacklog is the size of the unwritten records above which new records are dropped.
	maxLogBacklog = 1 << 20
)

// A logWriter keeps a stalled log file or a full pipe from blocking the goroutines that log, which
// include those that confirm keepalives. Writes are synchronous as long as they are fast.
type logWriter struct {
	out io.Writer
	// reportDropped is called with the number of dropped records when the output works again.
	reportDropped func(records int)

	mu      sync.Mutex // guards the fields below
	backlog []byte
	dropped int
	done    chan struct{} // closed when the backlog has been written; nil if no write is pending
}

// Write implements io.Writer. It never fails, because a log has no place to report its own errors.
func (w *logWriter) Write(record []byte) (int, error) {
	w.mu.Lock()
	if len(w.backlog) < maxLogBacklog {
		w.backlog = append(w.backlog, record...)
	} else {
		w.dropped++
	}
	wasIdle := w.done == nil
	if wasIdle {
		w.done = make(chan struct{})
		go w.drain(w.done)
	}
	w.mu.Unlock()
	if wasIdle {
		w.wait(maxLogWait)
	}
	return len(record), nil
}

// wait blocks until the backlog has been written or the timeout has passed.
func (w *logWriter) wait(timeout time.Duration) {
	w.mu.Lock()
	done := w.done
	w.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(timeout):
	}
}

func (w *logWriter) drain(done chan<- struct{}) {
	defer close(done)
	for {
		w.mu.Lock()
		records, dropped := w.backlog, w.dropped
		w.backlog, w.dropped = nil, 0
		if len(records) == 0 {
			w.done = nil
		}
		w.mu.Unlock()
		if len(records) == 0 {
			return
		}
		if dropped > 0 {
			w.reportDropped(dropped) // adds a record to the new backlog
		}
		_, _ = w.out.Write(records)
	}
}
