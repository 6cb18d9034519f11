package locktypes

import (
	"strconv"
	"time"
)

// Forever is the wait timeout of a request that waits indefinitely.
const Forever time.Duration = 1<<63 - 1

// Mode is the mode in which a lock is requested and held. Exclusive and Shared apply to read-write
// locks. Slot applies to semaphores.
type Mode uint8

// Lock modes.
const (
	Exclusive Mode = 1
	Shared    Mode = 2
	Slot      Mode = 3
)

// String returns the name of the mode.
func (m Mode) String() string { return enumName(int(m), "", "exclusive", "shared", "slot") }

// EndReason is the reason that a hold or session ended.
type EndReason uint8

// End reasons.
const (
	NotEnded   EndReason = 0 // not ended, or no previous hold is recorded
	Released   EndReason = 1 // released by the holder, or canceled
	Closed     EndReason = 2 // the session was closed
	Expired    EndReason = 3 // the session or lease expired
	Broken     EndReason = 4 // broken by an operator
	HandedOver EndReason = 5 // the lease was taken over by a successor
	Forgotten  EndReason = 6 // the session was discarded when the cluster was restored
)

// String returns the name of the end reason.
func (r EndReason) String() string {
	return enumName(int(r), "unknown", "released", "closed", "expired", "broken", "handed on", "forgotten")
}

// HoldEnd describes how the previous hold of a lock ended.
type HoldEnd struct {
	How   EndReason // end reason; 0 if no previous hold is recorded
	Token uint64    // fencing token of the previous hold
}

// Validity is the status of a fencing token.
type Validity uint8

// Token statuses.
const (
	Valid Validity = 1 // the token belongs to a current holder
	Stale Validity = 2 // the lock is held with a different token
	Free  Validity = 3 // the lock is not held
)

// String returns the name of the status.
func (v Validity) String() string { return enumName(int(v), "", "valid", "stale", "free") }

// Check is the result of checking one fencing token.
type Check struct {
	Validity Validity // 1: valid, 2: stale, 3: free
	Newest   uint64   // newest recorded token of the lock; 0 if the lock does not exist
	Floor    uint64   // lowest token among the holders as of the last grant
}

// Obstacle is the reason that a lock request cannot be granted immediately.
type Obstacle uint8

// Obstacles, in the order in which the lock table checks for them.
const (
	ObstacleUnknown Obstacle = 0 // no obstacle was reported
	NoObstacle      Obstacle = 1 // the request would be granted immediately
	Embargoed       Obstacle = 2 // the cluster was restored and grants no locks yet
	KindMismatch    Obstacle = 3 // the name is in use as a different kind of lock
	HeldByOthers    Obstacle = 4 // the lock has conflicting holders
	LockDelay       Obstacle = 5 // the lock-delay of a lost hold is in effect
	WaitersAhead    Obstacle = 6 // earlier requests are queued
)

// String returns the name of the obstacle.
func (o Obstacle) String() string {
	return enumName(int(o), "unknown", "none", "no grants yet", "other kind", "held", "lock-delay", "queue")
}

// enumName returns names[i], or i in decimal if the value has no name.
func enumName(i int, names ...string) string {
	if i < len(names) && names[i] != "" {
		return names[i]
	}
	return strconv.Itoa(i)
}
