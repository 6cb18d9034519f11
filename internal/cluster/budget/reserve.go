package budget

import (
	"fmt"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// The last part of the state budget is reserved, so that one application that leaks locks cannot
// block all others.
const (
	// largeSessionLocks is the number of holds, waits and leases at which a session is considered
	// large.
	largeSessionLocks = 100
	// rejectLargeSessionsPercent is the budget usage at which large sessions can no longer add
	// state.
	rejectLargeSessionsPercent = 90
	// rejectLeasesPercent is the budget usage at which state that outlives its session, such as a
	// lease, is rejected. The limit on large sessions is not enough, because a leaking application
	// may open a new session for each lease.
	rejectLeasesPercent = 95
)

// CheckGrowth returns an error if the budget does not allow the encoded command to add state.
func (s *State) CheckGrowth(command []byte) error {
	used := s.used.Load()
	percent := nodetypes.Budget{Used: used, Limit: s.limit}.Percent()
	if percent < rejectLargeSessionsPercent {
		return nil
	}
	var reserveNote string
	if percent < 100 {
		switch isLargeSession, outlivesSession := s.classify(command); {
		case isLargeSession:
			reserveNote = fmt.Sprintf("The rest is reserved for sessions with fewer than %d locks. ", largeSessionLocks)
		case outlivesSession && percent >= rejectLeasesPercent:
			reserveNote = "The rest is reserved for locks that end with their session. "
		default:
			return nil
		}
	}
	return fmt.Errorf("locks, sessions and waiters use %d MiB of memory; the limit is %d MiB (--max-state). %s"+
		"Release unused locks. Run \"lockd status NODE\" to see the top consumers "+
		"and \"lockd ls\" to list locks", used>>20, s.limit>>20, reserveNote)
}

// classify reports whether a command is from a large session, and whether the state that it adds
// outlives the session.
func (s *State) classify(command []byte) (isLargeSession, outlivesSession bool) {
	// The server has already encoded or validated the command.
	decoded, _ := locktable.Decode(command)
	var request locktable.Request
	var owner uint64 // each client of a gateway counts as a session
	switch c := decoded.(type) {
	case *locktable.Open, *locktable.TakeLease: // taking a lease only replaces another lease
		return false, false
	case *locktable.Acquire:
		request, outlivesSession = c.Request, c.LeaseTTL > 0 || c.MinHold > 0
	case *locktable.SetValue:
		request, outlivesSession = c.Request, c.LeaseID != [16]byte{}
	case *locktable.UpdateKeys:
		request = c.Request
		owner = c.Guard.Owner
		outlivesSession = true
	default:
		return false, true
	}
	s.view(func(t *locktable.Table) { isLargeSession = t.OwnerTotal(request.Session, owner) >= largeSessionLocks })
	return isLargeSession, outlivesSession
}
