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

// discover finds the cluster of a node that has neither a list nor a log. If there is none, it creates one with the others, or alone if an
// operator asks for it, and returns the voters.
func (f *bootstrap) discover(ctx context.Context, p *port) (voters []raft.Peer, err error) {
	if own := f.Participant.prepared(); own != nil && own.Coordinator == f.id.Peer() { // the process ended in the middle
		if err := f.abort(own); err != nil {
			return nil, err
		}
	}
	err = f.ask(ctx, func() (wait, fatal error) {
		wait, fatal = f.discoverOnce(ctx, p, &voters)
		return wait, fatal
	})
	return voters, err
}

// discoverOnce is one attempt of discover.
func (f *bootstrap) discoverOnce(ctx context.Context, p *port, voters *[]raft.Peer) (wait, fatal error) {
	s := f.survey(ctx, p)
	members := slices.DeleteFunc(f.gossip.Members(), func(m membership.Member) bool {
		return m.Status != membership.Alive || m.Raft == ""
	})
	clusters, of := ClustersOf(members)
	// Members without a location run a release that can only be joined via gossip.
	current := slices.ContainsFunc(s.members, func(node sighting) bool { return node.location != nil })
	switch {
	case current && f.Participant.prepared() == nil && (len(clusters) != 1 || !s.hasOldLeader()):
		f.answerRequest(ErrHasCluster)
		return f.joinLeader(ctx, p, s)
	case len(clusters) > 1:
		wait = fmt.Errorf("nodes of %d clusters are in reach (%s): give each cluster a name of its own", len(clusters), strings.Join(clusters, ", "))
		f.answerRequest(wait)
		return wait, nil
	case len(clusters) == 1:
		f.answerRequest(ErrHasCluster)
		return f.joinAny(ctx, p, of)
	}
	if other := f.Participant.prepared(); other != nil {
		f.answerRequest(fmt.Errorf("this node takes part in a bootstrap by the node at %s", other.Address))
		return f.awaitCoordinator(ctx, p, other)
	}
	if wait = f.checkVacant(s); wait != nil {
		if !errors.Is(wait, errListening) {
			f.answerRequest(wait)
		}
		return wait, nil
	}
	self := raft.Peer{ID: f.id.Peer(), Address: p.advertise}
	joining := slices.DeleteFunc(slices.Clone(members), func(m membership.Member) bool { return !m.Joining })
	if f.request != nil {
		wait, fatal = f.coordinate(ctx, p, []raft.Peer{self}, participants(joining, self), voters)
		if err := errors.Join(fatal, wait); err != nil {
			f.answerRequest(err)
		}
		return wait, fatal
	}
	if f.Expect == 0 {
		return errors.New("no cluster was found, and none is created without being asked for: start a node of it, or \"lockd cluster init\" on one " +
			"node of a new cluster"), nil
	}
	all, wait := f.expected(joining)
	if wait == nil && all[0].ID != self.ID {
		wait = fmt.Errorf("%d nodes have found each other; the one at %s creates the cluster", len(all), all[0].Address)
	}
	if wait != nil {
		return wait, nil
	}
	return f.coordinate(ctx, p, all, all, voters)
}

// checkNoCluster returns an error if one of the members, alive or not, belongs to a cluster.
func checkNoCluster(members []membership.Member) error {
	clusters, of := ClustersOf(members)
	if len(clusters) == 0 {
		return nil
	}
	return fmt.Errorf("%q of the cluster %s is %s, and no second one is created beside it: start its nodes. If it is gone for good, start the "+
		"nodes of a new one again, all at once: they have forgotten it then", of[0].Name, clusters[0], of[0].Status)
}

