package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// ErrNotLeader is returned when a request for the leader reaches another node.
var ErrNotLeader = peers.WithCode(peers.CodeNotLeader, errors.New("this node is not the leader"))

// Order carries out an order, here or at the leader, and says what was done. The others may take some time to hear of a new leader.
func (n *Node) Order(ctx context.Context, o peers.Order) (string, error) {
	return retry(ctx, orderTime, orderPause, func() (done string, again bool, err error) {
		done, err = n.executeOnce(ctx, o)
		return done, peers.CodeOf(err) == peers.CodeNotLeader, err
	})
}

func (n *Node) executeOnce(ctx context.Context, o peers.Order) (string, error) {
	if err := n.Removal(); err != nil {
		return "", err
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return "", err
	}
	if s.Role == raft.Leader {
		return n.executeAsLeader(ctx, o)
	}
	i := slices.IndexFunc(s.Config.Peers(), func(p raft.Peer) bool { return p.ID == s.Leader })
	if i < 0 {
		return "", n.NoLeader(ctx)
	}
	r, err := peers.Ask(ctx, n.Transport, s.Config.Peers()[i].Address, peers.Question{Order: &o})
	return r.Done, err
}

// Times of an order that finds another change under way.
const (
	orderPause = 20 * time.Millisecond
	orderTime  = 10 * time.Second
)

// executeAsLeader carries out an order at the leader. One change waits for the end of another, and returns when it has come to its own.
func (n *Node) executeAsLeader(ctx context.Context, o peers.Order) (done string, err error) {
	ctx, cancel := context.WithTimeout(ctx, orderTime)
	defer cancel()
	pause := time.NewTicker(orderPause)
	defer pause.Stop()
	for {
		s, _, err := n.Raft.Status(ctx)
		if err == nil && !s.Config.Joint() {
			if done != "" {
				return done, nil
			}
			done, err = n.change(ctx, s, o)
		}
		if err != nil && !errors.Is(err, raft.ErrConfigPending) && !errors.Is(err, raft.ErrConfigChanged) && !errors.Is(err, errUnheard) {
			return "", err
		}
		if done != "" && n.Role.Now().Role != raft.Leader {
			return done, nil // it was about this node itself
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return "", errors.Join(context.Cause(ctx), err)
		}
	}
}

// change executes a command on the leader and returns a description of the result.
func (n *Node) change(ctx context.Context, s raft.Status, o peers.Order) (string, error) {
	if o.Kind == peers.OrderEndWait {
		return n.endWait(ctx, s, o)
	}
	if o.Kind == peers.OrderTransfer && o.Node == "" {
		return n.transfer(ctx, s, raft.Peer{})
	}
	p, err := n.target(s, o)
	if err != nil {
		return "", err
	}
	if o.Kind == peers.OrderTransfer {
		return n.transfer(ctx, s, p)
	}
	name := n.nameOf(p.ID)
	next, done, err := n.wanted(s.Config, p, o.Kind)
	if err != nil || samePlaces(next, s.Config) {
		return name + " " + done + " already", err
	}
	var out raft.Peer
	if o.Kind == peers.OrderPromote && !o.Force {
		if out, err = n.displaced(s, p); err != nil {
			return "", err
		}
	}
	if !out.ID.IsZero() {
		next, _, _ = n.wanted(next, out, peers.OrderDemote) // fails only for an unknown kind
	}
	if err := n.checkQuorum(s, next, o.Force); err != nil {
		return "", err
	}
	if _, err := n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return "", fmt.Errorf("%s %s: %w", o.Kind, name, err)
	}
	done = fmt.Sprintf("%s %s; %d vote", name, done, len(next.Voters))
	if !out.ID.IsZero() {
		done += fmt.Sprintf(". The unreachable voter %s was demoted to preserve fault tolerance; "+
			"if it is lost, run: lockd cluster remove %v", n.nameOf(out.ID), out.ID)
	}
	done += n.toleranceWarning(s, next)
	if o.Kind == peers.OrderDemote && n.wantsVote(p.ID) {
		done += ". It asks to be a voter, and will be made one again unless it is started as a non-voter"
	}
	return done, nil
}

