package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
)

// bootstrapStatic joins or creates the cluster of a node that has an initial cluster list. It
// returns the voters if this node creates the cluster.
//
// The node joins a running cluster if it finds one. Otherwise the first listed node creates the
// cluster once all the others report that they have no data. The others wait until a member lists
// them as voters. A wiped node therefore neither creates its cluster again nor votes under its
// previous identity.
//
// Only one node writes the first configuration, because it contains the random incarnations of all
// voters and must be the same on every node.
func (b *bootstrap) bootstrapStatic(ctx context.Context, p *raftPort) (voters []raft.Peer, err error) {
	err = b.poll(ctx, func() (waitErr, fatalErr error) {
		b.completeInit(errors.New("this node creates its cluster from --initial-cluster; " +
			"if another listed node asks for this command, run it there"))
		s := b.survey(ctx, p)
		isFirst := b.identity.Bootstraps()
		switch {
		case !isFirst && s.hasMember(b.identity.Cluster(), b.identity.Peer()):
			return nil, nil
		case b.identity.Restored == nil && len(s.members) > 0:
			return b.joinLeader(ctx, p, s)
		case !isFirst:
			return b.followFirstNode(p, s)
		}
		waitErr = b.checkCanCreate(s)
		if errors.Is(waitErr, errOtherCluster) {
			return waitErr, nil
		}
		listedPeers, missingErr, fatalErr := b.listedVoters(s, p)
		if missingErr != nil || fatalErr != nil {
			return missingErr, fatalErr
		}
		if waitErr == nil {
			voters = listedPeers
		}
		return waitErr, nil
	})
	return voters, err
}

// listedVoters returns the nodes of the initial cluster list once all of them are empty and have
// this node's cluster ID. Every node is required, because an unreachable node may have the data of
// an existing cluster.
func (b *bootstrap) listedVoters(s survey, p *raftPort) (voters []raft.Peer, waitErr, fatalErr error) {
	var missingNames []string
	for _, m := range b.identity.Members {
		if m.Name == b.identity.Name {
			voters = append(voters, raft.Peer{ID: b.identity.Peer(), Address: p.advertise})
			continue
		}
		node := s.byAddress[m.Raft]
		if node.err != nil {
			missingNames, waitErr = append(missingNames, m.Name), node.err
			continue
		}
		if b.identity.Restored != nil && node.Status.Empty && node.detail.Joins {
			continue // the node was emptied, and joins once the cluster exists
		}
		if waitErr, fatalErr := b.checkListed(s, m); waitErr != nil || fatalErr != nil {
			return nil, waitErr, fatalErr
		}
		if node.Cluster != b.identity.Cluster() {
			return nil, fmt.Errorf("waiting for %s to adopt the cluster ID; "+
				"it must have the same --initial-cluster", m.Name), nil
		}
		voters = append(voters, raft.Peer{ID: node.ID, Address: m.Raft})
	}
	if len(missingNames) > 0 {
		return nil, fmt.Errorf("waiting for %s, which must be started once: %w",
			strings.Join(missingNames, ", "), waitErr), nil
	}
	return voters, nil, nil
}

// checkListed checks that the node at a listed address is the listed node, and that it can take
// part in creating a cluster from the list.
func (b *bootstrap) checkListed(s survey, m nodestore.Member) (waitErr, fatalErr error) {
	switch node := s.byAddress[m.Raft]; {
	case node.Status.Empty && node.detail.Joins:
		return fmt.Errorf("%v has no cluster yet, and was restored, emptied or started without --initial-cluster",
			node), nil
	case node.ID.Node != nodestore.DeriveNodeID(b.identity.ClusterName, m.Name):
		return s.listMismatch(fmt.Errorf("the node at %s is not %q of cluster %q: "+
			"check the names and addresses of the initial cluster", m.Raft, m.Name, b.identity.ClusterName))
	}
	return nil, nil
}

// listMismatch returns mismatch as a fatal error unless a cluster may exist. Lists differ after a
// cluster has changed its members, and a node that joins the cluster does not depend on its list.
func (s survey) listMismatch(mismatch error) (waitErr, fatalErr error) {
	if err := s.checkNoCluster(); err != nil {
		return err, nil
	}
	return nil, mismatch
}

// followFirstNode adopts the cluster ID of the first listed node, which is empty or unreachable,
// and returns the reason to keep waiting.
func (b *bootstrap) followFirstNode(p *raftPort, s survey) (waitErr, fatalErr error) {
	first := b.identity.FirstMember()
	node := s.byAddress[first.Raft]
	if node.err != nil {
		return fmt.Errorf("%s, which creates the cluster, is not responding: %w", first.Name, node.err), nil
	}
	if waitErr, fatalErr := b.checkListed(s, first); waitErr != nil || fatalErr != nil {
		return waitErr, fatalErr
	}
	waitErr = fmt.Errorf("%s has not created the cluster yet", first.Name)
	switch nonce := node.detail.Nonce; {
	case node.Cluster != nodestore.DeriveClusterID(b.identity.ClusterName, b.identity.Members, nonce):
		return s.listMismatch(fmt.Errorf("%s was started with a different initial cluster list; this node has %v",
			first.Name, b.identity.Members))
	case nonce != b.identity.Nonce:
		if err := b.Participant.setNonce(nonce); err != nil {
			return nil, err
		}
		return waitErr, b.restartTransport(p)
	}
	return waitErr, nil
}
