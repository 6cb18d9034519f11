package raft

import (
	"slices"
	"sort"
	"time"
)

// raftLog is the Core's view of the log. It tracks the term of every entry, caches the most recent
// entries, and records which entries are durable.
//
// Invariants:
//   - base.Index <= last.
//   - cache holds the entries in [firstCached, last].
//   - Entries that are not in the cache are durable and can be read from the Storage.
type raftLog struct {
	base     Position // position before the first entry
	last     Index
	termRuns []TermRun // terms of the entries in (base, last]

	cache []Entry // never modified in place, because writes and messages alias it
	// firstCached is the index of cache[0], or last+1 if the cache is empty.
	firstCached Index
	cacheBytes  int

	// nextToWrite is the first entry that is not part of a Write yet.
	nextToWrite Index
	// pendingTruncate is the index from which the next Write must truncate the log, or zero.
	pendingTruncate Index
	// pendingReset reports that the next Write must reset the log to base.
	pendingReset bool
	durableIndex Index // last index on disk after all confirmed writes
	issuedWrites []issuedWrite
	truncations  int // number of issued writes that truncate or reset the log
}

// minCacheCap is the minimum capacity of the entry cache.
const minCacheCap = 64

// issuedWrite records the effect of a Write that is not durable yet.
type issuedWrite struct {
	hasData      bool // the write has entries or a hard state, so it needs a sync
	seq          uint64
	issuedAt     time.Duration
	reset        bool
	base         Index // new base index, if reset is set
	truncateFrom Index // first index removed; zero if the write removes no entries
	last         Index // last index written; zero if the write has no entries
}

func (w issuedWrite) truncates() bool { return w.reset || w.truncateFrom > 0 }

func newLog(s State) raftLog {
	return raftLog{
		base: s.Base.Position, last: s.Last, termRuns: slices.Clone(s.Runs),
		firstCached: s.Last + 1, nextToWrite: s.Last + 1, durableIndex: s.Last,
	}
}

// term returns the term of entry i. It returns false if i is outside [base.Index, last].
func (l *raftLog) term(i Index) (Term, bool) {
	if i == l.base.Index {
		return l.base.Term, true
	}
	if i < l.base.Index || i > l.last {
		return 0, false
	}
	n := sort.Search(len(l.termRuns), func(k int) bool { return l.termRuns[k].First > i })
	return l.termRuns[n-1].Term, true
}

func (l *raftLog) lastPosition() Position {
	t, _ := l.term(l.last)
	return Position{l.last, t}
}

// contains reports whether the log has an entry with the index and term of p.
func (l *raftLog) contains(p Position) bool {
	t, ok := l.term(p.Index)
	return ok && t == p.Term
}

// append adds e to the end of the log.
func (l *raftLog) append(e Entry) {
	l.last++
	if t := e.Term(); len(l.termRuns) == 0 || l.termRuns[len(l.termRuns)-1].Term != t {
		l.termRuns = append(l.termRuns, TermRun{l.last, t})
	}
	// Eviction shrinks the capacity of the cache. Leave plenty of spare capacity, because the
	// built-in append would reallocate in many small steps.
	if len(l.cache) == cap(l.cache) {
		l.cache = append(make([]Entry, 0, 2*len(l.cache)+minCacheCap), l.cache...)
	}
	l.cache = append(l.cache, e)
	l.cacheBytes += e.Size()
}

// truncateFrom removes the entries from index i onward.
func (l *raftLog) truncateFrom(i Index) {
	keep := max(i, l.firstCached) - l.firstCached
	for _, e := range l.cache[keep:] {
		l.cacheBytes -= e.Size()
	}
	l.cache = slices.Clone(l.cache[:keep])
	l.last = i - 1
	l.firstCached = min(l.firstCached, i)
	for len(l.termRuns) > 0 && l.termRuns[len(l.termRuns)-1].First >= i {
		l.termRuns = l.termRuns[:len(l.termRuns)-1]
	}
	if i < l.nextToWrite {
		l.nextToWrite = i
		if l.pendingTruncate == 0 || i < l.pendingTruncate {
			l.pendingTruncate = i
		}
	}
}

// resetTo discards all entries and makes p the new base.
func (l *raftLog) resetTo(p Position) {
	*l = raftLog{
		base: p, last: p.Index, firstCached: p.Index + 1, nextToWrite: p.Index + 1,
		pendingReset: true, durableIndex: l.durableIndex, issuedWrites: l.issuedWrites, truncations: l.truncations,
	}
}

// compactTo advances the base to p, which must be in the log.
func (l *raftLog) compactTo(p Position) {
	if p.Index <= l.base.Index {
		return
	}
	n := sort.Search(len(l.termRuns), func(k int) bool { return l.termRuns[k].First > p.Index+1 })
	if n > 0 && p.Index < l.last {
		l.termRuns[n-1].First = p.Index + 1
		l.termRuns = slices.Delete(l.termRuns, 0, n-1)
	} else {
		l.termRuns = slices.Delete(l.termRuns, 0, n)
	}
	l.base = p
	if p.Index >= l.firstCached {
		l.dropCached(int(min(p.Index, l.last) - l.firstCached + 1))
	}
}

