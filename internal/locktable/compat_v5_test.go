package locktable_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/lockd/lockd/internal/locktable"
)

// TestVersions2To8AreUnchanged applies random histories at cluster versions 2 to 8, and checks the
// reply, the effects and the state hash of every entry. The expected results come from builds that
// supported at most version 5, 6, 7 and 8. The histories include leases below one second, which the
// first of those builds rejected.
//
// The golden checksums must never change, and neither must the commands that the test generates.
func TestVersions2To8AreUnchanged(t *testing.T) {
	datadriven.RunTest(t, "testdata/golden/versions.txt", func(t *testing.T, d *datadriven.TestData) string {
		var version, seeds, entries uint64
		d.ScanArgs(t, "version", &version)
		d.ScanArgs(t, "seeds", &seeds)
		d.ScanArgs(t, "entries", &entries)
		out := ""
		for seed := range seeds {
			h := newHistory(t, seed)
			h.numNames, h.numSessions, h.usesOptions = 6, 5, true
			h.apply(&locktable.Upgrade{Term: h.term, Version: version})
			for h.index < entries {
				switch h.rng.IntN(12) {
				case 0:
					h.apply(h.shortLeaseCommand())
				case 1, 2, 3:
					h.apply(h.v3Command())
				case 4:
					if version >= locktable.VersionKeys {
						h.apply(h.v6Command())
					}
					h.step()
				default:
					h.step()
				}
			}
			out += fmt.Sprintf("%d: %s after %d entries\n", seed, h.checksum, h.index)
		}
		return out
	})
}

// shortLeaseCommand returns a command that acquires, renews or takes over a lease with a TTL below
// one second.
func (h *history) shortLeaseCommand() locktable.Command {
	g, ttl := h.randomGrant(), time.Duration(1+h.rng.IntN(999))*time.Millisecond
	name, id := g.acquire.Names[0], g.acquire.LeaseID
	switch h.rng.IntN(3) {
	case 0:
		return &locktable.RenewLease{Name: name, ID: id, Token: g.token, TTL: ttl}
	case 1:
		return &locktable.TakeLease{Name: name, ID: id, Token: g.token, NewID: h.randomLeaseID(), TTL: ttl}
	default:
		a := h.randomAcquire()
		a.Reentrant, a.LeaseID, a.LeaseTTL = false, h.randomLeaseID(), ttl
		return a
	}
}
