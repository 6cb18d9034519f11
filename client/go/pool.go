package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	opSetPool    = "set pool"
	opDeletePool = "delete pool"
	opPool       = "get pool"
	opPools      = "list pools"
)

// ErrNoPool is returned when a pool does not exist or has been deleted. It matches [ErrInvalid].
var ErrNoPool = newSubError(ErrInvalid, "no such pool")

// PoolConfig defines a pool; see [Client.SetPool]. Exactly one of Count and Items must be set.
type PoolConfig struct {
	// Count is the number of items, which are named "0" to Count-1. The maximum is 100,000.
	Count int
	// Items lists distinct item names, of at most 120 KiB in total.
	Items []string
	// Settle is the time for which a new member waits before running shards move to it. The default
	// is 10 seconds.
	Settle time.Duration
}

// PoolStatus summarizes a pool. The fields are:
//
//	Name     string         name of the pool
//	Size     uint32         number of items
//	Numbered bool           the pool has a count instead of a list of items
//	Settle   time.Duration  see PoolConfig
//	Free     uint32         number of free items
//	Members  uint32         number of members
//	Waiting  uint32         number of queued requests with AnyItem
//	Moving   uint32         number of shards whose owners must release them
//	Overdue  uint32         number of those that have been moving for 30 seconds or more
//	Delayed  uint32         number of shards that await a restart or the end of a lock-delay
type PoolStatus = locktypes.PoolStatus

// An ItemState is the state of one item of a pool.
//
// The values are [ItemFree], [ItemHeld], [ItemMoving], [ItemOverdue] and [ItemDelayed].
type ItemState = locktypes.ItemState

// Item states.
const (
	ItemFree    = locktypes.ItemFree    // the item's lock is not in use
	ItemHeld    = locktypes.ItemHeld    // the item has a holder
	ItemMoving  = locktypes.ItemMoving  // the holder must release the item
	ItemOverdue = locktypes.ItemOverdue // the item has been moving for 30 seconds or more
	ItemDelayed = locktypes.ItemDelayed // the item has no holder, but is not available yet
)

// PoolInfo is the result of [Client.Pool].
type PoolInfo struct {
	PoolStatus
	Items []Item // in the order of the pool's definition
}

// An Item is one item of a pool. The fields after State are zero if it has no holder.
type Item struct {
	Name   string // without the name of the pool
	State  ItemState
	Token  uint64
	Holder Person
	Member uint64 // token of the holder's membership; 0 if the hold is not a shard
}

// AnyItem makes the name of a request that of a pool, and requests any free item of that pool. The
// result is an exclusive hold of the lock POOL/ITEM; see [Lock.Item]. The request fails with
// [ErrNoPool] if the pool does not exist, or is deleted during the wait.
func AnyItem() Option {
	return func(req *acquireRequest) { req.pool = &poolRequest{options: locktypes.Options{Any: true}} }
}

// A poolRequest is the part of an acquireRequest that concerns a pool.
type poolRequest struct {
	options locktypes.Options
	item    string // set by withItem
	count   int    // set by withItem
}

// withItem returns the request that describes the hold of a grant. If a pool has granted an item,
// that is a copy of req which names the item's lock.
func (req *acquireRequest) withItem(out *wire.Outcome) *acquireRequest {
	if out.Item == "" {
		return req
	}
	granted := *req
	granted.msg.Names = []string{locktypes.ItemLock(req.msg.Names[0], out.Item)}
	granted.pool = &poolRequest{item: out.Item, count: int(out.PoolCount)}
	return &granted
}

// granted returns the item and the count of a hold. The request may be nil.
func (req *acquireRequest) granted() poolRequest {
	if req == nil || req.pool == nil {
		return poolRequest{}
	}
	return *req.pool
}

// Item returns the item that a pool has granted through [AnyItem] or [Client.RunShards], without
// the name of the pool. It returns "" for any other lock.
func (l *Lock) Item() string { return l.req.granted().item }

// PoolCount returns the count of the pool that has granted the lock, or 0 if its items are listed.
// Use it to map keys to shards. All running shards of a pool have the same count.
func (l *Lock) PoolCount() int { return l.req.granted().count }

// Item is like [Lock.Item]. It returns "" for a handle created by [Client.Lease].
func (l *Lease) Item() string { return l.req.granted().item }

// PoolCount is like [Lock.PoolCount].
func (l *Lease) PoolCount() int { return l.req.granted().count }

