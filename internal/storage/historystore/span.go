package historystore

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// span is a period of wall-clock time in Unix nanoseconds. A span of coverage excludes from,
// because a record with that time belongs to the preceding frame. The extent of records includes
// both ends.
type span struct{ from, to int64 }

func (s span) isZero() bool { return s == span{} }

func (s span) overlaps(other span) bool { return s.from <= other.to && other.from <= s.to }

// contains reports whether a span of coverage includes t.
func (s span) contains(t int64) bool { return s.from < t && t <= s.to }

// hull returns the smallest span that includes s and other. It ignores a zero span.
func (s span) hull(other span) span {
	if s.isZero() || other.isZero() {
		return cmp.Or(s, other)
	}
	return span{min(s.from, other.from), max(s.to, other.to)}
}

// widen extends s by margin at both ends.
func (s span) widen(margin time.Duration) span {
	return span{s.from - int64(margin), s.to + int64(margin)}
}

// shift moves s by offset nanoseconds, unless it is zero.
func (s span) shift(offset int64) span {
	if s.isZero() {
		return s
	}
	return span{s.from + offset, s.to + offset}
}

// union sorts spans in place, merges those that overlap and removes those that are zero.
func union(spans []span) []span {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	merged := spans[:0]
	for _, s := range spans {
		switch last := len(merged) - 1; {
		case s.isZero():
		case last >= 0 && s.from <= merged[last].to:
			merged[last].to = max(merged[last].to, s.to)
		default:
			merged = append(merged, s)
		}
	}
	return merged
}

// intersect returns the periods that are in both a and b, which must be results of union.
func intersect(a, b []span) (both []span) {
	for len(a) > 0 && len(b) > 0 {
		if s := (span{max(a[0].from, b[0].from), min(a[0].to, b[0].to)}); s.from < s.to {
			both = append(both, s)
		}
		if a[0].to < b[0].to {
			a = a[1:]
		} else {
			b = b[1:]
		}
	}
	return both
}

// subtract returns the periods that are in a but not in b, which must be results of union.
func subtract(a, b []span) []span {
	outside := []span{{from: math.MinInt64, to: math.MaxInt64}}
	for _, s := range b {
		outside[len(outside)-1].to = s.from
		outside = append(outside, span{from: s.to, to: math.MaxInt64})
	}
	return intersect(a, outside)
}
