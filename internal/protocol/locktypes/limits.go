package locktypes

import "time"

// Limits on the fields of a request. The lock table enforces them, and the Go client checks them
// before it sends a request. They are part of the replicated behavior, so changing one requires a
// new cluster version.
const (
	MaxNameLen   = 512                 // maximum length of a lock name in bytes
	MaxNames     = 64                  // maximum number of locks in one acquire request
	MaxValueLen  = 64 << 10            // maximum length of a hold's value in bytes
	MaxPriority  = 100                 // highest queue priority
	MinLeaseTTL  = time.Second         // shortest TTL of a lease below cluster version 6
	MaxLeaseTTL  = 30 * 24 * time.Hour // longest TTL of a lease
	MinHoldLimit = MaxLeaseTTL         // upper bound for a request's minimum hold time
)

// MinShortLeaseTTL is the shortest TTL of a lease from cluster version 6 on.
const MinShortLeaseTTL = time.Millisecond
