package client

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A Preference selects the kind of node that a [Client] connects to. If no such node is reachable,
// the client uses any other node.
type Preference string

// Node preferences.
const (
	// PreferLeader connects to the leader, which gives the lowest latency.
	PreferLeader Preference = "leader"

	// PreferLearners connects to learners (non-voting nodes), to keep the load of a large number of
	// clients off the leader. Clients are spread evenly across the learners and rebalance when a
	// learner recovers. If there is no learner, followers are used.
	PreferLearners Preference = "learners"
)

func (p Preference) validate() error {
	switch p {
	case "", PreferLeader, PreferLearners:
		return nil
	}
	return fmt.Errorf("client: Config.Prefer is %q, want %s or %s", string(p), PreferLeader, PreferLearners)
}

// preferredLocked returns the preferred nodes, best first. The caller must hold d.mu.
//
// Nodes with the same role are ranked by rendezvous hashing (Thaler and Ravishankar, 1998), which
// gives each client its own stable order. The clients of a failed node therefore spread evenly over
// the remaining nodes, and only those clients move back when it recovers.
func (d *directory) preferredLocked() []wire.Node {
	if d.prefer != PreferLearners {
		return slices.DeleteFunc(slices.Clone(d.nodes), func(n wire.Node) bool { return n.ID != d.leader })
	}
	load := func(n wire.Node) int { // relative load of the node's role
		switch {
		case n.ID == d.leader:
			return 2
		case n.Voter:
			return 1
		default:
			return 0
		}
	}
	return slices.SortedFunc(slices.Values(d.nodes), func(a, b wire.Node) int {
		return cmp.Or(load(a)-load(b), cmp.Compare(maphash.Comparable(d.seed, a.ID), maphash.Comparable(d.seed, b.ID)))
	})
}

// betterNodes returns the nodes that rank above current, best first. It omits nodes that failed
// recently.
func (d *directory) betterNodes(current uint64) (nodes []wire.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.preferredLocked() {
		if n.ID == current {
			break
		}
		if n.Address != "" && !d.failedRecentlyLocked(n.Address) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// connectToBetter returns a link to a node that ranks above the node with ID current. It skips the
// node with ID avoid. It returns nil if no such node responds within preferredNodeTimeout.
func (d *directory) connectToBetter(ctx context.Context, current, avoid uint64) *link {
	for _, n := range d.betterNodes(current) {
		if n.ID == avoid {
			continue
		}
		l, err := d.tryConnect(ctx, n.Address, preferredNodeTimeout)
		switch {
		case err != nil:
		case l.welcome.Leader == 0 && d.prefer == PreferLearners: // the node is partitioned
			l.close()
			d.recordResult(n.Address, errTimeout)
		default:
			return l
		}
	}
	return nil
}
