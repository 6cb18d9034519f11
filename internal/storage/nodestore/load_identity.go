package nodestore

import (
	"errors"
	"fmt"
	"slices"
)

// ErrOtherNode is wrapped by the error for a data directory that belongs to another node or another
// cluster.
var ErrOtherNode = errors.New("the data directory belongs to another node")

// LoadOrCreateIdentity returns the identity in store, creating one from cfg if there is none. If
// cfg differs from the stored settings, it updates the identity, or returns an error if the change
// could result in a second cluster.
func LoadOrCreateIdentity(store Store, cfg IdentityConfig) (Identity, error) {
	id, err := store.Load()
	if err != nil {
		return Identity{}, err
	}
	if len(cfg.Members) > 0 && !id.Bootstrapped && id.Restored == nil && store.WasMemberOf(cfg.ClusterName) {
		cfg.Joins, cfg.Members = true, nil // the list must not create a second cluster
	}
	switch {
	case !id.Exists():
		id = NewIdentity(cfg)
		return id, store.Save(id)
	case id.Format != IdentityFormat:
		return Identity{}, fmt.Errorf("data directory has format %d, but this build supports format %d: "+
			"use the lockd version that wrote it", id.Format, IdentityFormat)
	case id.ClusterName != cfg.ClusterName || id.Name != cfg.Name:
		return Identity{}, fmt.Errorf("%w: it contains node %q of cluster %q, but this is node %q of cluster %q: "+
			"check --name and --cluster-name, and use a separate directory for each node",
			ErrOtherNode, id.Name, id.ClusterName, cfg.Name, cfg.ClusterName)
	case id.Joins == cfg.Joins && slices.Equal(id.Members, cfg.Members):
		return id, nil
	}
	next, err := reconcile(id, cfg)
	if err != nil || (next.Peer() == id.Peer() && next.Joins == id.Joins) {
		return next, err
	}
	return next, store.Save(next)
}

// reconcile returns the identity to use when the member list or the join setting has changed since
// the node's first start.
func reconcile(id Identity, cfg IdentityConfig) (Identity, error) {
	hasPeers := cfg.Joins || len(cfg.Members) > 0
	switch {
	case !id.ClusterID.IsZero():
		return id, nil // The cluster ID is fixed, so the list only provides addresses.
	case id.Joins && (!hasPeers || id.PreparedPlan != nil):
		return Identity{}, errors.New(
			"this node can only join an existing cluster: set --join to the address of a member")
	case id.Joins:
		return id, nil // The node keeps trying to join, now via the listed addresses.
	case id.Restored != nil && hasPeers:
		// The restored node creates the cluster alone, and the other nodes join it.
		id.Joins = true
		id.ClusterID = id.Cluster()
		id.Members = nil
		return id, nil
	case !id.Bootstrapped && hasPeers:
		return NewIdentity(cfg), nil // The node has never voted or stored an entry.
	case len(id.Members) == 0:
		return id, nil // See Identity.CheckMembers.
	case hasPeers:
		return id, nil // The cluster ID is derived from the original list, so keep that list.
	}
	return Identity{}, fmt.Errorf("%w: it was created with initial cluster %v, but that setting is missing: "+
		"keep --initial-cluster, or replace it with --join", ErrOtherNode, id.Members)
}

// CheckMembers returns an error if cfg names other nodes, but this node has created a cluster alone
// and is still its only member. The node would keep running apart from those nodes.
func (id *Identity) CheckMembers(cfg IdentityConfig, members int) error {
	if id.Joins || !id.Bootstrapped || len(id.Members) > 0 || members != 1 || (!cfg.Joins && len(cfg.Members) == 0) {
		return nil
	}
	return fmt.Errorf("%w: it contains a single-node cluster, which cannot join another cluster: remove --join and "+
		"--initial-cluster to keep its data, or use an empty directory to join", ErrOtherNode)
}
