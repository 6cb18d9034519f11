package wire

import "github.com/lockd/lockd/internal/protocol/locktypes"

// Mode is how a lock is asked for.
type Mode = locktypes.Mode

// The modes. Exclusive and Shared make a read-write lock, Slot makes a lock of Limit slots.
const (
	Exclusive = locktypes.Exclusive
	Shared    = locktypes.Shared
	Slot      = locktypes.Slot
)

// How tells how a hold or a session ended.
type How = locktypes.How

// How it ended.
const (
	NotEnded  = locktypes.NotEnded
	Released  = locktypes.Released
	Closed    = locktypes.Closed
	Expired   = locktypes.Expired
	Broken    = locktypes.Broken
	HandedOn  = locktypes.HandedOn
	Forgotten = locktypes.Forgotten
)

// Ending tells how the hold before a grant ended.
type Ending = locktypes.Ending

// Validity says what a token is worth.
type Validity = locktypes.Validity

// What a token may be worth.
const (
	Valid = locktypes.Valid
	Stale = locktypes.Stale
	Free  = locktypes.Free
)

// Check is the answer about one token.
type Check = locktypes.Check

// Obstacle is what keeps a request from being granted.
type Obstacle = locktypes.Obstacle
