package session

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"
)

// Params holds the session parameters that the Keeper needs.
type Params struct {
	// Life is the session's ref.
	Life Ref
	TTL  time.Duration
	// Grace is the disconnect grace period. If it is 0, a disconnect does not expire the session.
	Grace time.Duration
}

// Session is one instance of a session. H is the type of the data that the owner of the Table
// attaches to it.
type Session[H any] struct {
	// Held is the owner's data. The lock table stores the session's holds and waiters here.
	Held H

	params        Params
	metadata      []byte
	end           End
	endedByEndAll bool // ended by EndAll, which is not stored in the session's record
	window        window
}

// End describes why and when a session ended. The zero value means that it has not ended.
type End struct {
	How   uint8         // nonzero end reason, defined by the owner of the Table
	Index uint64        // index of the log entry that ended the session
	Clock time.Duration // cluster time of that entry
}

// Params returns the session's ref, TTL and grace period.
func (s *Session[H]) Params() Params { return s.params }

// Ref returns the session's ref.
func (s *Session[H]) Ref() Ref { return s.params.Life }

// Metadata returns the metadata that the client supplied. The caller must not modify it.
func (s *Session[H]) Metadata() []byte { return s.metadata }

// Alive reports whether the session has not ended.
func (s *Session[H]) Alive() bool { return s.end.How == 0 }

// End returns why and when the session ended.
func (s *Session[H]) End() End { return s.end }

// Table holds the live sessions, and the ended sessions until their records are garbage collected.
type Table[H any] struct {
	live    map[ID]*Session[H]
	byIndex map[uint64]*Session[H] // live and ended sessions by opening index
	ended   []*Session[H]          // sorted by (End.Index, opening index)
	endAll  End                    // argument of the last EndAll
}

// NewTable returns an empty Table.
func NewTable[H any]() *Table[H] {
	return &Table[H]{live: make(map[ID]*Session[H]), byIndex: make(map[uint64]*Session[H])}
}

// Open returns the live session with the given ID. If there is none, it creates one with the given
// opening index, which is the index of the log entry that opens it. Open retains metadata without
// copying it. Each index may open at most one session.
func (t *Table[H]) Open(index uint64, id ID, ttl, grace time.Duration, metadata []byte) (s *Session[H], created bool) {
	if s := t.live[id]; s != nil {
		return s, false
	}
	s = &Session[H]{params: Params{Life: Ref{ID: id, Index: index}, TTL: ttl, Grace: grace}, metadata: metadata}
	t.live[id], t.byIndex[index] = s, s
	return s, true
}

// Find returns the live session that matches both the ID and the index of ref, or nil.
func (t *Table[H]) Find(ref Ref) *Session[H] {
	s := t.byIndex[ref.Index]
	if s == nil || s.params.Life != ref || !s.Alive() {
		return nil
	}
	return s
}

// FindByID returns the live session with the given ID, or nil.
func (t *Table[H]) FindByID(id ID) *Session[H] { return t.live[id] }

// End ends a live session. The session remains in the table until Forget removes it.
func (t *Table[H]) End(s *Session[H], end End) {
	s.end, s.window = end, window{}
	delete(t.live, s.params.Life.ID)
	t.ended = append(t.ended, s)
	for i := len(t.ended) - 1; i > 0 && endedAfter(t.ended[i-1], s); i-- {
		t.ended[i-1], t.ended[i] = s, t.ended[i-1]
	}
}

func (t *Table[H]) sortEnded() {
	slices.SortFunc(t.ended, func(a, b *Session[H]) int {
		if endedAfter(a, b) {
			return 1
		}
		return -1
	})
}

// endedAfter reports whether a is garbage collected after b.
func endedAfter[H any](a, b *Session[H]) bool {
	return cmp.Or(cmp.Compare(a.end.Index, b.end.Index), cmp.Compare(a.params.Life.Index, b.params.Life.Index)) > 0
}

// EndAll ends all live sessions without changing their records. The owner must persist end itself,
// and pass it to [Table.LoadEndAll] before it loads the records.
func (t *Table[H]) EndAll(end End) {
	t.endAll = end
	for _, s := range t.ended {
		if s.endedByEndAll {
			s.end = end
		}
	}
	for s := range t.Live() {
		s.end, s.endedByEndAll = end, true
		t.ended = append(t.ended, s)
	}
	clear(t.live)
	t.sortEnded()
}

// OldestEnded returns the session that ended first among those still in the table, or nil.
func (t *Table[H]) OldestEnded() *Session[H] {
	if len(t.ended) == 0 {
		return nil
	}
	return t.ended[0]
}

// Forget removes the session that OldestEnded returns. No references to that session may remain.
func (t *Table[H]) Forget() {
	s := t.ended[0]
	t.ended[0] = nil
	t.ended = t.ended[1:]
	delete(t.byIndex, s.params.Life.Index)
}

// Len returns the number of live sessions, and the number of ended sessions still in the table.
func (t *Table[H]) Len() (live, ended int) { return len(t.live), len(t.ended) }

// Live returns an iterator over the live sessions in the order in which they were opened. The table
// may be modified during iteration.
func (t *Table[H]) Live() iter.Seq[*Session[H]] {
	sorted := slices.SortedFunc(maps.Values(t.live), func(a, b *Session[H]) int {
		return cmp.Compare(a.params.Life.Index, b.params.Life.Index)
	})
	return slices.Values(sorted)
}

// LiveParams is like [Table.Live], but yields the parameters of each session for [Keeper.Start].
func (t *Table[H]) LiveParams() iter.Seq[Params] {
	return func(yield func(Params) bool) {
		for s := range t.Live() {
			if !yield(s.params) {
				return
			}
		}
	}
}

// All returns an iterator over all sessions, live and ended, in the order in which they were
// opened.
func (t *Table[H]) All() iter.Seq[*Session[H]] {
	return func(yield func(*Session[H]) bool) {
		for _, index := range slices.Sorted(maps.Keys(t.byIndex)) {
			if !yield(t.byIndex[index]) {
				return
			}
		}
	}
}
