package apitypes

import (
	"context"
	"errors"
	"fmt"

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

// ReadPool returns a pool and its members, which are separate reads.
func ReadPool(
	ctx context.Context, c *client.Client, name string, stale bool,
) (client.PoolInfo, []client.Holder, error) {
	pool, err := c.Pool(ctx, name, StaleOptions(stale)...)
	if err != nil {
		return client.PoolInfo{}, nil, err
	}
	lock, err := c.Get(ctx, name, append(ReadOptions(stale), client.Limit(locktypes.MaxPoolMembers))...)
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

// DescribePool returns a noun phrase such as "pool with 2 of 3 items free".
func DescribePool(s client.PoolStatus) string {
	if s.Size == 0 {
		return "deleted pool whose members are still stopping"
	}
	return fmt.Sprintf("pool with %d of %d items free", s.Free, s.Size)
}

// ForAnyItem converts the explanation for a pool into that of a request for any item. A node
// reports only that a pool is another kind of lock. Other explanations are returned unchanged.
func ForAnyItem(e client.Explanation) client.Explanation {
	switch pool := e.Lock.Pool; {
	case pool == nil || pool.Size == 0 || e.Obstacle != client.ObstacleKind:
	case pool.Free == 0:
		e.Obstacle = client.ObstacleHeld
	case pool.Waiting > 0:
		e.Obstacle = client.ObstacleQueue
	default:
		e.Obstacle = client.ObstacleNone
	}
	return e
}

// IsMember reports whether a hold with this mode and origin is the membership of a pool. The other
// candidates, which are leaders and shards, are exclusive.
func IsMember(mode client.Mode, origin client.Origin) bool {
	return mode == client.ModeShared && origin.Candidate
}

// AwaitsRestart reports whether h is a shard whose work has ended without a move. No other hold has
// a lock-delay after its release.
func AwaitsRestart(h client.Holder) bool { return h.Ended == client.EndReleased }
