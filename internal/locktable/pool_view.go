package locktable

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// PoolStatus summarizes a pool.
type PoolStatus = locktypes.PoolStatus

// Item is a read-only view of one item of a pool.
type Item struct {
	Name  string // without the name of the pool
	State locktypes.ItemState
	// The following fields describe the oldest holder. They are zero if there is none.
	Token    uint64
	Member   uint64 // token of the holder's membership; 0 if the hold is not a shard
	Metadata []byte
}

// Pools iterates over the pools whose names are not less than from, sorted by name.
func (t *Table) Pools(from string) iter.Seq[PoolStatus] {
	return func(yield func(PoolStatus) bool) {
		for _, p := range t.pools.sorted() {
			if p.lock.name >= from && !p.isDeleted() && !yield(t.poolStatus(p)) {
				return
			}
		}
	}
}

func (x *poolIndex) sorted() []*pool {
	byName := func(a, b *pool) int { return strings.Compare(a.lock.name, b.lock.name) }
	return slices.SortedFunc(maps.Values(x.byID), byName)
}

// Pool returns the status of the named pool. If there is no such pool, ok is false.
func (t *Table) Pool(name string) (status PoolStatus, ok bool) {
	status = t.poolStatus(t.locks.byName[name].asPool())
	return status, status.Size > 0
}

// poolStatus returns the status of p, or the zero value if p is nil.
func (t *Table) poolStatus(p *pool) PoolStatus {
	if p == nil {
		return PoolStatus{}
	}
	s := PoolStatus{
		Name: p.lock.name, Size: uint32(len(p.items)), Numbered: p.def.Count > 0, Settle: p.def.Settle,
		Free: uint32(p.free.len), Members: uint32(len(p.members)), Waiting: uint32(t.queueLen(p.lock)),
		Moving: uint32(p.moving.len()), Delayed: uint32(p.delayed),
	}
	for h := range p.moving.all {
		if !t.isOverdue(h.details().item) {
			break
		}
		s.Overdue++
	}
	return s
}

// Items iterates over the items of the named pool in the order of its definition, starting at the
// given index.
func (t *Table) Items(name string, first int) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		p := t.locks.byName[name].asPool()
		if p == nil {
			return
		}
		for _, lockName := range p.items[min(first, len(p.items)):] {
			item := t.itemView(t.locks.byName[lockName])
			item.Name = lockName[len(name)+1:]
			if !yield(item) {
				return
			}
		}
	}
}

// itemView describes the item with the lock l, which is nil if the item is free.
func (t *Table) itemView(l *lock) Item {
	if l == nil {
		return Item{State: locktypes.ItemFree}
	}
	h := l.firstHolder()
	if h == nil || !t.isValid(h) || h.isRetained() {
		return Item{State: locktypes.ItemDelayed}
	}
	item := Item{State: locktypes.ItemHeld, Token: h.token, Metadata: h.extras().metadata}
	if h.session != nil {
		item.Metadata = effectiveMetadata(item.Metadata, h.session)
	}
	if g := h.details().item; g != nil {
		item.Member = g.member
		if g.moveKey != 0 {
			item.State = locktypes.ItemMoving
		}
		if g.moveKey != 0 && t.isOverdue(g) {
			item.State = locktypes.ItemOverdue
		}
	}
	return item
}
