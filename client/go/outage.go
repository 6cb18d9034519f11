package client

import (
	"cmp"
	"log/slog"
	"time"
)

// These constants are the schedule of [Config.OnUnreachable]. The first delay keeps a quick restart
// of a node from being reported.
const (
	firstOutageReport    = 2 * time.Second
	secondOutageReport   = 15 * time.Second
	outageReportInterval = time.Minute
)

// An outage is a period in which connection attempts fail and no node sends a message.
type outage struct {
	start       time.Time
	lastFailure time.Time
	nextReport  time.Duration // measured from start
}

// unreachableHandler returns cfg.OnUnreachable or its default.
func unreachableHandler(cfg *Config) func(time.Duration, error) {
	if cfg.OnUnreachable != nil {
		return cfg.OnUnreachable
	}
	logger := cfg.Logger
	return func(elapsed time.Duration, err error) {
		//nolint:forbidigo // a program without a logger would otherwise wait silently
		cmp.Or(logger, slog.Default()).Warn("cannot connect to any lockd node; retrying",
			"elapsed", elapsed.Round(time.Second), "error", err)
	}
}

// markReceived ends the current outage, if any. It is called for every message.
func (d *directory) markReceived() {
	if !d.received.Load() {
		d.received.Store(true)
	}
}

// reportUnreachable records that a search for a node, which began at start, failed with err. It
// reports the outage if a report is due.
func (d *directory) reportUnreachable(start time.Time, err error) {
	if elapsed, due := d.extendOutage(start); due {
		d.outageReports.post(func() { d.onUnreachable(elapsed, err) })
	}
}

func (d *directory) extendOutage(start time.Time) (elapsed time.Duration, reportDue bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	// The nodes may have been reachable while an idle client made no attempts.
	if d.received.Swap(false) || start.Sub(d.outage.lastFailure) > outageReportInterval {
		d.outage = outage{start: start, nextReport: firstOutageReport}
	}
	d.outage.lastFailure = time.Now()
	elapsed = time.Since(d.outage.start)
	switch {
	case elapsed < d.outage.nextReport:
		return elapsed, false
	case elapsed < secondOutageReport && len(d.links) > 0: // an open link may only be idle
		return elapsed, false
	case elapsed < secondOutageReport:
		d.outage.nextReport = secondOutageReport
	default:
		d.outage.nextReport = elapsed + outageReportInterval
	}
	return elapsed, true
}
