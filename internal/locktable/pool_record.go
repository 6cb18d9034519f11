package locktable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// Estimated memory usage in bytes; see size.go.
const (
	poolMemory      = 480
	poolItemMemory  = 88 // per item, in addition to its lock name
	itemGrantMemory = 140
	memberMemory    = 200
)

// maxPoolDetailsSize is the maximum encoded size of an itemGrant or a member.
const maxPoolDetailsSize = 64

func (p *pool) state() *rowState          { return &p.row }
func (p *pool) exists() bool              { return !p.removed }
func (p *pool) appendKey(b []byte) []byte { return append(append(b, keyPool), p.lock.name...) }

func (p *pool) appendValue(b []byte) []byte {
	b = binary.AppendUvarint(append(b, recordVersion), p.timer.index)
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.cursor)), uint64(p.vacated))
	return session.AppendDuration(session.AppendDuration(b, p.opensAt), p.timer.at)
}

func (p *pool) size() (encoded, memory int) {
	encoded = 48 + len(p.lock.name)
	if p.removed {
		return encoded, 0
	}
	return encoded, poolMemory
}

func (d *poolDefinition) state() *rowState { return &d.row }
func (d *poolDefinition) exists() bool     { return !d.pool.removed }

func (d *poolDefinition) appendKey(b []byte) []byte {
	return append(append(b, keyPoolDefinition), d.pool.lock.name...)
}

func (d *poolDefinition) appendValue(b []byte) []byte {
	return appendPoolConfig(append(b, recordVersion), &d.PoolConfig)
}

// listSize returns an upper bound on the encoded size of the item names.
func (d *poolDefinition) listSize() (n int) {
	for _, item := range d.Items {
		n += len(item) + 1 + len(item)/128
	}
	return n
}

func (d *poolDefinition) size() (encoded, memory int) {
	list, nameLen := d.listSize(), len(d.pool.lock.name)
	return 24 + nameLen + list, d.Size()*(poolItemMemory+nameLen) + 2*list + 16*len(d.Items)
}

// appendPoolDetails appends the prefix of the record of a membership or of a pool's grant.
func (d *holdDetails) appendPoolDetails(b []byte) []byte {
	if m := d.member; m != nil {
		b = session.AppendDuration(session.AppendDuration(append(b, holdAsMember), m.readyAt), m.pause)
		b = append(b, byte(m.phase), m.failures)
	}
	if g := d.item; g != nil {
		b = binary.AppendUvarint(append(b, holdAsItem), uint64(g.poolLen))
		b = binary.AppendUvarint(b, uint64(g.count))
		b = binary.AppendUvarint(b, g.member)
		b = binary.AppendUvarint(b, uint64(g.failures))
		b = session.AppendDuration(binary.AppendUvarint(b, g.moveKey), g.movedAt)
		b = append(b, g.lease[:]...)
	}
	return b
}

// readPoolHold reads a hold record, including the prefix holdAsMember or holdAsItem.
func (l *Loader) readPoolHold(key []byte, c session.Cursor) (*hold, error) {
	var m *member
	var g *itemGrant
	switch rest := c; rest.Byte() {
	case holdAsMember:
		m = &member{readyAt: rest.Duration(), pause: rest.Duration()}
		m.phase, m.failures = memberPhase(rest.Uint(uint64(confirmed))), uint8(rest.Uint(brokenFailures))
		c = rest
	case holdAsItem:
		g = &itemGrant{
			poolLen: uint32(rest.Uint(MaxNameLen)), count: uint32(rest.Uint(locktypes.MaxPoolItems)),
			member: rest.Uint64(), failures: uint32(rest.Uint(maxFailures)),
			moveKey: rest.Uint64(), movedAt: rest.Duration(),
		}
		rest.Fixed(g.lease[:])
		c = rest
	}
	h, err := l.readAnyHold(key, c)
	if err != nil || (m == nil && g == nil) {
		return h, err
	}
	if h.extra == nil {
		return nil, session.ErrRange
	}
	d := h.mutableDetails()
	d.member, d.item = m, g
	return h, nil
}

// loadedPool returns the named pool, whose two records may be loaded in any order.
func (l *Loader) loadedPool(name string) *pool {
	p := l.pools[name]
	if p == nil {
		p = &pool{lock: &lock{name: name}} // attachPools replaces the lock
		p.def.pool = p
		l.pools[name] = p
	}
	return p
}

func (l *Loader) readPool(name string, c session.Cursor) (row, error) {
	if err := readRecordVersion(&c); err != nil {
		return nil, err
	}
	p := l.loadedPool(name)
	p.timer.index, p.cursor = c.Uint64(), uint32(c.Uint(locktypes.MaxPoolItems))
	p.vacated = uint32(c.Uint(math.MaxUint32))
	p.opensAt, p.timer.at = c.Duration(), c.Duration()
	return p, c.Close()
}

func (l *Loader) readPoolDefinition(name string, c session.Cursor) (row, error) {
	if err := readRecordVersion(&c); err != nil {
		return nil, err
	}
	d := &l.loadedPool(name).def
	d.PoolConfig = readPoolConfig(&c)
	if d.Size() > 0 && d.Validate(name) != nil {
		return nil, session.ErrRange
	}
	return d, c.Close()
}

var errNoPool = errors.New("missing pool record")

// attachPools attaches the loaded pools to their locks. It must precede the holds and waiters.
func (l *Loader) attachPools() error {
	t := l.table
	for _, name := range slices.Sorted(maps.Keys(l.pools)) {
		p, k := l.pools[name], t.locks.byName[name]
		if k == nil || !p.row.saved || !p.def.row.saved || t.pools.byID[p.timer.index] != nil {
			return fmt.Errorf("%w: pool %q has incomplete records", ErrCorrupt, name)
		}
		t.pools.attach(p, k.expanded)
		if p.timer.at != Forever {
			t.pools.timers.add(&p.timer)
		}
	}
	return nil
}

// attachPoolHold adds a loaded hold to its pool, if it has one.
func (t *Table) attachPoolHold(h *hold) error {
	d := h.details()
	if p := h.lock.asPool(); (p == nil) != (d.member == nil) {
		return errNoPool
	} else if p != nil {
		d.member.hold = h
		p.members = append(p.members, d.member)
	}
	if d.item == nil {
		return nil
	}
	if int(d.item.poolLen) >= len(h.lock.name) || (h.isShard() && t.poolOf(h) == nil) {
		return errNoPool
	}
	t.pools.addGrant(h)
	if h.isShard() {
		t.poolOf(h).shards.push(h.token, h)
	}
	return nil
}
