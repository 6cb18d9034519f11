package bootstrap

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// discoverOnce makes one attempt to find the cluster of a node that has neither an initial cluster
// list nor a log. If no cluster exists, it creates one together with the expected nodes, or alone
// on an operator's request, and stores the voters. Its results have the meaning that poll
// describes.
func (b *bootstrap) discoverOnce(ctx context.Context, p *raftPort, voters *[]raft.Peer) (waitErr, fatalErr error) {
	s := b.survey(ctx, p)
	members := slices.DeleteFunc(b.gossip.Members(), func(m membership.Member) bool {
		return m.Status != membership.Alive || m.Raft == ""
	})
	clusters, clusterMembers := ClustersOf(members)
	hasLocation := slices.ContainsFunc(s.members, func(node probeResult) bool { return node.location != nil })
	switch {
	case hasLocation && b.Participant.preparedPlan() == nil:
		b.completeInit(errClusterExists(s.members[0].detail.Name))
		return b.joinLeader(ctx, p, s)
	case len(clusters) > 1:
		waitErr = fmt.Errorf("found nodes of %d different clusters (%s): give each cluster its own name",
			len(clusters), strings.Join(clusters, ", "))
		b.completeInit(waitErr)
		return waitErr, nil
	case len(clusters) == 1:
		b.completeInit(errClusterExists(clusterMembers[0].Name))
		return b.joinAny(ctx, p, clusterMembers)
	}
	if plan := b.Participant.preparedPlan(); plan != nil {
		b.completeInit(errPrepared(plan))
		return b.followPlan(ctx, p, s, plan)
	}
	waitErr = b.checkCanCreate(s)
	if waitErr != nil {
		return b.refuseInit(waitErr), nil
	}
	self := raft.Peer{ID: b.identity.Peer(), Address: p.advertise}
	joiningMembers := slices.DeleteFunc(slices.Clone(members), func(m membership.Member) bool { return !m.Joining })
	if b.pendingInit != nil {
		return b.createOnRequest(ctx, p, otherPeers(joiningMembers, self), voters)
	}
	if err := b.checkRecord(ctx, p); err != nil {
		return nil, err
	}
	if b.Expect == 0 {
		return b.errNoCluster(), nil
	}
	expectedPeers, waitErr := b.expectedVoters(joiningMembers)
	if waitErr == nil && expectedPeers[0].ID != self.ID {
		waitErr = fmt.Errorf("discovered all %d nodes; waiting for %s to create the cluster",
			len(expectedPeers), expectedPeers[0].Address)
	}
	if waitErr == nil {
		waitErr = b.claimRecord(ctx)
	}
	if waitErr != nil {
		return waitErr, nil
	}
	return b.coordinate(ctx, p, expectedPeers, expectedPeers, voters)
}

func errClusterExists(member string) error {
	return fmt.Errorf("%q already belongs to a cluster, which this node joins once it has a leader", member)
}

func errPrepared(plan *nodestore.Plan) error {
	return fmt.Errorf("this node is taking part in a bootstrap coordinated by %s", plan.Address)
}

// createOnRequest serves the pending "cluster init" request: it creates a cluster in which this
// node is the only voter, provided that the participants agree.
func (b *bootstrap) createOnRequest(ctx context.Context, p *raftPort, participants []raft.Peer, voters *[]raft.Peer) (
	waitErr, fatalErr error,
) {
	self := raft.Peer{ID: b.identity.Peer(), Address: p.advertise}
	waitErr, fatalErr = b.coordinate(ctx, p, []raft.Peer{self}, participants, voters)
	if err := errors.Join(fatalErr, waitErr); err != nil {
		b.completeInit(err)
	}
	return waitErr, fatalErr
}

// checkNoCluster returns an error if any of the members, alive or not, belongs to a cluster.
func checkNoCluster(members []membership.Member) error {
	clusters, clusterMembers := ClustersOf(members)
	if len(clusters) == 0 {
		return nil
	}
	return fmt.Errorf(
		"cannot create a second cluster: %q (cluster %s) is %s; start that cluster's nodes, or, if it is "+
			"permanently lost, restart all nodes of the new cluster at the same time so that they forget it",
		clusterMembers[0].Name, clusters[0], clusterMembers[0].Status)
}

