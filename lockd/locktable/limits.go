package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Limits. All of them are part of the replicated behaviour: a change needs a new command version.
const (
	NameMax           = locktypes.MaxNameLen  // bytes of a name
	NamesMax          = locktypes.MaxNames    // names of one Acquire
	ValueMax          = locktypes.MaxValueLen // bytes of a value
	DelayMax          = time.Minute           // longest lock-delay
	WaitMax           = 30 * 24 * time.Hour
	LeaseMin          = locktypes.MinLeaseTTL // shortest TTL of a lease
	LeaseMax          = locktypes.MaxLeaseTTL
	MinHoldMax        = locktypes.MaxMinHold // maximum of Acquire.MinHold
	SlotsMax          = 1 << 20              // slots of one lock
	SeenMax           = 64                   // waits named as seen in one request
	ExpireMax         = 250                  // lives in one Expire
	HoldsMax          = 1_000_000            // holds of one session, leases that it acquired counted
	WaitsMax          = 100_000              // waits of one session, decided but unseen ones counted
	WaitersMax        = 200_000              // waiters of one lock
	RecordsPerNameMax = 64                   // holds and waits of one session on one name
	SeedMax           = 1<<53 - 1<<44        // highest token seed; tokens stay below 2^53
	EntryRecordsMax   = 1000                 // records one entry changes
	EntryBytesMax     = 512 << 10            // bytes of records one entry changes
	EntryStepsMax     = 16_000               // steps one entry takes, see Cost
	EmbargoMin        = time.Minute          // shortest default pause of grants after a restore
	PriorityMax       = locktypes.MaxPriority
	CountMax          = 1000 // slots of one Acquire
	ByMax             = 256  // bytes of who breaks a hold
	ReasonMax         = 1024
	GraceMax          = 24 * time.Hour
	AccountMax        = 64 // bytes of the name of an Account
)
