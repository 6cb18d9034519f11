package script

import (
	"runtime"
	"sync/atomic"
	"time"
)

// A throttle limits the number of heavy scripts, and thereby their total CPU and memory use.
type throttle struct {
	slots   chan struct{}
	waiting atomic.Int32
}

func newThrottle() *throttle {
	return &throttle{slots: make(chan struct{}, min(max(runtime.GOMAXPROCS(0)/2, 1), maxHeavyRunning))}
}

// acquire waits for a slot. It fails if the queue is full, after maxHeavyWait, or when cancel is
// closed.
func (t *throttle) acquire(cancel <-chan struct{}) error {
	defer t.waiting.Add(-1)
	if t.waiting.Add(1) <= maxHeavyWaiting {
		timeout := time.NewTimer(maxHeavyWait)
		defer timeout.Stop()
		select {
		case t.slots <- struct{}{}:
			return nil
		case <-timeout.C:
		case <-cancel:
		}
	}
	return errorf("BUSY too many long-running scripts; try again later")
}

func (t *throttle) release() { <-t.slots }
