package locktable

import "github.com/lockd/lockd/session"

// HoldNames returns all names of the hold that has this token and includes this name. It returns
// nil if there is no such hold. The names of a hold never change.
func (t *Table) HoldNames(name string, token uint64) []string {
	l := t.locks.byName[name]
	if l == nil {
		return nil
	}
	h := l.holder(token)
	if h == nil {
		return nil
	}
	var names []string
	for l := range h.locks {
		names = append(names, l.name)
	}
	return names
}

// NewestHolder returns the token of the newest valid hold on a lock, or 0 if there is none.
func (t *Table) NewestHolder(name string) uint64 {
	if l := t.locks.byName[name]; l != nil {
		return t.newestHolder(l)
	}
	return 0
}

// Lease describes a valid lease and the request that acquired it.
type Lease struct {
	Holder
	Count      int     // number of slots held in each lock; 1 in the other modes
	Limit      uint32  // limit of the request, unless AnyLimit is set; 0 for a read-write lock
	AnyLimit   bool    // SetSlots has set Limit, so requests may specify any number of slots
	Last       HoldEnd // how the previous hold on the lock ended
	LastResult Result  // result of the work under that hold
}

// LeasesByID returns the valid leases on a lock with this ID, oldest first. Unlike [Table.Lock],
// it has no limit. Leases granted before cluster version 5 can share an ID. For a pool, it
// returns the lease on an item that the pool has granted.
func (t *Table) LeasesByID(name string, id session.ID) []Lease {
	if h := t.poolLease(name, id); h != nil {
		name = h.lock.name
	}
	l := t.locks.byName[name]
	if l == nil || id == (session.ID{}) {
		return nil
	}
	var leases []Lease
	add := func(h *hold, last HoldEnd) {
		if h.extras().leaseID == id && t.isValid(h) {
			last, result := t.withResult(l, last)
			leases = append(leases, Lease{
				Holder: t.appendHolder(nil, l, h)[0], Count: h.slotCount(),
				Limit:    l.lowestLimit(limitOf(h.details().limit)),
				AnyLimit: l.isOverridden(), Last: last, LastResult: result,
			})
		}
	}
	if l.expanded == nil {
		add(l.soleHold, HoldEnd{})
		return leases
	}
	// The index omits an exclusive lease, which is always the newest hold.
	last := l.expanded.holders.last()
	if last == nil || (last.mode != Exclusive && t.holds.leaseIDs[leaseKey{l, id}] == 0) {
		return nil
	}
	for h := range l.expanded.holders.all {
		add(h, l.expanded.lastEnd.HoldEnd)
	}
	return leases
}
