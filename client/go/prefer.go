package client

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Preference says which nodes a Client connects to as long as they answer. When they do not, it goes on over any other node.
type Preference string

// The values of Preference.
const (
	// PreferLeader connects to the leader, which answers soonest.
	PreferLeader Preference = "leader"

	// PreferLearners connects to learners, the nodes without a vote, so that many clients cost the leader little. Each learner gets an equal share
	// of the clients, also after it was away. Without a learner followers take its place.
	PreferLearners Preference = "learners"
)

func (p Preference) check() error {
	switch p {
	case "", PreferLeader, PreferLearners:
		return nil
	}
	return fmt.Errorf("client: Config.Prefer %q is neither %s nor %s", string(p), PreferLeader, PreferLearners)
}

// preferred returns the nodes that the client prefers to all others, the best first; mu is held.
//
// Where they are many, each client has an order of its own, which stays the same (rendezvous hashing: Thaler and Ravishankar, 1998). So the clients
// of a node that died spread over the others, and no others have to move when it is back.
func (d *directory) preferred() []wire.Node {
	if d.prefer != PreferLearners {
		return slices.DeleteFunc(slices.Clone(d.nodes), func(n wire.Node) bool { return n.ID != d.leader })
	}
	load := func(n wire.Node) int { // that it has without clients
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

// better returns the nodes that the client prefers to this one, the best first, without those that did not answer of late.
func (d *directory) better(than uint64) (list []wire.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.preferred() {
		if n.ID == than {
			break
		}
		if n.Address != "" && !d.silent(n.Address) {
			list = append(list, n)
		}
	}
	return list
}

// toBetter returns a link to a node that the client prefers to this one, and that is not to be avoided. It is nil if none answers at once.
func (d *directory) toBetter(ctx context.Context, than, avoid uint64) *link {
	for _, n := range d.better(than) {
		if n.ID == avoid {
			continue
		}
		l, err := d.within(ctx, n.Address, betterPatience)
		switch {
		case err != nil:
		case l.welcome.Leader == 0 && d.prefer == PreferLearners: // it is cut off
			l.close()
			d.outcome(n.Address, errSilent)
		default:
			return l
		}
	}
	return nil
}
