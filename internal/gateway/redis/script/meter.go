package script

import (
	"context"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// checkInterval is the number of steps between checks of the clock and the context.
const checkInterval = 128

// A meter enforces the limits of one run. Its methods end the run with a panic, which
// run.protect recovers.
type meter struct {
	context.Context //nolint:containedctx // The meter is a context that wraps the caller's.

	engine    *Engine
	steps     int
	nextCheck int
	memory    int
	started   time.Duration // moved forward by the time that the run spends waiting
	heavy     bool          // the run holds a slot of the throttle
	aborted   error         // the reason why the run must end
}

func (m *meter) start(ctx context.Context, e *Engine) {
	m.Context = ctx
	m.engine = e
	m.started = e.clock()
	m.nextCheck = checkInterval
}

func (m *meter) finish() {
	if m.heavy {
		m.engine.throttle.release()
	}
}

// Done charges one step. The virtual machine calls it before every instruction and has no other
// hook. The result is never ready, because check polls the wrapped context instead.
func (m *meter) Done() <-chan struct{} {
	m.step(1)
	return nil
}

// step charges n steps.
func (m *meter) step(n int) {
	m.steps += n
	if m.steps >= m.nextCheck {
		m.check()
	}
}

// scan charges for reading n bytes.
func (m *meter) scan(n int) { m.step(n / bytesPerStep) }

func (m *meter) check() {
	m.nextCheck = m.steps + checkInterval
	elapsed := m.engine.clock() - m.started
	switch {
	case m.Err() != nil:
		m.abort(m.Err())
	case m.steps > maxSteps:
		m.abort(errorf("ERR script exceeded the limit of %d instructions", maxSteps))
	case elapsed > maxComputeTime:
		m.abort(errorf("ERR script exceeded the time limit of %v", maxComputeTime))
	case m.steps > maxLightSteps || elapsed > maxLightComputeTime:
		m.becomeHeavy()
	}
}

// allocate charges for count objects of the given size. Call it before the allocation.
func (m *meter) allocate(count, size int) {
	if size > 0 && count > (maxMemoryBytes-m.memory)/size {
		m.abort(errorf("ERR script exceeded the memory limit of %d MiB", maxMemoryBytes>>20))
	}
	m.memory += count * size
	if m.memory > maxLightMemoryBytes {
		m.becomeHeavy()
	}
}

// allocateString charges for a string of n bytes.
func (m *meter) allocateString(n int) { m.allocate(1, stringBytes+n) }

func (m *meter) becomeHeavy() {
	if m.heavy {
		return
	}
	before := m.engine.clock()
	if err := m.engine.throttle.acquire(m.Context.Done()); err != nil {
		if m.Err() != nil {
			err = m.Err()
		}
		m.abort(err)
	}
	m.heavy = true
	m.excludeTimeSince(before)
}

// excludeTimeSince excludes a wait that started at the given time from the compute time.
func (m *meter) excludeTimeSince(before time.Duration) { m.started += m.engine.clock() - before }

// abort ends the run with an error that the script cannot catch.
func (m *meter) abort(err error) {
	m.aborted = err
	unwind(lua.LNil)
}

// unwind returns control to the innermost run.protect.
func unwind(value lua.LValue) {
	// gopher-lua builds a stack trace unless one is present, at a cost that the script controls.
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: value, StackTrace: "omitted"})
}