// SetPool creates or replaces the named pool. It has no effect if the pool is unchanged, so every
// replica of a program may call it. It needs the permission to break the lock of that name.
//
// A change never ends a hold. The owner of a removed shard is asked to stop. After a change of the
// count, all shards stop before any starts again.
func (c *Client) SetPool(ctx context.Context, name string, config PoolConfig) error {
	m := wire.SetPool{Name: name, Config: locktypes.PoolConfig{
		Count: uint32(config.Count), Items: slices.Clone(config.Items), Settle: config.Settle,
	}}
	err := m.Config.Validate(name)
	if config.Count < 0 || config.Count > locktypes.MaxPoolItems {
		err = fmt.Errorf("count %d is not between 1 and %d", config.Count, locktypes.MaxPoolItems)
	}
	if err != nil {
		err = wrapBoth(ErrInvalid, err)
		return &Error{Code: uint16(wire.Invalid), Op: opSetPool, Name: name, Known: true, Err: err}
	}
	err = c.sendPool(ctx, opSetPool, m)
	if errors.Is(err, ErrWrongKind) {
		asError(err).Err = newSubError(ErrWrongKind, "the name is in use as a lock, or overlaps with another pool")
	}
	return err
}

// DeletePool deletes the named pool, or returns [ErrNoPool]. Queued requests for the pool fail, and
// its members stop their shards. Other holders keep their items until they release them.
func (c *Client) DeletePool(ctx context.Context, name string) error {
	return c.sendPool(ctx, opDeletePool, wire.SetPool{Name: name, Delete: true})
}

func (c *Client) sendPool(ctx context.Context, op string, m wire.SetPool) error {
	if err := validateName(m.Name); err != nil {
		return &Error{Code: uint16(wire.Invalid), Op: op, Name: m.Name, Known: true, Err: err}
	}
	m.Trace = encodeTrace(ctx)
	return c.runCommand(ctx, op, m.Name, func(id uint64) wire.Message {
		m := m
		m.ID = id
		return &m
	})
}

// Pool returns the named pool and its items, or [ErrNoPool]. A large pool is read in pages, which
// may show different moments. Of the read options, [Stale] and [PageTimeout] apply.
//
// The members of a pool are the holders of the lock with its name. [Client.Get] lists them, and
// [Client.Watch] reports when they join and leave.
func (c *Client) Pool(ctx context.Context, name string, opts ...ReadOption) (PoolInfo, error) {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	var info PoolInfo
	request := func(id uint64) wire.Message {
		return &wire.GetPool{ID: id, Trace: trace, Stale: o.stale, Name: name, First: uint32(len(info.Items))}
	}
	for {
		r, err := fetchPage[*wire.PoolReply](ctx, c, &o, &rpc{op: opPool, name: name, request: request})
		if err != nil {
			return PoolInfo{}, err
		}
		if r.Pool.Size == 0 {
			return PoolInfo{}, &Error{Code: uint16(wire.NoPool), Op: opPool, Name: name, Known: true, Err: ErrNoPool}
		}
		info.PoolStatus = r.Pool
		info.Items = slices.Grow(info.Items, len(r.Items))
		for _, item := range r.Items {
			info.Items = append(info.Items, Item{
				Name: item.Name, State: item.State, Token: item.Token, Member: item.Member,
				Holder: decodeDescription(item.Metadata).person(),
			})
		}
		if len(info.Items) >= int(r.Pool.Size) || len(r.Items) == 0 {
			return info, nil
		}
	}
}

// Pools returns the pools whose names start with prefix, sorted by name. It omits the pools that the
// access rules hide from the client. Of the read options, [Stale] and [PageTimeout] apply.
func (c *Client) Pools(ctx context.Context, prefix string, opts ...ReadOption) ([]PoolStatus, error) {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	var pools []PoolStatus
	after := ""
	request := func(id uint64) wire.Message {
		return &wire.ListPools{ID: id, Trace: trace, Stale: o.stale, Prefix: prefix, After: after}
	}
	for {
		r, err := fetchPage[*wire.PoolsReply](ctx, c, &o, &rpc{op: opPools, name: prefix, request: request})
		if err != nil {
			return nil, err
		}
		pools = append(pools, r.Pools...)
		if !r.More || len(r.Pools) == 0 {
			return pools, nil
		}
		after = pools[len(pools)-1].Name
	}
}
