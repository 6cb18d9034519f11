package wire

import "github.com/lockd/lockd/internal/protocol/locktypes"

// SetPool creates, replaces or deletes a pool. It requires no session and is safe to retry. The
// outcome is WrongKind if the name is in use as another kind of lock, or if the pool overlaps
// with another. The deletion of an unknown pool has the outcome NoPool.
type SetPool struct {
	ID     uint64               // request ID
	Trace  TraceContext         // trace context of the caller
	Name   string               `wire:"512"` // pool name
	Config locktypes.PoolConfig // items and settle time; zero for a deletion
	Delete bool                 // true to delete the pool
}

// Type returns [TypeSetPool].
func (*SetPool) Type() Type { return TypeSetPool }

// GetPool requests the items of a pool, in the order of its definition. Get returns its members.
type GetPool struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Stale bool         // true for a stale read; false for a linearizable read
	Name  string       `wire:"512"` // pool name
	First uint32       // index of the first item to return
}

// Type returns [TypeGetPool].
func (*GetPool) Type() Type { return TypeGetPool }

// PoolReply is the response to GetPool.
type PoolReply struct {
	ID    uint64               // request ID
	Pool  locktypes.PoolStatus // the pool; its size is 0 if it does not exist
	Items []PoolItem           `wire:"1000"` // one page of items
}

// Type returns [TypePoolReply].
func (*PoolReply) Type() Type { return TypePoolReply }

// PoolItem describes one item of a pool, and its oldest holder if it has one.
type PoolItem struct {
	Name     string              `wire:"512"` // item name, without the name of the pool
	State    locktypes.ItemState // 1: free, 2: held, 3: moving, 4: overdue, 5: delayed
	Token    uint64              // fencing token of the hold, or 0
	Member   uint64              // token of the holder's membership; 0 if the hold is not a shard
	Metadata []byte              `wire:"4096"` // metadata of the holder
}

// ListPools requests the pools whose names start with a prefix, in bytewise order of name. The
// response omits the pools that the caller may not see.
type ListPools struct {
	ID     uint64       // request ID
	Trace  TraceContext // trace context of the caller
	Stale  bool         // true for a stale read; false for a linearizable read
	Prefix string       `wire:"512"` // name prefix; empty matches all pools
	After  string       `wire:"512"` // name after which the listing starts
}

// Type returns [TypeListPools].
func (*ListPools) Type() Type { return TypeListPools }

// PoolsReply is the response to ListPools.
type PoolsReply struct {
	ID    uint64                 // request ID
	More  bool                   // true if more pools follow the last one
	Pools []locktypes.PoolStatus `wire:"1000"` // one page of pools
}

// Type returns [TypePoolsReply].
func (*PoolsReply) Type() Type { return TypePoolsReply }
