package historystore

import (
	"cmp"
	"slices"
)

// span is a period of wall-clock time in Unix nanoseconds. A span of coverage excludes from,
// because a record with that time belongs to the preceding frame. The extent of records includes
// both ends.
type span struct{ from, to int64 }

func (s span) isZero() bool { return s == span{} }

func (s span) overlaps(other span) bool { return s.from <= other.to && other.from <= s.to }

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
