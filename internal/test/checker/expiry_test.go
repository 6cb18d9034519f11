package checker

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// A client whose deadline passes just before a keepalive is confirmed closes the session as lost.
// That is recorded as an expiry, but only the leader has to wait for the TTL.
func TestClientMayGiveUpBeforeTTL(t *testing.T) {
	tier.Full(t)
	ref := session.Ref{ID: session.ID{1}, Index: 1}
	for cmd, want := range map[locktable.Command]int{&locktable.Close{}: 0, &locktable.Expire{}: 1} {
		rp := &replayer{
			report: &report{countByCheck: map[string]int{}},
			traffic: &traffic{
				ttls:     map[session.ID]time.Duration{ref.ID: time.Second},
				renewals: map[session.Ref][]renewal{ref: {{sent: 1, received: 2, status: wire.Renewed}}},
			},
			log:         []Entry{{At: int64(100 * time.Millisecond)}},
			commands:    []locktable.Command{cmd},
			sessionEnds: map[session.Ref]sessionEnd{ref: {reason: locktable.Expired}},
		}
		rp.checkExpiry(Options{})
		if got := rp.report.countByCheck["expiry"]; got != want {
			t.Errorf("%T: got %d violations, want %d", cmd, got, want)
		}
	}
}
