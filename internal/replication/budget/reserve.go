package budget

import (
	"fmt"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/lockd/locktable"
)

// The end of the state's budget is a reserve, so that an application that leaks does not lock out the others.
const (
	largeSession = 100 // holds, waits and leases
	largePercent = 90  // of the budget; from here on, large sessions get no more
	leasePercent = 95  // from here on, nothing is stored that outlives its session: a leak may open a session for each lease
)

// Grow returns why an encoded command that makes the state grow is refused now.
func (s *State) Grow(command []byte) error {
	used := s.used.Load()
	percent := Budget{Used: used, Limit: s.most}.Percent()
	if percent < largePercent {
		return nil
	}
	var reserve string
	if percent < 100 {
		switch large, outlives := s.classify(command); {
		case large:
			reserve = fmt.Sprintf("The rest is reserved for sessions with fewer than %d locks. ", largeSession)
		case outlives && percent >= leasePercent:
			reserve = "The rest is reserved for locks that end with their session. "
		default:
			return nil
		}
	}
	return server.StateFullError(fmt.Sprintf("locks, sessions and waits take %d MiB of memory, and may take %d MiB (--max-state). %s"+
		"Release what is not needed; \"lockd status NODE\" shows who takes most, \"lockd ls\" what there is", used>>20, s.most>>20, reserve))
}

// classify reports whether a command comes from a large session, and whether what it stores outlives the session.
func (s *State) classify(command []byte) (large, outlives bool) {
	decoded, _ := locktable.Decode(command) // the server has encoded or checked it
	var request locktable.Request
	switch c := decoded.(type) {
	case *locktable.Open, *locktable.TakeLease: // a lease that is taken only replaces another
		return false, false
	case *locktable.Acquire:
		request, outlives = c.Request, c.LeaseTTL > 0 || c.MinHold > 0
	case *locktable.SetValue:
		request, outlives = c.Request, c.LeaseID != [16]byte{}
	default:
		return false, true
	}
	s.view(func(t *locktable.Table) { large = t.SessionTotal(request.Session) >= largeSession })
	return large, outlives
}
