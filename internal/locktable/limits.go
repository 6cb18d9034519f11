package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Limits on the fields of commands. All limits in this file are part of the replicated behavior, so
// changing one requires a new command version.
const (
	MaxNameLen        = locktypes.MaxNameLen   // maximum length of a lock name in bytes
	MaxNames          = locktypes.MaxNames     // maximum number of names in one Acquire
	MaxValueLen       = locktypes.MaxValueLen  // maximum length of a value in bytes
	MaxLockDelay      = time.Minute            // maximum lock-delay
	MaxWait           = 30 * 24 * time.Hour    // maximum finite Acquire.Wait
	MinLeaseTTL       = locktypes.MinLeaseTTL  // minimum TTL of a lease below cluster version 6
	MaxLeaseTTL       = locktypes.MaxLeaseTTL  // maximum TTL of a lease
	MinHoldLimit      = locktypes.MinHoldLimit // maximum of Acquire.MinHold
	MaxSlots          = 1 << 20                // maximum number of slots of a lock
	MaxAckedWaiters   = 64                     // maximum length of Request.Seen
	MaxExpireSessions = 250                    // maximum number of sessions in one Expire
	MinEmbargo        = time.Minute            // minimum of the default embargo after a restore
	MaxPriority       = locktypes.MaxPriority  // maximum of Acquire.Priority
	MaxRequestSlots   = 1000                   // maximum of Acquire.Count
	MaxOperatorLen    = 256                    // maximum length of Break.By in bytes
	MaxReasonLen      = 1024                   // maximum length of Break.Reason in bytes
	MaxBreakGrace     = 24 * time.Hour         // maximum of Break.Grace
	maxAccountLen     = 64                     // maximum length of Account.Name in bytes
)

// MinShortLeaseTTL is the minimum TTL of a lease from cluster version 6 on. A lease with a TTL
// below [MinLeaseTTL] lasts up to 100 ms longer than requested, to tolerate small clock jumps.
const MinShortLeaseTTL = locktypes.MinShortLeaseTTL

// MaxSeed is the maximum starting value of the token counter. It keeps tokens below 2^53.
const MaxSeed = 1<<53 - 1<<44

// Limits on the state of one session or lock.
const (
	// MaxSessionHolds is the maximum number of holds of one session, including the leases that it
	// acquired.
	MaxSessionHolds = 1_000_000
	// MaxSessionWaits is the maximum number of waiters of one session, including finished waiters
	// that the client has not acknowledged.
	MaxSessionWaits = 100_000
	// MaxWaiters is the maximum number of waiters for one lock.
	MaxWaiters = 200_000
	// MaxMemberRequests is the maximum number of queued requests of one member of a pool.
	MaxMemberRequests = 32
	// MaxRecordsPerName is the maximum number of holds and waiters of one session on one lock,
	// below cluster version 9.
	MaxRecordsPerName = 64
)

// Limits on the work that one entry performs. See [Cost].
const (
	MaxEntryRecords = 1000      // maximum number of changed records
	MaxEntryBytes   = 512 << 10 // maximum total size of those records in bytes
	MaxEntrySteps   = 16_000    // maximum number of steps
)
