package locktable

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/session"
)

// leaseJumpTolerance is how far cluster time may run ahead of a client's clock without ending a
// lease that the client still relies on. It covers two undetected jumps of the leader's clock.
const leaseJumpTolerance = 2 * session.MaxCountedInterval

// paddedTTL returns how long a lease with the requested TTL lasts. A client stops relying on a
// lease one tenth of the TTL early. For a TTL below MinLeaseTTL, that margin is less than
// leaseJumpTolerance, so the table adds the difference. A TTL of 0 means no lease and is unchanged.
func paddedTTL(ttl time.Duration) time.Duration {
	if !isShortTTL(ttl) {
		return ttl
	}
	return ttl + leaseJumpTolerance - ttl/10
}

// isShortTTL reports whether ttl is a valid lease TTL only from cluster version 6 on.
func isShortTTL(ttl time.Duration) bool { return MinShortLeaseTTL <= ttl && ttl < MinLeaseTTL }

// requestedLeaseTTL returns the lease TTL in cmd, or 0 if it has none.
func requestedLeaseTTL(cmd Command) time.Duration {
	switch c := cmd.(type) {
	case *Acquire:
		return c.LeaseTTL
	case *RenewLease:
		return c.TTL
	case *TakeLease:
		return c.TTL
	}
	return 0
}

// validateLeaseTTL accepts a short TTL at every cluster version, because RequiredVersion covers it.
func validateLeaseTTL(field string, ttl time.Duration) error {
	if ttl < MinShortLeaseTTL || ttl > MaxLeaseTTL {
		return fmt.Errorf("%s: %v is not between %v and %v", field, ttl, MinShortLeaseTTL, MaxLeaseTTL)
	}
	return nil
}
