package locktable

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// This file defines pools and tracks their free items. Pools require cluster version 9.
//
// A pool P is a kind of lock. Its holders are the members, and its queue has the requests for any
// item. The item x is the ordinary lock P/x, and it is free while that lock does not exist. A direct
// request for P/x therefore goes before the requests of the pool. No rule of a pool ends a hold, so
// an item is as exclusive as any other lock.

// PoolConfig defines the items of a pool.
type PoolConfig = locktypes.PoolConfig

// SetPool creates, replaces or deletes a pool. It requires cluster version 9. It does not need a
// session and is safe to retry. Its work is proportional to the size of the pool, and is not counted
// in [Cost].
//
// The reply is WrongKind if the name is in use as another kind of lock, or if the pool overlaps
// with another. The deletion of an unknown pool has the reply NoPool.
type SetPool struct {
	Header
	Name   string
	Config PoolConfig
	// Delete deletes the pool. Config must then be zero.
	Delete bool
}

const kindSetPool kind = 30

func (*SetPool) kind() kind             { return kindSetPool }
func (c *SetPool) apply(t *Table) Reply { return t.setPool(c) }

func (c *SetPool) appendTo(b []byte) []byte {
	return session.AppendBool(appendPoolConfig(session.AppendBytes(b, c.Name), &c.Config), c.Delete)
}

func (c *SetPool) read(r *reader) {
	c.Name = r.name()
	c.Config = readPoolConfig(&r.Cursor)
	c.Delete = r.Bool()
}