// dropCached removes the first n entries from the cache.
func (l *raftLog) dropCached(n int) {
	for _, e := range l.cache[:n] {
		l.cacheBytes -= e.Size()
	}
	l.cache = l.cache[n:]
	l.firstCached += Index(n)
}

// evict shrinks the cache to the given limits. It never evicts entries that are not durable yet.
func (l *raftLog) evict(maxBytes, maxEntries int) {
	stable := l.stableIndex()
	n := 0
	excess := l.cacheBytes - maxBytes
	for n < len(l.cache) && (excess > 0 || len(l.cache)-n > maxEntries) && l.firstCached+Index(n) <= stable {
		excess -= l.cache[n].Size()
		n++
	}
	l.dropCached(n)
}

// slice returns the cached entries in [lo, hi] that fit in maxBytes, but always at least one entry.
// It returns nil if lo is not in the cache.
func (l *raftLog) slice(lo, hi Index, maxBytes int) []Entry {
	if lo < l.firstCached || lo > l.last {
		return nil
	}
	all := l.cache[lo-l.firstCached : min(hi, l.last)-l.firstCached+1]
	size := all[0].Size()
	n := 1
	for n < len(all) && size+all[n].Size() <= maxBytes {
		size += all[n].Size()
		n++
	}
	return all[:n:n]
}

// issueWrite adds the pending log changes to w and records w as issued.
func (l *raftLog) issueWrite(w *Write, now time.Duration) {
	issued := issuedWrite{
		seq:          w.Seq,
		issuedAt:     now,
		reset:        l.pendingReset,
		base:         l.base.Index,
		truncateFrom: l.pendingTruncate,
	}
	w.TruncateFrom = l.pendingTruncate
	if l.nextToWrite <= l.last {
		w.Entries = l.cache[l.nextToWrite-l.firstCached:]
		w.Entries = slices.Clip(w.Entries)
		issued.last = l.last
	}
	l.nextToWrite = l.last + 1
	l.pendingTruncate = 0
	l.pendingReset = false
	issued.hasData = len(w.Entries) > 0 || w.Hard != HardState{}
	l.issuedWrites = append(l.issuedWrites, issued)
	if issued.truncates() {
		l.truncations++
	}
}

// hasDataUpTo reports whether an unconfirmed write up to the given sequence number has data.
func (l *raftLog) hasDataUpTo(seq uint64) bool {
	return slices.ContainsFunc(l.issuedWrites, func(w issuedWrite) bool { return w.seq <= seq && w.hasData })
}

// hasPendingWrite reports whether there are changes that are not part of a Write yet.
func (l *raftLog) hasPendingWrite() bool {
	return l.pendingReset || l.pendingTruncate > 0 || l.nextToWrite <= l.last
}

// confirm records that all writes up to and including seq are durable.
func (l *raftLog) confirm(seq uint64) {
	n := 0
	for ; n < len(l.issuedWrites) && l.issuedWrites[n].seq <= seq; n++ {
		w := l.issuedWrites[n]
		if w.truncates() {
			l.truncations--
		}
		if w.reset {
			l.durableIndex = w.base
		}
		if w.truncateFrom > 0 {
			l.durableIndex = min(l.durableIndex, w.truncateFrom-1)
		}
		if w.last > 0 {
			l.durableIndex = w.last
		}
	}
	l.issuedWrites = slices.Delete(l.issuedWrites, 0, n)
}

// stableIndex returns the index up to which the current log is durable. It relies on write sequence
// numbers, not on indexes and terms. An entry that was overwritten and then restored is therefore
// not mistaken for durable (the ABA problem).
func (l *raftLog) stableIndex() Index {
	if l.truncations == 0 && !l.pendingReset && l.pendingTruncate == 0 {
		return l.durableIndex
	}
	s := l.durableIndex
	for _, w := range l.issuedWrites {
		if w.reset {
			return 0
		}
		if w.truncateFrom > 0 {
			s = min(s, w.truncateFrom-1)
		}
	}
	if l.pendingReset {
		return 0
	}
	if l.pendingTruncate > 0 {
		s = min(s, l.pendingTruncate-1)
	}
	return s
}

// oldestWrite returns the time at which the oldest unconfirmed write was issued.
func (l *raftLog) oldestWrite() (issuedAt time.Duration, ok bool) {
	if len(l.issuedWrites) == 0 {
		return 0, false
	}
	return l.issuedWrites[0].issuedAt, true
}

// lastPossibleMatch returns the last position with an index of at most p.Index and a term of at
// most p.Term. No later entry can match a log that contains p. This lets the leader find the point
// where two logs diverge in one step per term instead of one per entry.
func (l *raftLog) lastPossibleMatch(p Position) Position {
	i := min(p.Index, l.last)
	for i > l.base.Index {
		n := sort.Search(len(l.termRuns), func(k int) bool { return l.termRuns[k].First > i }) - 1
		if l.termRuns[n].Term <= p.Term {
			return Position{i, l.termRuns[n].Term}
		}
		i = l.termRuns[n].First - 1
	}
	return Position{i, l.base.Term}
}
