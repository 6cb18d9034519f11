package locktable

import "github.com/lockd/lockd/session"

// From cluster version 5 on, lease IDs are unique within a lock. A request with a duplicate ID
// fails with AlreadyHeld when it would otherwise have been granted. The reply has no token, so the
// requester cannot mistake the existing lease for its own, and a Cancel of the request does not
// release that lease.

// leaseKey identifies a lease ID on one lock.
type leaseKey struct {
	lock *lock
	id   session.ID
}

// leaseIDs counts the leases for each lock and ID. A count can exceed 1, because earlier cluster
// versions grant duplicates. The index is derived from the holds and is not stored.
type leaseIDs map[leaseKey]int

// needsLeaseIndex reports whether h belongs in leaseIDs. An exclusive lease does not, because it
// already prevents every other grant.
func (h *hold) needsLeaseIndex() bool { return h.mode != Exclusive && h.extras().ttl > 0 }

// add adds delta to the count of each lock of h.
func (ids leaseIDs) add(h *hold, delta int) {
	if !h.needsLeaseIndex() {
		return
	}
	for l := range h.locks {
		key := leaseKey{l, h.extra.leaseID}
		ids[key] += delta
		if ids[key] == 0 {
			delete(ids, key)
		}
	}
}

// leaseIDInUse reports whether a grant of the locks must be rejected because one of them has a
// lease with this ID. An expired lease counts until its expiry is processed. Elements of locks may
// be nil.
func (t *Table) leaseIDInUse(locks []*lock, id session.ID) bool {
	if !t.rejectsDuplicateLeaseIDs() || id == (session.ID{}) {
		return false
	}
	for _, l := range locks {
		if t.holds.leaseIDs[leaseKey{l, id}] > 0 {
			return true
		}
	}
	return false
}
