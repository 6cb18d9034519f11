package redis

import (
	"context"
	"sync"
	"time"
)

const (
	// pulseInterval is the time between the signs of life of a pauseDetector.
	pulseInterval = 100 * time.Millisecond
	// minPause is the gap between pulses that counts as a pause. It is also the time after a pause
	// in which connections read the input that has accumulated.
	minPause = 250 * time.Millisecond
)

// A pauseDetector detects that the process has not been running, so that input may have waited. It
// is safe for concurrent use.
type pauseDetector struct {
	mu         sync.Mutex // guards the fields below
	lastPulse  time.Time
	start, end time.Time // of the latest pause
}

// run keeps an idle process from appearing paused. It returns when ctx is done.
func (d *pauseDetector) run(ctx context.Context) {
	ticker := time.NewTicker(pulseInterval)
	defer ticker.Stop()
	for {
		d.lastRunning()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// lastRunning returns the start of a pause that has just ended, and otherwise the current time.
func (d *pauseDetector) lastRunning() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if !d.lastPulse.IsZero() && now.Sub(d.lastPulse) > minPause {
		if d.lastPulse.Sub(d.end) >= minPause { // otherwise the previous pause continues
			d.start = d.lastPulse
		}
		d.end = now
	}
	d.lastPulse = now
	if now.Sub(d.end) < minPause {
		return d.start
	}
	return now
}
