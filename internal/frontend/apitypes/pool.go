package apitypes

import (
	"context"
	"errors"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// PoolStatus is the JSON form of [client.PoolStatus].
type PoolStatus struct {
	Name        string `json:"name"`
	Size        int    `json:"size"`
	Numbered    bool   `json:"numbered"`
	Settle      int64  `json:"settle_ms"`
	Free        int    `json:"free"`
	MemberCount int    `json:"member_count"`
	WaiterCount int    `json:"waiting"`
	Moving      int    `json:"moving"`
	Overdue     int    `json:"overdue"`
	Delayed     int    `json:"delayed"`
}

// NewPoolStatus converts the status of a pool to its JSON type.
func NewPoolStatus(s client.PoolStatus) PoolStatus {
	return PoolStatus{
		Name: s.Name, Size: int(s.Size), Numbered: s.Numbered, Settle: Milliseconds(s.Settle), Free: int(s.Free),
		MemberCount: int(s.Members), WaiterCount: int(s.Waiting), Moving: int(s.Moving), Overdue: int(s.Overdue),
		Delayed: int(s.Delayed),
	}
}

// PoolList is a listing of pools.
type PoolList struct {
	Pools []PoolStatus `json:"pools"`
}

// NewPoolList converts a listing of pools to its JSON type.
func NewPoolList(pools []client.PoolStatus) PoolList {
	list := PoolList{Pools: []PoolStatus{}}
	for _, s := range pools {
		list.Pools = append(list.Pools, NewPoolStatus(s))
	}
	return list
}

// Pool describes a pool in full, including its members and items.
type Pool struct {
	PoolStatus
	Members []Holder `json:"members"`
	Items   []Item   `json:"items"`
}

// Item is the JSON form of [client.Item]. The fields after State are omitted if it has no holder.
type Item struct {
	Name     string `json:"name"`
	State    string `json:"state"`
	Token    uint64 `json:"token,omitempty"`
	Identity string `json:"identity,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Member   uint64 `json:"member,omitempty"` // token of the holder's membership
}

// ReadPool returns a pool and its members, which are separate reads. A stale read does not request
// the liveness of the members, so that it never waits for the leader.
func ReadPool(ctx context.Context, c *client.Client, name string, stale bool) (client.PoolInfo, []client.Holder, error) {
	var poolOptions []client.ReadOption
	memberOption := client.WithLiveness()
	if stale {
		poolOptions, memberOption = append(poolOptions, client.Stale()), client.Stale()
	}
	pool, err := c.Pool(ctx, name, poolOptions...)
	if err != nil {
		return client.PoolInfo{}, nil, err
	}
	lock, err := c.Get(ctx, name, memberOption, client.Limit(locktypes.MaxPoolMembers))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return client.PoolInfo{}, nil, err
	}
	if lock.Pool == nil { // The pool was deleted between the reads.
		return pool, nil, nil
	}
	return pool, lock.Holders, nil
}

// NewPool converts the results of [ReadPool] to their JSON type.
func NewPool(info client.PoolInfo, members []client.Holder) Pool {
	pool := Pool{PoolStatus: NewPoolStatus(info.PoolStatus), Members: []Holder{}, Items: []Item{}}
	for _, h := range members {
		pool.Members = append(pool.Members, newHolder(h))
	}
	for _, item := range info.Items {
		pool.Items = append(pool.Items, Item{
			Name: item.Name, State: item.State.String(), Token: item.Token,
			Identity: item.Holder.Identity, Host: item.Holder.Host, PID: item.Holder.PID, Member: item.Member,
		})
	}
	return pool
}
