package nodestore

import (
	"errors"
	"fmt"
	"slices"
)

// ErrOtherNode is wrapped by the error of a start with the data directory of another node or
// another cluster.
var ErrOtherNode = errors.New("the data directory belongs to another node")

// Identify returns the identity in a Store, or creates one. It adapts a stored identity to changed
// settings where that cannot create a second cluster, and otherwise returns an error.
func Identify(store Store, w Wanted) (Identity, error) {
	id, err := store.Load()
	switch {
	case err != nil:
		return Identity{}, err
	case !id.Exists():
		id = NewIdentity(w)
		return id, store.Save(id)
	case id.Format != IdentityFormat:
		return Identity{}, fmt.Errorf("the data directory has format %d, this build knows %d: "+
			"start it with the lockd that wrote it", id.Format, IdentityFormat)
	case id.ClusterName != w.ClusterName || id.Name != w.Name:
		return Identity{}, fmt.Errorf("%w: to %q of cluster %q; this is %q of cluster %q: give each node "+
			"a directory of its own, and its name (--name, --cluster-name)",
			ErrOtherNode, id.Name, id.ClusterName, w.Name, w.ClusterName)
	case id.Joins == w.Joins && slices.Equal(id.Members, w.Members):
		return id, nil
	}
	next, err := adapt(id, w)
	if err != nil || next.Peer() == id.Peer() && next.Joins == id.Joins {
		return next, err
	}
	return next, store.Save(next)
}

// adapt returns the identity of a node whose list or seeds differ from those of its first start.
func adapt(id Identity, w Wanted) (Identity, error) {
	hasPeers := w.Joins || len(w.Members) > 0
	switch {
	case !id.ClusterID.IsZero():
		return id, nil // The cluster ID does not depend on the list, which only provides addresses.
	case id.Joins && (!hasPeers || id.Prepared != nil):
		return Identity{}, errors.New("this node is waiting to join a cluster: set --join (Config.Join), " +
			"or empty the data directory to create a new cluster")
	case id.Joins:
		return id, nil // The node still only joins, via the listed addresses.
	case id.Restored != nil && hasPeers:
		// The restored node creates the cluster alone, and the other nodes join it.
		id.Joins, id.ClusterID, id.Members = true, id.Cluster(), nil
		return id, nil
	case !id.Bootstrapped && hasPeers:
		return NewIdentity(w), nil // The node has never voted or stored an entry.
	case len(id.Members) == 0:
		return Identity{}, fmt.Errorf("%w: it is a cluster of its own, and cannot join another one: remove --join and "+
			"--initial-cluster to keep its data, or use an empty directory to join", ErrOtherNode)
	case slices.ContainsFunc(w.Members, func(m Member) bool {
		return m.Name == w.Name && slices.Contains(id.Members, m)
	}):
		return id, nil // The cluster ID depends on the original list.
	}
	return Identity{}, fmt.Errorf("%w: it was created with the initial cluster %v, and this one is %v: "+
		"keep this node's own entry in the list", ErrOtherNode, id.Members, w.Members)
}
