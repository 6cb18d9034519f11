package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

const (
	// maxClockSpread is the largest difference between clock readings that agree.
	maxClockSpread = 2 * time.Second
	// maxTie is the largest tolerated difference between two middle clocks. It is below the default
	// session TTL, for which a replaced cluster has already been stopped.
	maxTie = 10 * time.Second
	// clockGrace is how long MedianClock waits for further nodes once a majority has responded.
	clockGrace = time.Second
)

// A Median is the middle of several wall clocks. Low and High differ only for an even number of
// clocks, in which case they are the two middle ones.
type Median struct{ Low, High time.Time }

// CheckTie returns an error if the two middle clocks disagree, so that the time is unknown.
func (m Median) CheckTie() error {
	if gap := m.High.Sub(m.Low); gap > maxTie {
		return fmt.Errorf("the clocks of the nodes differ by %v, and no majority shows which is right: "+
			"correct them or start another node", gap.Round(time.Second))
	}
	return nil
}

// MedianClock returns the median wall clock of the nodes that respond, so that a minority of wrong
// clocks has no effect on it. It fails unless a majority of the voters responds. The function info
// queries one node, and returns nil if that node is unreachable.
//
// An unresponsive node causes no delay if at least two clocks have been read and all of them agree.
func MedianClock(ctx context.Context, voters, others []raft.Peer, info func(context.Context, raft.Peer) *NodeInfo) (
	Median, error,
) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	type response struct {
		info    *NodeInfo
		isVoter bool
	}
	nodes := slices.Concat(voters, others)
	responses := make(chan response, len(nodes))
	for i, p := range nodes {
		wg.Go(func() { responses <- response{info(ctx, p), i < len(voters)} })
	}
	grace := time.AfterFunc(RequestTimeout, cancel)
	defer grace.Stop()
	var walls []time.Time // sorted
	missing := membership.Majority(len(voters))
	for range nodes {
		r := <-responses
		if r.info == nil {
			continue
		}
		walls = append(walls, r.info.Wall.Round(0))
		slices.SortFunc(walls, time.Time.Compare)
		if r.isVoter && missing > 0 {
			missing--
			if missing == 0 {
				grace.Reset(clockGrace)
			}
		}
		if missing == 0 && len(walls) > 1 && walls[len(walls)-1].Sub(walls[0]) <= maxClockSpread {
			break
		}
	}
	if missing > 0 {
		return Median{}, errors.New("a majority of the voters did not report their clocks")
	}
	return Median{Low: walls[(len(walls)-1)/2], High: walls[len(walls)/2]}, nil
}

// OtherNodes returns the nodes that are not among voters: the learners, and the live gossip members
// that request admission to the cluster or have not found one yet.
func OtherNodes(cluster [16]byte, voters, learners []raft.Peer, members []membership.Member) []raft.Peer {
	nodes := slices.Concat(voters, learners)
	for _, m := range members {
		id := RaftID(m.Peer)
		isListed := slices.ContainsFunc(nodes, func(p raft.Peer) bool { return p.ID == id })
		isForeign := m.Cluster != membership.ClusterID{} && m.Cluster != cluster
		if m.Status == membership.Alive && m.Joining && m.Raft != "" && !isListed && !isForeign {
			nodes = append(nodes, raft.Peer{ID: id, Address: m.Raft})
		}
	}
	return nodes[len(voters):]
}
