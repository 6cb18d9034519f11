package historystore

import (
	"slices"
	"time"
)

// gapFilter selects the records of another node that one tier of a store lacks.
type gapFilter struct {
	gaps   []span        // periods that the tier does not cover
	wanted []span        // periods whose holds and waits are copied; includes gaps
	offset time.Duration // local clock minus the other node's clock
	known  recordSet     // holds and waits that the tier has near the frames to be filtered
}

// recordSet holds keys of holds and waits. The value reports whether the record's start is exact.
type recordSet map[recordKey]bool

// needs reports whether records that ended within extent may be missing. It allows for the
// difference between the times that two nodes assign to an event.
func (g *gapFilter) needs(extent span) bool {
	return slices.ContainsFunc(g.wanted, extent.widen(maxEntryDelay).overlaps)
}

// apply returns frames with the missing records and periods, on the local clock. The frames identify
// no log entry.
func (g *gapFilter) apply(frames []frame) (missing []frame) {
	for _, f := range frames {
		missing = append(missing, g.filter(f)...)
	}
	return missing
}

// filter returns one frame for each gap that f covers. Each has all records of its period, so that
// its coverage does not depend on another frame.
func (g *gapFilter) filter(f frame) []frame {
	period := f.span.shift(int64(g.offset))
	records, summaries, ok := decodeShifted(f.payload, g.offset)
	if !ok {
		return nil
	}
	var summarized span // the part of period in which the summarized records ended
	for _, r := range summaries {
		clamp := func(t int64) int64 { return min(max(t, period.from), period.to) }
		summarized = summarized.hull(span{clamp(r.Began.UnixNano() - 1), clamp(r.Ended.UnixNano())})
	}
	covered := intersect(union([]span{period}), g.gaps)
	// A summary cannot be split. Unless it lies within a gap, it counts records that the store has.
	withSummaries := slices.IndexFunc(covered, func(gap span) bool { return gap.hull(summarized) == gap })
	if withSummaries < 0 {
		covered = subtract(covered, union([]span{summarized}))
	}
	frames := make([]frame, max(len(covered), 1))
	for i, s := range covered {
		frames[i].span = s
	}
	for _, r := range records {
		ended := span{r.Ended.UnixNano(), r.Ended.UnixNano()}
		i := slices.IndexFunc(covered, ended.overlaps)
		if i >= 0 || (g.needs(ended) && g.known.lacks(r)) {
			frames[max(i, 0)].payload = appendRecord(frames[max(i, 0)].payload, r)
		}
	}
	if withSummaries >= 0 {
		for _, r := range summaries {
			frames[withSummaries].payload = appendRecord(frames[withSummaries].payload, r)
		}
	}
	return slices.DeleteFunc(frames, func(f frame) bool { return f.span.isZero() && len(f.payload) == 0 })
}

// decodeShifted returns the holds and waits in payload, and separately the summaries, with offset
// added to their times. It reports whether all of payload was valid.
func decodeShifted(payload []byte, offset time.Duration) (records, summaries []*Record, ok bool) {
	var raw rawRecord
	d := decoder{data: payload}
	for d.next(&raw) {
		r, ok := raw.decode()
		if !ok {
			return nil, nil, false
		}
		r.shift(offset)
		if r.Kind.isSummary() {
			summaries = append(summaries, r)
		} else {
			records = append(records, r)
		}
	}
	return records, summaries, !d.failed
}

// lacks reports whether r is not in the set, or has a better start than the record there.
func (set recordSet) lacks(r *Record) bool {
	isExact, ok := set[r.key()]
	return !ok || !isExact && !r.BeganEstimated
}

// recordsIn returns the holds and waits of a tier that ended within period.
func (s *Store) recordsIn(t tier, period span) recordSet {
	set := make(recordSet)
	add := func(frames []frame) {
		var raw rawRecord
		for _, f := range frames {
			for d := (decoder{data: f.payload}); d.next(&raw); {
				if raw.kind.isSummary() || !period.overlaps(span{raw.ended, raw.ended}) {
					continue
				}
				if r, ok := raw.decode(); ok {
					set[r.key()] = set[r.key()] || !r.BeganEstimated
				}
			}
		}
	}
	segments, queued := s.snapshot()
	add(queued[t])
	for _, seg := range segments[t] {
		if seg.index != nil && seg.index.ends.overlaps(period) {
			add(s.readSegment(seg))
		}
	}
	return set
}
