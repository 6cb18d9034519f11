package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// maxLinkTests is the maximum number of members that one measurement tests concurrently.
const maxLinkTests = 32

// maxSurveyTime allows every request of a survey its full timeout.
const maxSurveyTime = pollTimeout + peers.RequestTimeout

// servedMembers returns the members whose clients this leader currently serves.
func (n *Node) servedMembers(s raft.Status) []raft.PeerID {
	return slices.DeleteFunc(idsOf(s.Config.Peers()), func(id raft.PeerID) bool {
		return !n.isReachable(s, id) || !n.isLinked(id)
	})
}

// isLinked reports whether a member can forward requests to this leader.
func (n *Node) isLinked(id raft.PeerID) bool { return id == n.Self || n.HasLinkFrom(id) }

func idsOf(members []raft.Peer) (ids []raft.PeerID) {
	for _, p := range members {
		ids = append(ids, p.ID)
	}
	return ids
}

// without returns the elements of ids that are not among the excluded ones.
func without(ids []raft.PeerID, excluded ...raft.PeerID) []raft.PeerID {
	return slices.DeleteFunc(slices.Clone(ids), func(id raft.PeerID) bool { return slices.Contains(excluded, id) })
}

// compareReach returns a positive number if a is better connected than b. Mutual links come first,
// so that a voter of a healthy majority ranks above a faulty voter that serves as many members.
func compareReach(a, b peers.Reach) int {
	return cmp.Or(cmp.Compare(len(a.Mutual), len(b.Mutual)), cmp.Compare(len(a.Served), len(b.Served)))
}

// survey returns the reach of each of the voters among the given members. The reach of a voter that
// does not respond is empty.
func (n *Node) survey(
	ctx context.Context,
	limit time.Duration,
	s raft.Status,
	voters, members []raft.PeerID,
) map[raft.PeerID]peers.Reach {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	deadline, _ := ctx.Deadline()
	timeout := time.Until(deadline) * 2 / 3 // leaves time for the request and the response
	req := &peers.ReachRequest{Members: members, Timeout: timeout}
	results := make([]peers.Reach, len(s.Config.Voters))
	var wg sync.WaitGroup
	for i, v := range s.Config.Voters {
		if slices.Contains(voters, v.ID) {
			wg.Go(func() { results[i] = n.fetchReach(ctx, v, req) })
		}
	}
	wg.Wait()
	byID := map[raft.PeerID]peers.Reach{}
	for i, v := range s.Config.Voters {
		byID[v.ID] = results[i]
	}
	return byID
}

// fetchReach has a voter measure its own reach, because it may reach members that this node cannot.
func (n *Node) fetchReach(ctx context.Context, voter raft.Peer, req *peers.ReachRequest) peers.Reach {
	resp, ok := n.askMember(ctx, voter, peers.Request{Reach: req})
	if !ok || resp.Reach == nil {
		return peers.Reach{}
	}
	return *resp.Reach
}

// askMember sends a request for [Node.HandleReach] to a member, which may be this node. It reports
// whether that member responded.
func (n *Node) askMember(ctx context.Context, p raft.Peer, req peers.Request) (resp peers.Response, ok bool) {
	var err error
	if p.ID == n.Self {
		resp, err = n.HandleReach(ctx, tcp.Caller{Cluster: n.Cluster, ID: n.Self}, &req)
	} else {
		resp, err = peers.Call(ctx, n.Transport, p.Address, req)
	}
	return resp, err == nil && resp.Info != nil && resp.Info.Peer == p.ID
}

// HandleReach handles a member's [peers.Request] with Reach or TestLink set.
func (n *Node) HandleReach(ctx context.Context, from tcp.Caller, req *peers.Request) (peers.Response, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return peers.Response{}, err
	}
	if from.Cluster != n.Cluster || !s.Config.Contains(from.ID) {
		return peers.Response{}, errors.New("links are tested only for members of the same cluster")
	}
	resp := peers.Response{Info: n.NodeInfo()}
	if req.Reach != nil {
		resp.Reach = new(n.measureReach(ctx, s.Config, req.Reach))
	} else {
		resp.LinkWorks = new(n.canFollow(ctx, s.Config, req.TestLink))
	}
	return resp, nil
}

// canFollow reports whether this node can connect to the Raft port and the client port of a voter.
func (n *Node) canFollow(ctx context.Context, c raft.Config, voter raft.PeerID) bool {
	i := slices.Index(idsOf(c.Voters), voter)
	if i < 0 || voter == n.Self {
		return i >= 0
	}
	linkErr := make(chan error, 1)
	go func() { linkErr <- n.ProbeLink(ctx, voter) }()
	remote, err := n.Transport.Probe(ctx, c.Voters[i].Address)
	return errors.Join(err, <-linkErr) == nil && remote.ID == voter
}

// measureReach has the members test their links to this node.
func (n *Node) measureReach(ctx context.Context, c raft.Config, req *peers.ReachRequest) peers.Reach {
	ctx, cancel := context.WithTimeout(ctx, min(cmp.Or(req.Timeout, peers.RequestTimeout), peers.RequestTimeout))
	defer cancel()
	members := slices.DeleteFunc(c.Peers(), func(p raft.Peer) bool { return !slices.Contains(req.Members, p.ID) })
	results := make([]struct{ isServed, isStalled, isBlocked bool }, len(members))
	slots := make(chan struct{}, maxLinkTests)
	var wg sync.WaitGroup
	for i, p := range members {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			resp, ok := n.askMember(ctx, p, peers.Request{TestLink: n.Self})
			if !ok {
				return
			}
			results[i].isServed = resp.LinkWorks != nil && *resp.LinkWorks
			results[i].isStalled = resp.Info.Report.DiskTooSlow
		})
		if p.ID != n.Self && c.IsVoter(p.ID) {
			wg.Go(func() { results[i].isBlocked = n.ProbeLink(ctx, p.ID) != nil })
		}
	}
	wg.Wait()
	var reach peers.Reach
	for i, r := range results {
		id := members[i].ID
		if r.isServed {
			reach.Served = append(reach.Served, id)
		}
		if r.isServed && c.IsVoter(id) && !r.isStalled && !r.isBlocked {
			reach.Mutual = append(reach.Mutual, id)
		}
	}
	return reach
}
