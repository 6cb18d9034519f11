package pacing

// A Limit is the number of acquisitions that a sender may have in flight. The zero value is
// unlimited.
type Limit struct {
	halves uint64 // twice the limit, or 0 if there is none
}

// Set applies the limit of a Throttle event.
func (l *Limit) Set(limit uint32) { l.halves = 2 * uint64(max(limit, 1)) }

// Grow records that an acquisition has received a reply. Two replies raise the limit by one.
func (l *Limit) Grow() {
	if l.halves > 0 {
		l.halves++
	}
}

// Clear removes the limit. Call it when no acquisition is in flight or waiting to be sent.
func (l *Limit) Clear() { l.halves = 0 }

// IsSet reports whether a limit applies.
func (l *Limit) IsSet() bool { return l.halves > 0 }

// Allows reports whether a sender with inFlight acquisitions in flight may send another.
func (l *Limit) Allows(inFlight int) bool { return l.halves == 0 || uint64(inFlight) < l.halves/2 }
