package client

import "context"

// A phase is a stage in the life of a client. Shutdown enters phaseDraining, and Close skips to
// phaseStopping.
type phase uint8

const (
	phaseOpen     phase = iota
	phaseDraining       // only running work can acquire locks
	phaseStopping       // holds have ended locally, and only releases continue
	phaseClosed         // the sessions are closed or parked, and no goroutine can start
)

// A lifecycle holds the phase of a client. Each phase has a context that is canceled when the phase
// begins. That context is the parent of the previous phase's context, so the phase only advances.
type lifecycle [phaseClosed + 1]struct {
	ctx   context.Context
	begin context.CancelCauseFunc
}

func newLifecycle() (l lifecycle) {
	ctx := context.Background() //nolint:forbidigo // a Client outlives every call; Close ends it
	for p := phaseClosed; p > phaseOpen; p-- {
		ctx, l[p].begin = context.WithCancelCause(ctx) //nolint:fatcontext // three phases
		l[p].ctx = ctx
	}
	return l
}

// advance moves the client to phase p, unless it is already there or beyond.
func (c *Client) advance(p phase) {
	cause := ErrClosed
	if p == phaseDraining {
		cause = errShuttingDown
	}
	c.mu.Lock() // a session or goroutine starts either before the change or not at all
	defer c.mu.Unlock()
	c.lifecycle[p].begin(cause)
}

// until returns a context that is canceled when the client reaches phase p.
func (c *Client) until(p phase) context.Context { return c.lifecycle[p].ctx }

// hasReached reports whether the client is in phase p or beyond.
func (c *Client) hasReached(p phase) bool { return c.until(p).Err() != nil }

// wasShutDown reports whether Shutdown, rather than Close, has ended phaseOpen.
func (c *Client) wasShutDown() bool {
	return context.Cause(c.until(phaseDraining)) == errShuttingDown //nolint:errorlint // the cause is not wrapped
}

// A driverState is a stage in the life of a session's driver. It only advances.
type driverState uint8

const (
	driverRunning     driverState = iota
	driverInterrupted             // holds have ended locally, but their work may still be running
	driverClosing                 // the core is closing the session in the cluster
	driverStopping                // the driver stops at the end of the current step
	driverStopped                 // no more steps can run
)

func (d *driver) advance(state driverState) { d.state = max(d.state, state) }

func (d *driver) isClosing() bool { return d.state >= driverClosing }
