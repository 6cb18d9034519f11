package membership

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// mismatchTTL is how long a mismatch is reported after its last occurrence. Seeds and failed
	// members are retried at least twice in that period.
	mismatchTTL = 3 * rejoinInterval
	// maxMismatches is the maximum number of addresses for which a mismatch is retained.
	maxMismatches = 16
)

// mismatchError marks a rejection that is caused by different gossip keys or cluster names.
type mismatchError struct{ error }

func isExpired(_ string, r Rejection) bool { return time.Since(r.At) > mismatchTTL }

// maxReasons is the maximum number of distinct rejection reasons that are tracked per address.
const maxReasons = 8

// rejectionLog remembers recent rejections by address, with bounded memory. It suppresses repeated
// reports, and retains the mismatches. It is not safe for concurrent use.
type rejectionLog struct {
	reported   map[string][]string  // reasons already reported
	mismatches map[string]Rejection // see Gossip.Mismatches
}

func newRejectionLog() rejectionLog {
	return rejectionLog{reported: map[string][]string{}, mismatches: map[string]Rejection{}}
}

// markReported records that r is being reported. It returns false if the same reason has already
// been reported for the address.
func (l *rejectionLog) markReported(r Rejection) bool {
	reported := l.reported[r.Address]
	if slices.Contains(reported, r.Reason.Error()) {
		return false
	}
	if len(l.reported) >= maxPending || len(reported) >= maxReasons {
		clear(l.reported)
	}
	l.reported[r.Address] = append(reported, r.Reason.Error())
	return true
}

// forgetReported allows all reasons to be reported again for the address and for its host.
func (l *rejectionLog) forgetReported(address netip.AddrPort) {
	delete(l.reported, address.String())
	delete(l.reported, address.Addr().String())
}

// recordMismatch records a rejection for [Gossip.Mismatches].
func (l *rejectionLog) recordMismatch(r Rejection) {
	if r.Address == "" { // memberlist logs some failed joins without an address
		return
	}
	maps.DeleteFunc(l.mismatches, isExpired)
	if _, ok := l.mismatches[r.Address]; ok || len(l.mismatches) < maxMismatches {
		l.mismatches[r.Address] = r
	}
}

func (l *rejectionLog) forgetMismatch(address string) { delete(l.mismatches, address) }

// currentMismatches removes the mismatches that have expired or been resolved, and returns the
// others, sorted by address.
func (l *rejectionLog) currentMismatches(members map[string]Member, self Peer) []Rejection {
	maps.DeleteFunc(l.mismatches, isExpired)
	for _, m := range members { // a node that has joined since then no longer has a mismatch
		for _, address := range []string{m.Address.String(), m.Address.Addr().String()} {
			if m.Status == Alive && m.Peer != self && m.Since.After(l.mismatches[address].At) {
				delete(l.mismatches, address)
			}
		}
	}
	return slices.SortedFunc(maps.Values(l.mismatches), func(a, b Rejection) int {
		return cmp.Compare(a.Address, b.Address)
	})
}

// Mismatches returns the nodes that recently failed to gossip with this one because they have a
// different gossip key or cluster name, sorted by address.
func (g *Gossip) Mismatches() []Rejection {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.rejected.currentMismatches(g.members, g.opts.Self.Peer)
}
