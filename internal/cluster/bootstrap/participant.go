package bootstrap

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Participant is this node's part in the two-phase commits that create a cluster. It owns the identity until the node has a cluster; other
// nodes call it during the node's own discovery. The holder of turn may write to the disk; it is no mutex, as that takes long.
type Participant struct {
	turn      chan struct{}
	nodeStore nodestore.Store
	id        *nodestore.Identity
	requests  Requests
	gossip    *membership.Gossip // nil: there is none
}

// NewParticipant returns that of a node with an identity, which it changes from then on.
func NewParticipant(store nodestore.Store, id *nodestore.Identity, requests Requests, gossip *membership.Gossip) *Participant {
	return &Participant{turn: make(chan struct{}, 1), nodeStore: store, id: id, requests: requests, gossip: gossip}
}

// Answer answers what other nodes ask about the bootstrap of a cluster.
func (v *Participant) Answer(from tcp.Asker, q *peers.Question) (r peers.Reply, err error) {
	if q.Prepare == nil {
		r.Active, err = v.isActive(q.Coordinator, q.Active)
		return r, err
	}
	if v.gossip != nil {
		if err := checkNoCluster(v.gossip.Members()); err != nil {
			return r, err
		}
	}
	if self := v.id.Peer(); !q.To.IsZero() && q.To != self {
		return r, fmt.Errorf("this is %v, and %v was asked to prepare", self, q.To)
	}
	return r, v.prepare(from, q.Prepare)
}

func (v *Participant) do(f func() error) error {
	v.turn <- struct{}{}
	defer func() { <-v.turn }()
	return f()
}

// change saves a changed identity before it takes effect. Only the fields assigned below may change. The caller holds turn.
func (v *Participant) change(f func(*nodestore.Identity)) error {
	next := *v.id
	f(&next)
	if err := v.nodeStore.Save(next); err != nil {
		return err
	}
	// Only what has changed: discovery reads the other fields without turn.
	v.id.Prepared = next.Prepared
	if next.ClusterID != v.id.ClusterID {
		v.id.ClusterID = next.ClusterID
	}
	if next.Joins != v.id.Joins {
		v.id.Joins, v.id.Members = next.Joins, next.Members
	}
	if next.Nonce != v.id.Nonce {
		v.id.Nonce = next.Nonce
	}
	if next.Admitted != v.id.Admitted {
		v.id.Admitted = next.Admitted
	}
	if next.Bootstrapped != v.id.Bootstrapped {
		v.id.Bootstrapped, v.id.Restored = next.Bootstrapped, next.Restored
	}
	return nil
}

// ErrHasCluster is why a node creates no cluster.
var ErrHasCluster = errors.New("this node belongs to a cluster already")

// prepare binds the node to a bootstrap, its own or that of another node, unless it is bound to another one or has a cluster.
func (v *Participant) prepare(from tcp.Asker, p *nodestore.Plan) error {
	if from.ID != p.Coordinator {
		return fmt.Errorf("%v asks to prepare a bootstrap of %v", from.ID, p.Coordinator)
	}
	if err := p.Check(); err != nil {
		return err
	}
	return v.do(func() error {
		switch {
		case v.id.Bootstrapped || !v.id.Joins || !v.id.ClusterID.IsZero():
			return ErrHasCluster
		case v.id.Prepared.Same(p):
			return nil
		case v.id.Prepared != nil && !slices.Contains(p.Aborted, v.id.Prepared.Cluster):
			return fmt.Errorf("%q takes part in a bootstrap by the node at %s", v.id.Name, v.id.Prepared.Address)
		}
		return v.change(func(id *nodestore.Identity) { id.Prepared = p })
	})
}

// abort ends the part in a bootstrap.
func (v *Participant) abort(c nodestore.ClusterID) error {
	return v.do(func() error {
		if v.id.Prepared == nil || v.id.Prepared.Cluster != c {
			return nil
		}
		return v.change(func(id *nodestore.Identity) { id.Prepared = nil })
	})
}

// prepared returns the bootstrap that the node takes part in, if any.
func (v *Participant) prepared() (p *nodestore.Plan) {
	_ = v.do(func() error {
		p = v.id.Prepared
		return nil
	})
	return p
}

// commit saves that the node has a cluster.
func (v *Participant) commit() error {
	return v.do(func() error {
		return v.change(func(id *nodestore.Identity) { id.Bootstrapped, id.Restored, id.Prepared = true, nil, nil })
	})
}

// isActive reports whether this node, the coordinator, still works on a bootstrap or has committed it.
func (v *Participant) isActive(coordinator raft.PeerID, c nodestore.ClusterID) (stands bool, err error) {
	err = v.do(func() error {
		if coordinator != v.id.Peer() {
			return fmt.Errorf("this is %v, and only %v knows the outcome of its bootstrap", v.id.Peer(), coordinator)
		}
		own := v.id.Prepared != nil && v.id.Prepared.Coordinator == v.id.Peer() && v.id.Prepared.Cluster == c
		stands = own || v.id.ClusterID == c
		return nil
	})
	return stands, err
}

// join makes the node a member of a cluster that exists, unless it takes part in the bootstrap of another one.
func (v *Participant) join(c nodestore.ClusterID) error {
	return v.do(func() error {
		if p := v.id.Prepared; p != nil && p.Cluster != c {
			return fmt.Errorf("this node takes part in the bootstrap of cluster %s by the node at %s, and found cluster %s: if the first was "+
				"never created, move the data directory away and start again", p.Cluster, p.Address, c)
		}
		return v.change(func(id *nodestore.Identity) {
			id.Joins, id.Members, id.ClusterID, id.Prepared = true, nil, c, nil
		})
	})
}

// setNonce changes the cluster ID of an empty listed node.
func (v *Participant) setNonce(n nodestore.Nonce) error {
	return v.do(func() error { return v.change(func(id *nodestore.Identity) { id.Nonce = n }) })
}

// requireJoin replaces the stored identity with that of an empty node that can only join a cluster,
// so that a restart does not create one either. It returns the error that stops the node.
func (v *Participant) requireJoin(cause error) error {
	return v.do(func() error {
		empty := nodestore.NewIdentity(nodestore.Wanted{ClusterName: v.id.ClusterName, Name: v.id.Name, Joins: true})
		return errors.Join(fmt.Errorf("%w, or has lost its configuration: %w", ErrWiped, cause),
			v.nodeStore.Save(empty))
	})
}

// awaitsAdmission reports whether the node has found a cluster but has never been a member of it.
func (v *Participant) awaitsAdmission() (waiting bool) {
	_ = v.do(func() error {
		waiting = v.id.Joins && !v.id.Admitted
		return nil
	})
	return waiting
}

// Admit saves, once, that a configuration has named this node, so that it does not ask to join again after it was removed.
func (v *Participant) Admit(c raft.Config) error {
	return v.do(func() error {
		if !v.id.Joins || v.id.Admitted || !c.Contains(v.id.Peer()) {
			return nil
		}
		if err := v.change(func(id *nodestore.Identity) { id.Admitted = true }); err != nil || v.gossip == nil {
			return err
		}
		return v.gossip.SetSelf(func(m *membership.Meta) { m.Joining = false })
	})
}
