package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Limits on the fields of commands. All limits in this file are part of the replicated behavior, so
// changing one requires a new command version.
const (
	NameMax     = locktypes.MaxNameLen  // maximum length of a lock name in bytes
	NamesMax    = locktypes.MaxNames    // maximum number of names in one Acquire
	ValueMax    = locktypes.MaxValueLen // maximum length of a value in bytes
	DelayMax    = time.Minute           // maximum lock-delay
	WaitMax     = 30 * 24 * time.Hour   // maximum finite Acquire.Wait
	LeaseMin    = locktypes.MinLeaseTTL // minimum TTL of a lease
	LeaseMax    = locktypes.MaxLeaseTTL // maximum TTL of a lease
	MinHoldMax  = locktypes.MaxMinHold  // maximum of Acquire.MinHold
	SlotsMax    = 1 << 20               // maximum number of slots of a lock
	SeenMax     = 64                    // maximum length of Request.Seen
	ExpireMax   = 250                   // maximum number of sessions in one Expire
	EmbargoMin  = time.Minute           // minimum of the default embargo after a restore
	PriorityMax = locktypes.MaxPriority // maximum of Acquire.Priority
	CountMax    = 1000                  // maximum of Acquire.Count
	ByMax       = 256                   // maximum length of Break.By in bytes
	ReasonMax   = 1024                  // maximum length of Break.Reason in bytes
	GraceMax    = 24 * time.Hour        // maximum of Break.Grace
	AccountMax  = 64                    // maximum length of Account.Name in bytes
)

// MaxSeed is the maximum token seed. It keeps tokens below 2^53.
const SeedMax = 1<<53 - 1<<44

// Limits on the state of one session or lock.
const (
	// MaxSessionHolds is the maximum number of holds of one session, including the leases that it
	// acquired.
	HoldsMax = 1_000_000
	// MaxSessionWaits is the maximum number of waits of one session, including finished waits that
	// the client has not acknowledged.
	WaitsMax = 100_000
	// MaxWaiters is the maximum number of waiters for one lock.
	WaitersMax = 200_000
	// MaxRecordsPerName is the maximum number of holds and waits of one session on one lock.
	RecordsPerNameMax = 64
)

// Limits on the work that one entry performs. See [Cost].
const (
	EntryRecordsMax = 1000      // maximum number of changed records
	EntryBytesMax   = 512 << 10 // maximum total size of those records in bytes
	EntryStepsMax   = 16_000    // maximum number of steps
)
