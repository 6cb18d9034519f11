package supervise

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// maxCheckFailures is the number of consecutive failed checks at which a command is stopped.
const maxCheckFailures = 3

// A Check periodically tests the health of one supervised command.
type Check struct {
	// Probe runs one test, and returns an error if it fails or if ctx ends first. The output is
	// only logged, whereas the error is recorded in the cluster.
	Probe func(ctx context.Context) (output string, err error)
	// Interval is the time between the starts of two probes, and the timeout of each.
	Interval time.Duration
	// Startup is the initial period in which failures are ignored. A passing probe ends it early.
	Startup time.Duration

	// HealthyFor is the time from the first passing probe to the last one. Failed is true if the
	// check has stopped the command. Both may be read once [Supervisor.Run] has returned.
	HealthyFor time.Duration
	Failed     bool
}

// run probes until ctx ends, and then returns nil. It returns a StuckError if the command is
// unhealthy.
func (c *Check) run(ctx context.Context, logf func(string, ...any)) error {
	startupEnd, failures := time.Now().Add(c.Startup), 0
	var firstPass time.Time
	for ticks := time.Tick(c.Interval); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
		start := time.Now()
		probeCtx, cancel := context.WithTimeoutCause(ctx, c.Interval, fmt.Errorf("timed out after %v", c.Interval))
		output, err := c.Probe(probeCtx)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil //nolint:nilerr // a canceled probe has not failed
		case err == nil:
			firstPass = earliest(firstPass, start)
			failures, c.HealthyFor = 0, start.Sub(firstPass)
			continue
		case firstPass.IsZero() && start.Before(startupEnd):
			continue
		}
		failures++
		if output != "" {
			output = fmt.Sprintf("; output: %q", output)
		}
		logf("health check failed (%d of %d): %v%s", failures, maxCheckFailures, err, output)
		if failures == maxCheckFailures {
			return StuckError(fmt.Sprintf("health check failed %d times in a row: %v", failures, err))
		}
	}
}

// startCheck runs s.Check, if there is one, until stop is called. The channel receives its failure.
func (s *Supervisor) startCheck() (failure <-chan error, stop func()) {
	if s.Check == nil {
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(s.Hold.Context())
	result := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.Check.run(ctx, s.logf); err != nil {
			result <- err
		}
	})
	return result, func() {
		cancel()
		wg.Wait()
	}
}

// handleFailedCheck stops the command, unless it is already shutting down. Many programs fail their
// check during a graceful shutdown, which must keep the time that it was given.
func (s *Supervisor) handleFailedCheck(cause error) {
	hasExited := s.result != nil && (s.finished() || s.mustStopDescendants())
	if s.forwarder.shuttingDown || s.stopCause != nil || hasExited {
		s.logf("ignoring the health check during the shutdown")
		return
	}
	s.Check.Failed = true
	s.stopDeadline = time.Now().Add(s.StopTime)
	s.stop(cause, "")
}