// wanted returns the configuration that an order asks for, and what the node is in it.
func (n *Node) wanted(c raft.Config, p raft.Peer, kind peers.OrderKind) (next raft.Config, is string, err error) {
	others := func(list []raft.Peer) []raft.Peer {
		return slices.DeleteFunc(slices.Clone(list), func(q raft.Peer) bool { return q.ID == p.ID })
	}
	switch voter := c.IsVoter(p.ID); kind {
	case peers.OrderPromote:
		if voter {
			return c, "votes", nil
		}
		return raft.Config{Voters: append(others(c.Voters), p), Learners: others(c.Learners)}, "votes", nil
	case peers.OrderDemote:
		if !voter {
			return c, "is a learner", nil
		}
		return raft.Config{Voters: others(c.Voters), Learners: append(others(c.Learners), p)}, "is a learner", nil
	case peers.OrderRemove:
		return raft.Config{Voters: others(c.Voters), Learners: others(c.Learners)}, "is removed", nil
	case peers.OrderTransfer, peers.OrderEndWait:
	}
	return raft.Config{}, "", fmt.Errorf("the order %q is not known", kind)
}

func samePlaces(a, b raft.Config) bool {
	return len(a.Voters) == len(b.Voters) && len(a.Learners) == len(b.Learners)
}

// wantsVote reports whether a member requests promotion, via gossip or at its Raft port.
func (n *Node) wantsVote(id raft.PeerID) bool {
	if m, ok := n.gossipMember(id); ok {
		return !m.NonVoter
	}
	return n.Directory.WantsVote(id)
}

var errUnheard = errors.New("the change needs a voter that has not answered the new leader yet")

// checkQuorum shows the arithmetic of a change that would stop the cluster.
func (n *Node) checkQuorum(s raft.Status, next raft.Config, force bool) error {
	before, after := n.voters(s, s.Config.Voters), n.voters(s, next.Voters)
	err := membership.CheckQuorum(before, after)
	if err != nil && force && len(after) > 0 && membership.Margin(before) >= 0 {
		return nil
	}
	if err != nil && membership.Margin(before) >= 0 && len(after) > 0 {
		return fmt.Errorf("%w; it can be forced", err)
	}
	// A new leader counts silence from its election, so a dead voter looks healthy at first. The change waits if it depends on one that
	// has acknowledged nothing.
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(p raft.PeerStatus) bool { return p.Match == 0 && s.Config.IsVoter(p.ID) })
	if err == nil && !force && membership.Margin(n.voters(s, next.Voters)) < 0 {
		return errUnheard
	}
	return err
}

// voters returns how a leader finds voters.
func (n *Node) voters(s raft.Status, list []raft.Peer) (voters []membership.Voter) {
	for _, p := range list {
		silent, known := silence(s, p.ID)
		voters = append(voters, membership.Voter{Name: n.Directory.Name(p.ID), Healthy: known && silent < n.ElectionTimeout})
	}
	return voters
}

func (n *Node) transfer(ctx context.Context, s raft.Status, to raft.Peer) (string, error) {
	if to.ID == s.ID {
		return n.Directory.Name(to.ID) + " leads already", nil
	}
	if err := n.Raft.Transfer(ctx, to.ID); err != nil {
		return "", err
	}
	if err := n.Role.Await(ctx, n.ElectionTimeout, func(at raft.Standing) bool { return at.Role != raft.Leader && !at.Leader.IsZero() }); err != nil {
		return "", fmt.Errorf("nobody has taken over leadership: %w", err)
	}
	return n.Directory.Name(n.Role.Now().Leader) + " leads", nil
}