func (c *SetPool) validate(uint64) error {
	if err := locktypes.ValidateName(c.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	if c.Delete && c.Config.Size() == 0 && c.Config.Settle == 0 {
		return nil
	}
	if c.Delete {
		return fmt.Errorf("config: must be empty to delete the pool %q", c.Name)
	}
	return c.Config.Validate(c.Name)
}

func appendPoolConfig(b []byte, c *PoolConfig) []byte {
	b = session.AppendDuration(binary.AppendUvarint(b, uint64(c.Count)), c.Settle)
	b = binary.AppendUvarint(b, uint64(len(c.Items)))
	for _, item := range c.Items {
		b = session.AppendBytes(b, item)
	}
	return b
}

func readPoolConfig(c *session.Cursor) PoolConfig {
	config := PoolConfig{Count: uint32(c.Uint(1<<32 - 1)), Settle: c.Duration()}
	n, start := c.Uint(locktypes.MaxPoolItems), *c
	for i := uint64(0); i < n && !c.Failed(); i++ { // Check the length before allocating the list.
		c.Bytes(maxFieldLen)
	}
	if n > 0 && !c.Failed() {
		config.Items = make([]string, n)
		for i := range config.Items {
			config.Items[i] = string(start.Bytes(maxFieldLen))
		}
	}
	return config
}

// pool is the state of a pool. A deleted pool has no items, and remains until its members, shards
// and waiters are gone.
type pool struct {
	lock *lock
	def  poolDefinition
	// cursor is the index at which the search for a free item starts, so that items take turns.
	cursor uint32
	// opensAt is the cluster time before which members get no items; see addMember.
	opensAt time.Duration
	// vacated is the number of free items that members have released after they left.
	vacated uint32
	// timer is the time at which servePools examines the pool. Its index is that of the entry that
	// created the pool.
	timer   deadline
	removed bool
	row     rowState

	// The following fields are derived from the definition, the locks and the holds.
	items   []string // lock names
	free    itemSet
	members []*member         // by token
	shards  orderedList[hold] // holds that were granted to members, by token
	moving  orderedList[hold] // shards that their owners must release, by itemGrant.moveKey
	delayed int               // number of shards that have ended but still block their locks
	resized int               // number of shards that were granted under another count
}

// poolDefinition is a separate record, because it can be large and rarely changes.
type poolDefinition struct {
	PoolConfig
	pool *pool
	row  rowState
}

func (p *pool) isDeleted() bool { return p.def.Size() == 0 }

// poolIndex finds pools, their items and the holds that they have granted. It is derived from the
// records and is not stored.
type poolIndex struct {
	byID   map[uint64]*pool // by timer.index
	timers deadlineHeap
	items  map[string]poolItem // by lock name
	grants map[uint64]*hold    // by token; a hold can outlast its pool
	leases map[poolLease]*hold // the grants that are leases, by their original IDs
	loads  []load              // buffer of loadsOf
}

type poolItem struct {
	pool  *pool
	index int
}

type poolLease struct {
	pool string
	id   session.ID
}

func newPoolIndex() poolIndex {
	return poolIndex{
		byID:   make(map[uint64]*pool),
		items:  make(map[string]poolItem),
		grants: make(map[uint64]*hold),
		leases: make(map[poolLease]*hold),
	}
}

// asPool returns the pool of the lock, or nil if l is nil or another kind of lock.
func (l *lock) asPool() *pool {
	if l == nil || l.expanded == nil {
		return nil
	}
	return l.expanded.pool
}

func (t *Table) setPool(cmd *SetPool) Reply {
	l := t.findLock(cmd.Name)
	p := l.asPool()
	config := cmd.Config
	config.Settle = cmp.Or(config.Settle, locktypes.DefaultSettle)
	switch {
	case cmd.Delete && (p == nil || p.isDeleted()):
		return Reply{Code: NoPool}
	case (l != nil && p == nil) || t.pools.items[cmd.Name].pool != nil:
		return Reply{Code: WrongKind}
	case p != nil && p.def.Count == config.Count && p.def.Settle == config.Settle &&
		slices.Equal(p.def.Items, config.Items):
		return Reply{Code: OK}
	}
	items := itemLocks(cmd.Name, &config)
	for _, name := range items {
		if other := t.pools.items[name].pool; (other != nil && other != p) || t.locks.byName[name].asPool() != nil {
			return Reply{Code: WrongKind}
		}
	}
	if p == nil {
		p = &pool{timer: deadline{index: t.entry.index}}
		t.pools.attach(p, t.ensureExpanded(t.getOrCreateLock(cmd.Name, 0)))
	}
	p.def.PoolConfig = config
	t.indexPool(p, items)
	t.touch(&p.def)
	t.addDirtyBytes(p.def.listSize())
	t.wakePool(p)
	return Reply{Code: OK}
}

func itemLocks(pool string, config *PoolConfig) []string {
	names := make([]string, config.Size())
	for i := range names {
		names[i] = locktypes.ItemLock(pool, config.Item(i))
	}
	return names
}

// attach makes the lock of s a pool.
func (x *poolIndex) attach(p *pool, s *expandedState) {
	p.lock, p.def.pool = s.lock, p
	s.pool = p
	x.byID[p.timer.index] = p
}

// indexPool computes the derived state of a pool whose items have the given lock names.
func (t *Table) indexPool(p *pool, items []string) {
	for _, name := range p.items {
		delete(t.pools.items, name)
	}
	p.items, p.free = items, newItemSet(len(items))
	for i, name := range items {
		t.pools.items[name] = poolItem{p, i}
		if t.locks.byName[name] == nil {
			p.free.add(i)
		}
	}
	t.indexShards(p)
}

// removePoolIfUnused removes a deleted pool, and its lock, once nothing refers to it.
func (t *Table) removePoolIfUnused(p *pool) {
	s := p.lock.expanded
	if !p.isDeleted() || len(p.members)+p.shards.len()+s.queue.len() > 0 {
		return
	}
	p.removed, s.pool = true, nil
	delete(t.pools.byID, p.timer.index)
	t.touch(p)
	t.touch(&p.def)
	t.removeLock(p.lock, lastEnd{})
}

// markItemUsed is called when a lock is created.
func (t *Table) markItemUsed(name string) {
	if item, ok := t.pools.items[name]; ok {
		item.pool.free.remove(item.index)
	}
}

// markItemFree is called when a lock is removed.
func (t *Table) markItemFree(name string) {
	if item, ok := t.pools.items[name]; ok {
		item.pool.free.add(item.index)
		t.wakePool(item.pool)
	}
}

// nextFreeItem returns the lock name of the next free item in rotation. The pool must have one.
func (t *Table) nextFreeItem(p *pool) string {
	i := p.free.next(int(p.cursor) % len(p.items))
	p.cursor = uint32(i + 1)
	t.touch(p)
	return p.items[i]
}

// itemSet is a set of item indexes.
type itemSet struct {
	words []uint64
	len   int
}

func newItemSet(items int) itemSet { return itemSet{words: make([]uint64, (items+63)/64)} }

// add adds an index that is not in the set.
func (s *itemSet) add(i int) {
	s.words[i/64] |= 1 << (i % 64)
	s.len++
}

// remove removes an index that is in the set.
func (s *itemSet) remove(i int) {
	s.words[i/64] &^= 1 << (i % 64)
	s.len--
}

// next returns the first index at or after start, wrapping around. The set must not be empty.
func (s *itemSet) next(start int) int {
	i := start / 64
	word := s.words[i] &^ (1<<(start%64) - 1)
	for word == 0 {
		i = (i + 1) % len(s.words)
		word = s.words[i]
	}
	return i*64 + bits.TrailingZeros64(word)
}
