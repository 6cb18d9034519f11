package locktable

// scanQueue holds the locks whose waiters may have become grantable. A freed lock is scanned in the
// current entry, and a deferred lock in a later one.
type scanQueue struct {
	// freed holds the locks that lost a hold or waiter. Each has lock.freed set. The list is valid
	// only while an entry is being applied.
	freed     []*lock
	unscanned int                        // number of freed locks whose scan may still change a record
	deferred  orderedList[expandedState] // locks with deferred grants, by deferredKey
}

// addFreed adds a lock that is not in q.freed yet.
func (q *scanQueue) addFreed(l *lock) {
	l.freed = true
	q.freed = append(q.freed, l)
	q.unscanned++
}

// takeFreed returns the freed lock at offset i, which can then be added again.
func (q *scanQueue) takeFreed(i int) *lock {
	l := q.freed[i]
	q.freed[i], l.freed = nil, false
	return l
}

// countScanned records that a freed lock is being scanned or removed.
func (q *scanQueue) countScanned() { q.unscanned-- }

// clearFreed empties q.freed after all its locks have been taken.
func (q *scanQueue) clearFreed() { q.freed, q.unscanned = q.freed[:0], 0 }

// addDeferred defers the scan of a lock from position startPos onward. The key must be the highest
// so far.
func (q *scanQueue) addDeferred(s *expandedState, key uint64, startPos position) {
	s.deferredKey, s.scanFrom = key, startPos
	q.deferred.push(s.deferredKey, s)
}

func (q *scanQueue) removeDeferred(s *expandedState) {
	q.deferred.remove(s.deferredKey)
	s.deferredKey = 0
}
