package redis

import (
	"context"
	"sync"
	"time"
)

const (
	// pulseInterval is the time between the signs of life of a pauseDetector.
	pulseInterval = 100 * time.Millisecond
	// minPause is the gap between pulses that counts as a pause.
	minPause = 250 * time.Millisecond
)

// A pauseDetector detects that the process has not been running, so that input may have waited. It
// is safe for concurrent use.
type pauseDetector struct {
	now func() time.Time // the clock that dates pauses and input; it includes suspends

	mu        sync.Mutex // guards the fields below
	lastPulse time.Time
	period    *period
}

// A period is a time in which the process runs without a pause.
type period struct {
	ctx    context.Context //nolint:containedctx // canceled when a pause is detected
	cancel context.CancelFunc
	end    time.Time // the start of that pause; valid once ctx is canceled
}

// run keeps an idle process from appearing paused. It returns when ctx is done.
func (d *pauseDetector) run(ctx context.Context) {
	ticker := time.NewTicker(pulseInterval)
	defer ticker.Stop()
	for {
		d.current()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// current records a sign of life, and returns its time and the period to which it belongs.
func (d *pauseDetector) current() (time.Time, *period) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	if d.period != nil && now.Sub(d.lastPulse) > minPause {
		d.period.end = d.lastPulse
		d.period.cancel()
		d.period = nil
	}
	if d.period == nil {
		d.period = new(period)
		d.period.ctx, d.period.cancel = context.WithCancel(context.Background()) //nolint:forbidigo // only a signal
	}
	d.lastPulse = now
	return now, d.period
}
