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
//   - cache holds the entries in [first, last].
//   - Entries that are not in the cache are durable and can be read from the Storage.
type raftLog struct {
	base Position // position before the first entry
	last Index
	runs []TermRun // terms of the entries in (base, last]

	cache      []Entry // never modified in place, because writes and messages alias it
	first      Index   // index of cache[0]; last+1 when the cache is empty
	cacheBytes int

	next        Index // first entry that is not part of a Write yet
	truncate    Index // index from which the next Write must truncate; zero if none
	reset       bool  // the next Write must reset the log to base
	durable     Index // last index on disk after all confirmed writes
	issued      []issuedWrite
	truncations int // number of issued writes that truncate or reset the log
}

// minCacheCap is the minimum capacity of the entry cache.
const minCacheCap = 64

// issuedWrite records the effect of a Write that is not durable yet.
type issuedWrite struct {
	seq      uint64
	issuedAt time.Duration
	reset    bool
	base     Index // new base index, if reset is set
	truncate Index
	last     Index // last index written; zero if the write has no entries
}

func (w issuedWrite) truncates() bool { return w.reset || w.truncate > 0 }

func newLog(s State) raftLog {
	return raftLog{
		base: s.Base.Position, last: s.Last, runs: slices.Clone(s.Runs),
		first: s.Last + 1, next: s.Last + 1, durable: s.Last,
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
	n := sort.Search(len(l.runs), func(k int) bool { return l.runs[k].First > i })
	return l.runs[n-1].Term, true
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
	if t := e.Term(); len(l.runs) == 0 || l.runs[len(l.runs)-1].Term != t {
		l.runs = append(l.runs, TermRun{l.last, t})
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
	keep := max(i, l.first) - l.first
	for _, e := range l.cache[keep:] {
		l.cacheBytes -= e.Size()
	}
	l.cache = slices.Clone(l.cache[:keep])
	l.last = i - 1
	l.first = min(l.first, i)
	for len(l.runs) > 0 && l.runs[len(l.runs)-1].First >= i {
		l.runs = l.runs[:len(l.runs)-1]
	}
	if i < l.next {
		l.next = i
		if l.truncate == 0 || i < l.truncate {
			l.truncate = i
		}
	}
}

// resetTo discards all entries and makes p the new base.
func (l *raftLog) resetTo(p Position) {
	*l = raftLog{
		base: p, last: p.Index, first: p.Index + 1, next: p.Index + 1,
		reset: true, durable: l.durable, issued: l.issued, truncations: l.truncations,
	}
}

// compactTo advances the base to p, which must be in the log.
func (l *raftLog) compactTo(p Position) {
	if p.Index <= l.base.Index {
		return
	}
	n := sort.Search(len(l.runs), func(k int) bool { return l.runs[k].First > p.Index+1 })
	if n > 0 && p.Index < l.last {
		l.runs[n-1].First = p.Index + 1
		l.runs = slices.Delete(l.runs, 0, n-1)
	} else {
		l.runs = slices.Delete(l.runs, 0, n)
	}
	l.base = p
	if p.Index >= l.first {
		l.dropCached(int(min(p.Index, l.last) - l.first + 1))
	}
}

// dropCached removes the first n entries from the cache.
func (l *raftLog) dropCached(n int) {
	for _, e := range l.cache[:n] {
		l.cacheBytes -= e.Size()
	}
	l.cache = l.cache[n:]
	l.first += Index(n)
}

// evict shrinks the cache to limit bytes. It never evicts entries that are not durable yet.
func (l *raftLog) evict(limit int) {
	stable, n, excess := l.stable(), 0, l.cacheBytes-limit
	for n < len(l.cache) && excess > 0 && l.first+Index(n) <= stable {
		excess -= l.cache[n].Size()
		n++
	}
	l.dropCached(n)
}

// slice returns the cached entries in [lo, hi], limited to maxBytes but at least one. It returns
// nil if lo is not in the cache.
func (l *raftLog) slice(lo, hi Index, maxBytes int) []Entry {
	if lo < l.first || lo > l.last {
		return nil
	}
	all := l.cache[lo-l.first : min(hi, l.last)-l.first+1]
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
	issued := issuedWrite{seq: w.Seq, issuedAt: now, reset: l.reset, base: l.base.Index, truncate: l.truncate}
	w.TruncateFrom = l.truncate
	if l.next <= l.last {
		w.Entries = l.cache[l.next-l.first:]
		w.Entries = slices.Clip(w.Entries)
		issued.last = l.last
	}
	l.next, l.truncate, l.reset = l.last+1, 0, false
	l.issued = append(l.issued, issued)
	if issued.truncates() {
		l.truncations++
	}
}

// hasPendingWrite reports whether there are changes that are not part of a Write yet.
func (l *raftLog) hasPendingWrite() bool { return l.reset || l.truncate > 0 || l.next <= l.last }

// confirm records that all writes up to and including seq are durable.
func (l *raftLog) confirm(seq uint64) {
	n := 0
	for ; n < len(l.issued) && l.issued[n].seq <= seq; n++ {
		w := l.issued[n]
		if w.truncates() {
			l.truncations--
		}
		if w.reset {
			l.durable = w.base
		}
		if w.truncate > 0 {
			l.durable = min(l.durable, w.truncate-1)
		}
		if w.last > 0 {
			l.durable = w.last
		}
	}
	l.issued = slices.Delete(l.issued, 0, n)
}

// stable returns the index up to which the current log is durable. It relies on write sequence
// numbers, not on indexes and terms. An entry that was overwritten and then restored is therefore
// not mistaken for durable (the ABA problem).
func (l *raftLog) stable() Index {
	if l.truncations == 0 && !l.reset && l.truncate == 0 {
		return l.durable
	}
	s := l.durable
	for _, w := range l.issued {
		if w.reset {
			return 0
		}
		if w.truncate > 0 {
			s = min(s, w.truncate-1)
		}
	}
	if l.reset {
		return 0
	}
	if l.truncate > 0 {
		s = min(s, l.truncate-1)
	}
	return s
}

// oldestWrite returns the time at which the oldest unconfirmed write was issued.
func (l *raftLog) oldestWrite() (issuedAt time.Duration, ok bool) {
	if len(l.issued) == 0 {
		return 0, false
	}
	return l.issued[0].issuedAt, true
}

// lastPossibleMatch returns the last position with an index of at most p.Index and a term of at
// most p.Term. No later entry can match a log that contains p. This lets the leader find the point
// where two logs diverge in one step per term instead of one per entry.
func (l *raftLog) lastPossibleMatch(p Position) Position {
	i := min(p.Index, l.last)
	for i > l.base.Index {
		n := sort.Search(len(l.runs), func(k int) bool { return l.runs[k].First > i }) - 1
		if l.runs[n].Term <= p.Term {
			return Position{i, l.runs[n].Term}
		}
		i = l.runs[n].First - 1
	}
	return Position{i, l.base.Term}
}
