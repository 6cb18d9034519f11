package locktypes

import (
	"strconv"
	"time"
)

// Forever is the wait of a request that waits without limit.
const Forever time.Duration = 1<<63 - 1

// Mode is how a lock is asked for, and held. Exclusive and Shared make a read-write lock, Slot makes a lock of so many slots.
type Mode uint8

// The modes.
const (
	Exclusive Mode = 1
	Shared    Mode = 2
	Slot      Mode = 3
)

// String returns the mode in a word.
func (m Mode) String() string { return nameAt(int(m), "", "exclusive", "shared", "slot") }

// How tells how a hold or a session ended.
type How uint8

// How it ended.
const (
	NotEnded  How = 0 // no hold before this one is known
	Released  How = 1 // by its holder, or cancelled
	Closed    How = 2 // its session was closed
	Expired   How = 3 // its session's or its lease's time ran out
	Broken    How = 4 // by an operator
	HandedOn  How = 5 // a lease taken over
	Forgotten How = 6 // the cluster's incarnation ended, and its session with it
)

// String returns how it ended, in words.
func (h How) String() string {
	return nameAt(int(h), "unknown", "released", "closed", "expired", "broken", "handed on", "forgotten")
}

// Ending tells how the hold before a grant ended.
type Ending struct {
	How   How    // 0: none known, 1: released, 2: closed, 3: expired, 4: broken, 5: handed on, 6: forgotten
	Token uint64 // of that hold
}

// Validity says what a token is worth.
type Validity uint8

// What a token may be worth.
const (
	Valid Validity = 1 // a living holder has it
	Stale Validity = 2 // others hold the lock
	Free  Validity = 3 // nobody holds the lock
)

// String returns what the token is worth, in a word.
func (v Validity) String() string { return nameAt(int(v), "", "valid", "stale", "free") }

// Check is the answer about one token.
type Check struct {
	Validity Validity // 1: valid, a living holder has it; 2: stale, others hold the lock; 3: free, nobody holds it
	Newest   uint64   // newest token granted of the name, as far as it is known; 0 if there is no such lock
	Floor    uint64   // lowest token held at the last grant
}

// Obstacle is what keeps a request for a lock from being granted.
type Obstacle uint8

// The obstacles, in the order in which they are looked for.
const (
	NothingTold   Obstacle = 0 // the node runs a release that does not tell
	NoObstacle    Obstacle = 1 // it would be granted now
	NoGrants      Obstacle = 2 // the cluster was restored, and grants nothing yet
	OtherKind     Obstacle = 3 // the name is in use as another kind of lock
	HeldByOthers  Obstacle = 4 // holders
	DelayedByLoss Obstacle = 5 // the lock-delay of a hold that was lost
	OthersFirst   Obstacle = 6 // requests that came before
)

// String returns the obstacle in words.
func (o Obstacle) String() string {
	return nameAt(int(o), "unknown", "none", "no grants yet", "other kind", "held", "lock-delay", "queue")
}

func nameAt(i int, names ...string) string {
	if i < len(names) && names[i] != "" {
		return names[i]
	}
	return strconv.Itoa(i)
}
