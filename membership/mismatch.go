package membership

import (
	"cmp"
	"maps"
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

// recordMismatch records a rejection for Mismatches. The caller must hold mu.
func (g *Gossip) recordMismatch(r Rejection) {
	if r.Address == "" { // memberlist logs some failed joins without an address
		return
	}
	maps.DeleteFunc(g.mismatches, isExpired)
	if _, ok := g.mismatches[r.Address]; ok || len(g.mismatches) < maxMismatches {
		g.mismatches[r.Address] = r
	}
}

// Mismatches returns the nodes that recently failed to gossip with this one because they have a
// different gossip key or cluster name, sorted by address.
func (g *Gossip) Mismatches() []Rejection {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.mismatches, isExpired)
	for _, m := range g.members { // a node that has joined since then no longer has a mismatch
		for _, address := range []string{m.Address.String(), m.Address.Addr().String()} {
			if m.Status == Alive && m.Peer != g.opts.Self.Peer && m.Since.After(g.mismatches[address].At) {
				delete(g.mismatches, address)
			}
		}
	}
	return slices.SortedFunc(maps.Values(g.mismatches), func(a, b Rejection) int {
		return cmp.Compare(a.Address, b.Address)
	})
}