// ClustersOf returns the clusters that members belong to, and those members.
func ClustersOf(members []membership.Member) (list []string, of []membership.Member) {
	for _, m := range members {
		if m.Cluster == (membership.ClusterID{}) {
			continue
		}
		of = append(of, m)
		if id := m.Cluster.String(); !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list, of
}

func participants(joining []membership.Member, self raft.Peer) (list []raft.Peer) {
	for _, m := range joining {
		if p := peers.IDOf(m.Peer); p != self.ID {
			list = append(list, raft.Peer{ID: p, Address: m.Raft})
		}
	}
	return list
}

// expected returns the nodes that create a cluster together, in the order of their ids, once there are exactly as many as each expects.
func (f *bootstrap) expected(joining []membership.Member) (all []raft.Peer, wait error) {
	want := f.Expect
	var names []string
	for _, m := range joining {
		if m.NonVoter {
			continue
		}
		if int(m.Expect) != want {
			return nil, fmt.Errorf("%q expects %d nodes, this one %d: start all with the same number", m.Name, m.Expect, want)
		}
		if slices.Contains(names, m.Name) {
			return nil, fmt.Errorf("two nodes are called %q", m.Name)
		}
		names = append(names, m.Name)
		all = append(all, raft.Peer{ID: peers.IDOf(m.Peer), Address: m.Raft})
	}
	slices.Sort(names)
	if len(all) != want {
		return nil, fmt.Errorf("%d of %d nodes are there: %s", len(all), want, strings.Join(names, ", "))
	}
	slices.SortFunc(all, func(a, b raft.Peer) int { return a.ID.Compare(b.ID) })
	return all, nil
}

// coordinate creates a cluster of the voters by a two-phase commit: it aborts if one of the participants refuses to prepare.
func (f *bootstrap) coordinate(ctx context.Context, p *port, of, others []raft.Peer, voters *[]raft.Peer) (wait, fatal error) {
	pr := &nodestore.Plan{Coordinator: f.id.Peer(), Address: p.advertise, Voters: of, Aborted: slices.Clone(f.aborted)}
	_, _ = rand.Read(pr.Cluster[:]) // never fails
	if err := f.Participant.prepare(tcp.Asker{ID: pr.Coordinator}, pr); err != nil {
		return err, nil
	}
	for _, w := range others {
		if w.ID == pr.Coordinator {
			continue
		}
		if err := f.askToPrepare(ctx, p, w, pr); err != nil {
			return fmt.Errorf("the bootstrap with %v needs all of them, and %s refuses: %w", pr.Names(), w.Address, err), f.abort(pr)
		}
	}
	// The commit. It is saved together with the log; from here on this node prepares and aborts nothing else.
	err := f.Participant.do(func() error {
		f.id.ClusterID = pr.Cluster
		return nil
	})
	if err == nil {
		err = f.reopen(ctx, p)
	}
	*voters = of
	return nil, err
}

func (f *bootstrap) abort(pr *nodestore.Plan) error {
	f.aborted = append(f.aborted, pr.Cluster)
	f.aborted = f.aborted[max(0, len(f.aborted)-nodestore.MaxAborted):]
	return f.Participant.abort(pr.Cluster)
}

func (f *bootstrap) askToPrepare(ctx context.Context, p *port, w raft.Peer, pr *nodestore.Plan) error {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTime)
	defer cancel()
	_, err := peers.Ask(ctx, p.transport, w.Address, peers.Question{Prepare: pr, To: w.ID})
	return err
}

// awaitCoordinator waits until the coordinator has created the cluster or has aborted.
func (f *bootstrap) awaitCoordinator(ctx context.Context, p *port, pr *nodestore.Plan) (wait, fatal error) {
	address := pr.Address
	for _, m := range f.gossip.Members() { // its address may have changed
		if peers.IDOf(m.Peer) == pr.Coordinator && m.Raft != "" {
			address = m.Raft
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peers.AskTime)
	defer cancel()
	r, err := peers.Ask(ctx, p.transport, address, peers.Question{Active: pr.Cluster, Coordinator: pr.Coordinator})
	switch {
	case err != nil:
		return fmt.Errorf("this node takes part in a bootstrap by the node at %s, which does not answer: %w", address, err), nil
	case !r.Active:
		return errors.New("the bootstrap was aborted, and is tried again"), f.Participant.abort(pr.Cluster)
	}
	return fmt.Errorf("the node at %s creates the cluster", address), nil
}

// joinAny joins the cluster of the members through the first that answers.
func (f *bootstrap) joinAny(ctx context.Context, p *port, of []membership.Member) (wait, fatal error) {
	for _, m := range of {
		if wait, fatal = f.joinCluster(ctx, p, m); wait == nil || fatal != nil {
			break
		}
	}
	return wait, fatal
}

// joinCluster joins the cluster of a gossip member after verifying the member at its Raft port.
func (f *bootstrap) joinCluster(ctx context.Context, p *port, m membership.Member) (wait, fatal error) {
	by, err := p.transport.Probe(ctx, m.Raft)
	switch {
	case err != nil:
		return fmt.Errorf("%s of the cluster %s does not answer at its Raft port: %w", m.Name, m.Cluster, err), nil
	case by.ID != peers.IDOf(m.Peer) || by.Cluster != m.Cluster || by.Status.Empty:
		return fmt.Errorf("the node at %s is not %s of the cluster %s, as gossip says", m.Raft, m.Name, m.Cluster), nil
	}
	// Gossip may report a member that the survey has missed. The next survey checks for a leader.
	if f.Participant.prepared() == nil && probe(ctx, p.transport, m.Raft).location != nil {
		return fmt.Errorf("looking for the leader of cluster %s", m.Cluster), nil
	}
	reply, _ := peers.Ask(ctx, p.transport, m.Raft, peers.Question{Clock: true}) // The leader checks the version too.
	if err := f.checkVersion(m.Cluster, reply.Clock); err != nil {
		return err, nil
	}
	return f.bind(ctx, p, nodestore.ClusterID(m.Cluster), m.Name)
}

// reopen closes the Raft port and opens it as a node of the cluster that the identity names now.
func (f *bootstrap) reopen(ctx context.Context, p *port) error {
	address := p.transport.Addr().String()
	if err := p.transport.Close(); err != nil {
		return err
	}
	next, err := f.open(ctx, address)
	if err != nil {
		return err
	}
	*p = *next
	return nil
}

// answerRequest answers the operator who asked for a cluster: with the reason why there is none, or with nil.
func (f *bootstrap) answerRequest(reason error) {
	if f.request != nil {
		f.request.done <- reason
		f.request = nil
	}
}
