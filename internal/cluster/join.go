package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// replaceAfterElectionTimeouts is the number of election timeouts for which a member must be
// unreachable before a new node with the same name replaces it.
const replaceAfterElectionTimeouts = 3

// gossipCheckInterval is the time between the checks that stayInLeaderGossip makes.
const gossipCheckInterval = 5 * time.Second

// errAdmissionPending means that a new node cannot be admitted yet, but that a later attempt is
// expected to succeed.
var errAdmissionPending = errors.New("admission is pending")

// errAlreadyAdmitted means that a request for admission is outdated. For example, gossip can still
// list a node as joining after its admission and its removal.
var errAlreadyAdmitted = errors.New("the node has already been admitted once")

// isRejection reports whether a result of admit is an error that an operator must act on.
func isRejection(err error) bool {
	return err != nil && !errors.Is(err, errAdmissionPending) && !errors.Is(err, errAlreadyAdmitted) &&
		!isTransient(err)
}

// Locate returns this node's view of its cluster for a node that is searching for a cluster to
// join.
func (n *Node) Locate(ctx context.Context, clusterName string) (*peers.Location, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	l := &peers.Location{ClusterName: clusterName, IsLeader: s.Role == raft.Leader}
	for _, p := range s.Config.Peers() {
		l.Members = append(l.Members, p.ID)
		if p.ID == s.Leader {
			l.Leader = p.Address
		}
	}
	if self, ok := n.gossipMember(n.Self); ok {
		l.Gossip, l.Encrypted = self.Address.String(), len(self.Keys) > 0
	}
	return l, nil
}

// stayInLeaderGossip keeps this node connected to the leader's gossip pool until ctx is done. Key
// rotation requires membership in the pool, and a node whose seeds are all Raft addresses has no
// other way to join it.
func (n *Node) stayInLeaderGossip(ctx context.Context) {
	for sleep.For(ctx, gossipCheckInterval) {
		if err := n.joinLeaderGossip(ctx); err != nil {
			n.Logger.Debug("cannot join the leader's gossip pool", slog.Any("error", err))
		}
	}
}

// joinLeaderGossip makes one attempt, unless gossip already reports the leader as alive.
func (n *Node) joinLeaderGossip(ctx context.Context) error {
	s := n.State.Current()
	address, ok := addressOf(s.Members, s.Leader)
	if m, isListed := n.gossipMember(s.Leader); !ok || (isListed && m.Status == membership.Alive) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	resp, err := peers.Call(ctx, n.Transport, address, peers.Request{Locate: true})
	if err != nil || resp.Location == nil || resp.Location.Gossip == "" {
		return err
	}
	return resp.Location.JoinGossip(ctx, n.Gossip)
}

// HandleJoin handles a request for admission that arrives on the Raft port. The sender retries the
// request until it receives a configuration that includes it.
func (n *Node) HandleJoin(ctx context.Context, from tcp.Caller) error {
	s, _, err := n.Raft.Status(ctx)
	switch {
	case err != nil:
		return err
	case s.Role != raft.Leader:
		return ErrNotLeader
	case from.Cluster != n.Cluster:
		return fmt.Errorf("the new node belongs to cluster %x, not %x", from.Cluster, n.Cluster)
	case s.Config.Contains(from.ID):
		return nil
	}
	if self, ok := n.gossipMember(n.Self); ok && len(self.Keys) > 0 {
		if m, ok := n.gossipMember(from.ID); !ok || m.Status != membership.Alive {
			return errors.New("the leader admits only nodes that have its gossip key: set --join and --gossip-key-file")
		}
	}
	err = n.admit(ctx, s, raft.Peer{ID: from.ID, Address: from.Address})
	if !isRejection(err) {
		return nil
	}
	return err
}

