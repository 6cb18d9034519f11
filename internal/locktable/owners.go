package locktable

// ownerIndexThreshold is the number of holders and waiters at which a lock starts to index them.
// The records of a smaller lock are searched linearly.
const ownerIndexThreshold = 64

// ownerIndex finds the records of a session and of an owner on one lock in constant time. It is
// derived from the holders and the queue and is not stored. Adding to a nil index has no effect.
type ownerIndex struct {
	sessions map[*clientSession]int // number of holds and waiters
	owners   map[sessionOwner]ownerRecords
}

// sessionOwner identifies an owner, whose number is unique only within its session.
type sessionOwner struct {
	session *clientSession
	owner   uint64
}

// ownerRecords describes the records of one owner on one lock.
type ownerRecords struct {
	hold    *hold // exclusive or shared hold, of which an owner has at most one
	waiters int
}

// addHold adds a hold if n is 1, and removes it if n is -1. A hold must be removed before it is
// detached from its session.
func (x *ownerIndex) addHold(h *hold, n int) {
	if x == nil || h.session == nil {
		return
	}
	key := sessionOwner{h.session, h.owner}
	records := x.owners[key]
	records.hold = nil
	if n > 0 && h.mode != Slot {
		records.hold = h
	}
	x.update(key, records, n)
}

// addWaiter adds a waiter if n is 1, and removes it if n is -1.
func (x *ownerIndex) addWaiter(w *waiter, n int) {
	if x == nil {
		return
	}
	key := sessionOwner{w.session, w.owner}
	records := x.owners[key]
	records.waiters += n
	x.update(key, records, n)
}

func (x *ownerIndex) update(key sessionOwner, records ownerRecords, n int) {
	if records == (ownerRecords{}) {
		delete(x.owners, key)
	} else {
		x.owners[key] = records
	}
	x.sessions[key.session] += n
	if x.sessions[key.session] == 0 {
		delete(x.sessions, key.session)
	}
}

// indexOwnersIfLarge builds the lock's ownerIndex when the lock reaches ownerIndexThreshold.
func (s *expandedState) indexOwnersIfLarge() {
	if s.owners != nil || s.holders.len()+s.queue.len() < ownerIndexThreshold {
		return
	}
	s.owners = &ownerIndex{sessions: map[*clientSession]int{}, owners: map[sessionOwner]ownerRecords{}}
	for h := range s.holders.all {
		s.owners.addHold(h, 1)
	}
	for w := range s.queue.all {
		s.owners.addWaiter(w, 1)
	}
}

// sessionRecords returns the number of holds and waiters that the session has on the lock, and the
// records of the given owner.
func (l *lock) sessionRecords(c *clientSession, owner uint64) (n int, records ownerRecords) {
	count := func(h *hold) {
		if h.session == c {
			n++
			if h.owner == owner && h.mode != Slot {
				records.hold = h
			}
		}
	}
	s := l.expanded
	if s == nil {
		if l.soleHold != nil {
			count(l.soleHold)
		}
		return n, records
	}
	if s.owners != nil {
		return s.owners.sessions[c], s.owners.owners[sessionOwner{c, owner}]
	}
	for h := range s.holders.all {
		count(h)
	}
	for w := range s.queue.all {
		if w.session == c {
			n++
			if w.owner == owner {
				records.waiters++
			}
		}
	}
	return n, records
}
