//go:build clockskew

package clockskew

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

// Enabled reports whether the binary was built with the clockskew tag.
const Enabled = true

// state must match lockdState in overlay.go.
type state struct {
	base      int64 // system time at which drift replaces prevDrift
	offset    int64 // offset of the monotonic clock
	drifted   int64 // drift accumulated by both clocks at base
	prevDrift int64
	drift     int64
	wall      int64 // offset of the wall clock
}

// driftDelay is the time between a call to Set and the start of the new drift. During that time,
// the old and new states apply the same drift. The clock therefore cannot step back for a thread
// that still uses the old state.
const driftDelay = int64(10 * time.Millisecond)

//go:linkname totalDrift runtime.lockdTotalDrift
func totalDrift(s *state, mono int64) int64

//go:linkname runtimeClock runtime.lockdClock
var runtimeClock unsafe.Pointer

//go:linkname systemTime runtime.lockdSystemTime
func systemTime() int64

var setMu sync.Mutex // serializes calls to Set

// Set skews the clocks of this process. It blocks until the drift of the previous call has taken
// effect. It is safe for concurrent use.
func Set(c Clock) {
	setMu.Lock()
	defer setMu.Unlock()
	old := (*state)(atomic.LoadPointer(&runtimeClock))
	for old != nil && systemTime() < old.base {
		runtime.Gosched()
	}
	next := &state{base: systemTime() + driftDelay, drift: c.Drift, wall: int64(c.Wall), offset: int64(c.Jump)}
	if old != nil {
		next.drifted, next.prevDrift = totalDrift(old, next.base), old.drift
		next.offset += old.offset
	}
	atomic.StorePointer(&runtimeClock, unsafe.Pointer(next))
}