// admit makes one configuration change toward adding p as a learner.
//
// If p replaces a member, admit first removes that member. Removing an unreachable member never
// lowers fault tolerance, whereas keeping a dead voter alongside its replacement increases the
// quorum size.
func (n *Node) admit(ctx context.Context, s raft.Status, p raft.Peer) error {
	if n.AdmissionErr != nil {
		return n.AdmissionErr
	}
	if s.Config.Joint() || !n.upgrade.admissionMu.TryLock() {
		return errAdmissionPending
	}
	defer n.upgrade.admissionMu.Unlock()
	name, err := n.verify(ctx, p)
	if err != nil {
		return err
	}
	if err := n.checkJoinVersion(ctx, p); err != nil {
		return err
	}
	info := n.pollMembers(ctx, []raft.Peer{p})[p.ID]
	if info == nil {
		return fmt.Errorf("%w: the new node has not reported its state", errAdmissionPending)
	}
	if info.Admitted {
		return errAlreadyAdmitted
	}
	if err := n.checkRules(ctx, s, info); err != nil {
		return err
	}
	for _, member := range s.Config.Peers() {
		replaced, err := n.isReplaced(ctx, s, member, p, name)
		if err != nil {
			return err
		}
		if replaced {
			return n.removePredecessor(ctx, s, member, name)
		}
	}
	if len(s.Config.Peers()) >= raft.MaxPeers {
		return fmt.Errorf("the cluster has the maximum of %d members", raft.MaxPeers)
	}
	next := raft.Config{Voters: s.Config.Voters, Learners: append(slices.Clone(s.Config.Learners), p)}
	if _, err := n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return err
	}
	n.Logger.Info("added a node to the cluster as a learner", slog.String("node", p.ID.String()),
		slog.String("name", name), slog.String("raft", p.Address))
	return nil
}

// addressAdvice is the advice for a new node that advertises the wrong address.
const addressAdvice = "check --advertise-raft, or the node's own entry in --initial-cluster"

// verify checks that p responds at its address as a node of this cluster, and returns its name.
// The short timeout keeps an unreachable node from delaying the admission of others.
func (n *Node) verify(ctx context.Context, p raft.Peer) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	remote, err := n.Transport.Probe(ctx, p.Address)
	if err != nil {
		return "", fmt.Errorf("the leader cannot reach the new node's Raft port: %w; %s", err, addressAdvice)
	}
	if remote.ID != p.ID || remote.Cluster != n.Cluster {
		return "", fmt.Errorf("the leader reaches a different node at %s: %s", p.Address, addressAdvice)
	}
	detail, err := peers.DecodeDetail(remote.Status.Detail)
	return detail.Name, err
}

// isReplaced reports whether the new node p, which has the given name, replaces member. It returns
// an error if p cannot be admitted while member is in the configuration.
//
// Members are matched by node ID or name. A member's name is unknown if the member failed before
// this process started. Only in that case is the member matched by address, because addresses can
// be reassigned to other nodes.
func (n *Node) isReplaced(ctx context.Context, s raft.Status, member, p raft.Peer, name string) (bool, error) {
	memberName := n.displayName(member.ID)
	sameID, sameAddress := member.ID.Node == p.ID.Node, member.Address == p.Address
	if !sameID && memberName != name && (!sameAddress || memberName != member.ID.String()) {
		return false, nil
	}
	// Probe the member, because the time since the last contact does not show whether it is
	// running. That time is short if the member has just stopped or the leader is new, and long if
	// the leader itself was paused.
	_, err := n.verify(ctx, member)
	running := err == nil
	switch elapsed, _ := sinceLastContact(s, member.ID); {
	case !running && elapsed >= replaceAfterElectionTimeouts*n.ElectionTimeout:
		return true, nil
	case !running:
		return false, errAdmissionPending
	case sameID:
		return false, fmt.Errorf("member %s is running at %s: stop it, or give the new node another name",
			name, member.Address)
	case sameAddress: // the member has taken the address back since p was verified
		return false, errAdmissionPending
	}
	return false, nil
}

// removePredecessor removes a replaced member. It returns errAdmissionPending on success, because
// the replacement is added by a separate configuration change.
func (n *Node) removePredecessor(ctx context.Context, s raft.Status, old raft.Peer, name string) error {
	next, err := nextConfig(s.Config, old, nodetypes.CommandRemove)
	if err == nil {
		_, err = n.Raft.Reconfigure(ctx, s.Config.Index, next)
	}
	if err != nil {
		return fmt.Errorf("remove the previous %s: %w", name, err)
	}
	n.Logger.Warn("removed a silent member that a new node replaces", slog.String("name", name),
		slog.String("node", old.ID.String()), slog.String("raft", old.Address))
	return errAdmissionPending
}
