package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
)

// WallClock returns a time that the wall clocks of a majority of the voters have reached, so that a
// minority of clocks that run ahead has no effect on it.
func (n *Node) WallClock(ctx context.Context) (time.Time, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return time.Time{}, err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	responses := make(chan *peers.NodeInfo, len(s.Config.Voters))
	for _, p := range s.Config.Voters {
		wg.Go(func() { responses <- n.memberInfo(ctx, p) })
	}
	return earliestOfMajority(responses, len(s.Config.Voters))
}

// earliestOfMajority returns the earliest wall clock among the first majority of voters that
// respond. Each voter sends one response, which is nil if it is unreachable.
func earliestOfMajority(responses <-chan *peers.NodeInfo, voters int) (earliest time.Time, err error) {
	missing := membership.Majority(voters)
	for range voters {
		info := <-responses
		if info == nil {
			continue
		}
		if wall := info.Wall.Round(0); earliest.IsZero() || wall.Before(earliest) {
			earliest = wall
		}
		missing--
		if missing == 0 {
			return earliest, nil
		}
	}
	return time.Time{}, errors.New("a majority of the voters did not report their clocks")
}