// ClustersOf returns the IDs of the clusters that members belong to, and the members that belong to
// a cluster.
func ClustersOf(members []membership.Member) (ids []string, clusterMembers []membership.Member) {
	for _, m := range members {
		if m.Cluster == (membership.ClusterID{}) {
			continue
		}
		clusterMembers = append(clusterMembers, m)
		if id := m.Cluster.String(); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, clusterMembers
}

// otherPeers returns the Raft peers of the joining members, excluding self.
func otherPeers(joiningMembers []membership.Member, self raft.Peer) (list []raft.Peer) {
	for _, m := range joiningMembers {
		if p := peers.RaftID(m.Peer); p != self.ID {
			list = append(list, raft.Peer{ID: p, Address: m.Raft})
		}
	}
	return list
}

// expectedVoters returns the nodes that will create a cluster together, sorted by ID. It returns an
// error unless all of them have the same Expect setting and exactly that many nodes have been
// discovered.
func (b *bootstrap) expectedVoters(joiningMembers []membership.Member) (expectedPeers []raft.Peer, waitErr error) {
	wantCount := b.Expect
	var names []string
	for _, m := range joiningMembers {
		if m.NonVoter {
			continue
		}
		if m.Expect == 0 && b.Record != nil {
			return nil, fmt.Errorf("%q has not confirmed yet that it may create the cluster", m.Name)
		}
		if m.Expect == 0 {
			return nil, fmt.Errorf("%q only joins an existing cluster: start a node of that cluster, restore a "+
				`backup, or run "lockd cluster init" on one node to create a new one`, m.Name)
		}
		if int(m.Expect) != wantCount {
			return nil, fmt.Errorf("%q expects %d nodes but this node expects %d: start all nodes with the same number",
				m.Name, m.Expect, wantCount)
		}
		if slices.Contains(names, m.Name) {
			return nil, fmt.Errorf("two nodes are named %q", m.Name)
		}
		names = append(names, m.Name)
		expectedPeers = append(expectedPeers, raft.Peer{ID: peers.RaftID(m.Peer), Address: m.Raft})
	}
	slices.Sort(names)
	if len(expectedPeers) != wantCount {
		return nil, fmt.Errorf("discovered %d of %d nodes: %s",
			len(expectedPeers), wantCount, strings.Join(names, ", "))
	}
	slices.SortFunc(expectedPeers, func(a, b raft.Peer) int { return a.ID.Compare(b.ID) })
	return expectedPeers, nil
}

// coordinate creates a cluster with the given initial voters by two-phase commit. It aborts if any
// participant fails to prepare. On commit, it stores initialVoters in *voters.
func (b *bootstrap) coordinate(
	ctx context.Context,
	p *raftPort,
	initialVoters, participants []raft.Peer,
	voters *[]raft.Peer,
) (waitErr, fatalErr error) {
	plan := &nodestore.Plan{
		Coordinator:     b.identity.Peer(),
		Address:         p.advertise,
		Voters:          initialVoters,
		AbortedClusters: slices.Clone(b.abortedClusters),
	}
	_, _ = rand.Read(plan.Cluster[:]) // never fails
	if err := b.Participant.prepare(tcp.Caller{ID: plan.Coordinator}, plan); err != nil {
		return err, nil
	}
	for _, peer := range participants {
		if peer.ID == plan.Coordinator {
			continue
		}
		if err := b.sendPrepare(ctx, p, peer, plan); err != nil {
			waitErr = fmt.Errorf("bootstrap with %v requires every node, but %s failed to prepare: %w",
				plan.VoterAddresses(), peer.Address, err)
			return waitErr, b.abort(plan)
		}
	}
	// Commit the bootstrap. The decision becomes durable when the log is created. From here on,
	// this node neither prepares nor aborts another bootstrap.
	err := b.Participant.withLock(func() error {
		b.identity.ClusterID = plan.Cluster
		return nil
	})
	if err == nil {
		err = b.restartTransport(p)
	}
	*voters = initialVoters
	return nil, err
}

func (b *bootstrap) abort(plan *nodestore.Plan) error {
	b.abortedClusters = append(b.abortedClusters, plan.Cluster)
	b.abortedClusters = b.abortedClusters[max(0, len(b.abortedClusters)-nodestore.MaxAborted):]
	return b.Participant.abort(plan.Cluster)
}

func (b *bootstrap) sendPrepare(ctx context.Context, p *raftPort, peer raft.Peer, plan *nodestore.Plan) error {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	_, err := peers.Call(ctx, p.transport, peer.Address, peers.Request{Prepare: plan, To: peer.ID})
	return err
}

// followPlan joins the cluster of a prepared plan as soon as the survey finds one of its members.
// Gossip can lose that news, and then repeats it only at the next full exchange.
func (b *bootstrap) followPlan(
	ctx context.Context,
	p *raftPort,
	s survey,
	plan *nodestore.Plan,
) (waitErr, fatalErr error) {
	i := slices.IndexFunc(s.members, func(node probeResult) bool { return node.Cluster == plan.Cluster })
	if i < 0 {
		return b.checkCoordinator(ctx, p, plan)
	}
	if err := b.checkVersion(plan.Cluster, s.members[i].info); err != nil {
		return err, nil
	}
	return b.adoptCluster(ctx, p, plan.Cluster, s.members[i].detail.Name)
}

// checkCoordinator queries the coordinator of a prepared plan and returns the reason to keep
// waiting. If the coordinator has aborted the plan, this node aborts it too.
func (b *bootstrap) checkCoordinator(ctx context.Context, p *raftPort, plan *nodestore.Plan) (waitErr, fatalErr error) {
	address := plan.Address
	if b.gossip != nil {
		for _, m := range b.gossip.Members() { // the coordinator's address may have changed
			if peers.RaftID(m.Peer) == plan.Coordinator && m.Raft != "" {
				address = m.Raft
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	req := peers.Request{Active: plan.Cluster, Coordinator: plan.Coordinator}
	resp, err := peers.Call(ctx, p.transport, address, req)
	switch {
	case err != nil:
		return fmt.Errorf("this node is taking part in a bootstrap, but the coordinator at %s is not responding: %w",
			address, err), nil
	case !resp.Active:
		return errors.New("the bootstrap was aborted; retrying"), b.Participant.abort(plan.Cluster)
	}
	return fmt.Errorf("waiting for %s to create the cluster", address), nil
}

// joinAny joins the members' cluster via the first member that responds.
func (b *bootstrap) joinAny(ctx context.Context, p *raftPort, members []membership.Member) (waitErr, fatalErr error) {
	for _, m := range members {
		waitErr, fatalErr = b.joinCluster(ctx, p, m)
		if waitErr == nil || fatalErr != nil {
			break
		}
	}
	return waitErr, fatalErr
}

// joinCluster joins the cluster of a gossip member after verifying the member at its Raft port.
func (b *bootstrap) joinCluster(ctx context.Context, p *raftPort, m membership.Member) (waitErr, fatalErr error) {
	remote, err := p.transport.Probe(ctx, m.Raft)
	switch {
	case err != nil:
		return fmt.Errorf("%s (cluster %s) is not responding on its Raft port: %w", m.Name, m.Cluster, err), nil
	case remote.ID != peers.RaftID(m.Peer) || remote.Cluster != m.Cluster || remote.Status.Empty:
		return fmt.Errorf("the node at %s is not %s (cluster %s), which gossip advertises at that address",
			m.Raft, m.Name, m.Cluster), nil
	}
	// If this request fails, the version check is skipped. That is safe, because the leader also
	// checks the version.
	resp, _ := peers.Call(ctx, p.transport, m.Raft, peers.Request{Info: true})
	if err := b.checkVersion(m.Cluster, resp.Info); err != nil {
		return err, nil
	}
	// Gossip may report a member that the last survey missed. Do not join yet: the next survey
	// checks whether its cluster has a leader.
	if b.Participant.preparedPlan() == nil {
		return fmt.Errorf("searching for the leader of cluster %s", m.Cluster), nil
	}
	return b.adoptCluster(ctx, p, nodestore.ClusterID(m.Cluster), m.Name)
}

// refuseInit fails the pending "cluster init" request with an error from checkCanCreate, unless the
// node is about to complete its check. It returns err.
func (b *bootstrap) refuseInit(err error) error {
	if !errors.Is(err, errListening) {
		b.completeInit(err)
	}
	return err
}

// completeInit sends the result to the pending "cluster init" request, if there is one.
func (b *bootstrap) completeInit(err error) {
	if b.pendingInit != nil {
		b.pendingInit.done <- err
		b.pendingInit = nil
	}
}
