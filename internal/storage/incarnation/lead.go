package incarnation

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

const (
	// tokensPerSecond is the rate at which [locktable.TokenSeed] grows.
	tokensPerSecond = 1 << 22
	// headroom allows for the grants that follow the highest known token. It lasts for two days at
	// 100,000 grants per second, and the clock covers it in 68 minutes.
	headroom = 1 << 34
	// minLead is the smallest lead that is not ordinary skew between the clocks of the nodes.
	minLead = 10 * time.Second
	// maxCountedAge limits the age of data that is added to its seed.
	maxCountedAge = 30 * 24 * time.Hour
)

// A Lead describes fencing tokens that are ahead of the wall clock. Until the clock catches up, a
// seed that is derived from it is too low. The zero value means that the tokens are not ahead.
type Lead struct {
	Duration time.Duration // until the clock catches up, in whole seconds
	// Floor is a token floor with room for later grants. It is rounded, so it rarely changes.
	Floor uint64
}

// LeadOf compares the newest token with the time now. The result is zero if now is out of range.
func LeadOf(token uint64, now time.Time) Lead {
	seed, err := locktable.TokenSeed(now, time.Time{}, time.Time{}, 0)
	if err != nil || token < seed+tokensIn(minLead) {
		return Lead{}
	}
	return Lead{
		Duration: time.Duration((token-seed)/tokensPerSecond) * time.Second,
		Floor:    min((token/headroom+2)*headroom, locktable.MaxSeed),
	}
}

func tokensIn(d time.Duration) uint64 { return uint64(d.Seconds() * tokensPerSecond) }

// seedAhead returns the seed for data whose tokens are ahead of a clock that is otherwise
// plausible. The seed grows with the age of the data, so that a second restore of the same file
// starts above the tokens of the first.
func seedAhead(now, lastWrite time.Time, lastToken uint64) (uint64, error) {
	lead := max(LeadOf(lastToken, now).Duration, minLead)
	if lead <= session.MaxTTL {
		// Clocks may differ by this much. With headroom, such tokens would be ahead of all clocks.
		return 0, fmt.Errorf("%w: token %d is ahead of it, so retry in %v if it is correct",
			locktable.ErrWallClock, lastToken, lead+time.Second)
	}
	seed := lastToken + headroom
	if !lastWrite.IsZero() {
		// Some tools reset file times to 1970, which must not use up the tokens of decades.
		seed += tokensIn(min(now.Sub(lastWrite), maxCountedAge))
	}
	if seed > locktable.MaxSeed {
		return 0, fmt.Errorf("%w: token %d is too far ahead of it", locktable.ErrWallClock, lastToken)
	}
	return seed, nil
}
