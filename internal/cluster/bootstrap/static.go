package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
)

// formListed brings a node with an initial cluster list into a cluster. It returns the voters if
// this node creates the cluster.
//
// The node joins a running cluster if it finds one. Otherwise the first listed node creates the
// cluster once all the others report that they are empty, and the others wait until a member
// lists them as voters. A wiped node therefore neither creates its cluster again nor votes under
// its previous identity.
//
// One node writes the first configuration because it contains the incarnations of all voters.
func (f *bootstrap) formListed(ctx context.Context, p *port) (voters []raft.Peer, err error) {
	err = f.ask(ctx, func() (wait, fatal error) {
		s := f.survey(ctx, p)
		first := f.id.Bootstraps()
		switch {
		case !first && s.hasMember(f.id.Cluster(), f.id.Peer()):
			return nil, nil
		case f.id.Restored == nil && len(s.members) > 0:
			return f.joinLeader(ctx, p, s)
		case !first:
			return f.awaitFirst(ctx, p, s)
		}
		if wait = f.checkVacant(s); errors.Is(wait, errOtherCluster) {
			return wait, nil
		}
		found, missing, fatal := f.listedVoters(s, p)
		if missing != nil || fatal != nil {
			return missing, fatal
		}
		if wait == nil {
			voters = found
		}
		return wait, nil
	})
	return voters, err
}

// listedVoters returns the listed nodes once all of them are empty and have this node's cluster
// ID. No node is left out, because a missing node may have the data of an existing cluster.
func (f *bootstrap) listedVoters(s survey, p *port) (voters []raft.Peer, wait, fatal error) {
	var missing []string
	for _, m := range f.id.Members {
		if m.Name == f.id.Name {
			voters = append(voters, raft.Peer{ID: f.id.Peer(), Address: p.advertise})
			continue
		}
		node := s.byAddress[m.Raft]
		if node.err != nil {
			missing, wait = append(missing, m.Name), node.err
			continue
		}
		if wait, fatal := f.checkListed(m, node); wait != nil || fatal != nil {
			return nil, wait, fatal
		}
		if node.Cluster != f.id.Cluster() {
			return nil, fmt.Errorf("waiting for %s to adopt the cluster ID; "+
				"it must have the same --initial-cluster", m.Name), nil
		}
		voters = append(voters, raft.Peer{ID: node.ID, Address: m.Raft})
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("waiting for %s, which must be started once: %w", strings.Join(missing, ", "), wait), nil
	}
	return voters, nil, nil
}

// checkListed checks that the node at a listed address is the listed node, and that it can take
// part in creating a cluster from the list.
func (f *bootstrap) checkListed(m nodestore.Member, node sighting) (wait, fatal error) {
	switch {
	case node.Status.Empty && node.detail.Joins:
		return fmt.Errorf("%v was restored or started without --initial-cluster, and has no cluster yet", node), nil
	case node.ID.Node != nodestore.NodeIDOf(f.id.ClusterName, m.Name):
		return nil, fmt.Errorf("the node at %s is not %q of the cluster %q: "+
			"check the names and addresses of the initial cluster", m.Raft, m.Name, f.id.ClusterName)
	}
	return nil, nil
}

// awaitFirst adopts the cluster ID of the first listed node, which is empty or unreachable, and
// returns the reason to keep waiting.
func (f *bootstrap) awaitFirst(ctx context.Context, p *port, s survey) (wait, fatal error) {
	first := f.id.First()
	node := s.byAddress[first.Raft]
	if node.err != nil {
		return fmt.Errorf("%s, which creates the cluster, does not answer: %w", first.Name, node.err), nil
	}
	if wait, fatal := f.checkListed(first, node); wait != nil || fatal != nil {
		return wait, fatal
	}
	wait = fmt.Errorf("%s has not created the cluster yet", first.Name)
	switch nonce := node.detail.Nonce; {
	case node.Cluster != nodestore.ClusterIDOf(f.id.ClusterName, f.id.Members, nonce):
		if err := s.checkVacant(); err != nil {
			return err, nil // The lists of a cluster that has changed its members may differ.
		}
		return nil, fmt.Errorf("%s was started with another initial cluster than %v", first.Name, f.id.Members)
	case nonce != f.id.Nonce:
		if err := f.Participant.setNonce(nonce); err != nil {
			return nil, err
		}
		return wait, f.reopen(ctx, p)
	}
	return wait, nil
}
