package historystore

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/holdorder"
)

// gapFilter selects the records of another node that a store lacks.
type gapFilter struct {
	offset time.Duration // local clock minus the other node's clock
	wanted []span        // periods whose holds and waits are copied
	gaps   []span        // periods whose coverage and summaries are copied; a part of wanted
	local  localRecords  // the store's records near the frames to be filtered

	// quietCoverage and quietHolds describe the other node's quiet tier, as far as it was read. The
	// holds are hashes of their keys, because there can be millions.
	quietCoverage []span
	quietHolds    []uint64
	seed          maphash.Seed
}

// near returns the wanted periods that overlap extent. It widens both, because two nodes assign
// different times to an event.
func (g *gapFilter) near(extent span) (periods []span) {
	for _, s := range g.wanted {
		periods = append(periods, s.widen(holdorder.MaxEntryDelay))
	}
	return intersect(union(periods), []span{extent.widen(holdorder.MaxEntryDelay)})
}

// apply returns frames with the missing records and periods of tier t, on the local clock. The
// frames identify no log entry.
func (g *gapFilter) apply(t tier, frames []frame, near []span) (missing []frame) {
	for _, f := range frames {
		period := f.span.shift(int64(g.offset))
		if t != quiet && g.acceptsUnchanged(period) {
			missing = append(missing, frame{span: period, payload: f.payload})
			continue
		}
		records, summaries, ok := decodeShifted(f.payload, g.offset)
		if !ok {
			continue
		}
		if t == quiet {
			g.quietCoverage = append(g.quietCoverage, period)
			for _, r := range records {
				g.quietHolds = append(g.quietHolds, maphash.Comparable(g.seed, r.key()))
			}
		}
		isDistinct := true
		for _, s := range summaries {
			isDistinct = isDistinct && g.subtractLocal(s, period, records)
		}
		records = slices.DeleteFunc(records, func(r *Record) bool {
			return !slices.ContainsFunc(near, r.end().overlaps) || g.local.has(r)
		})
		missing = append(missing, g.newFrames(period, records, summaries, isDistinct)...)
	}
	return missing
}

// acceptsUnchanged reports whether a frame with the given period can be copied without decoding its
// records. That is true of most frames.
func (g *gapFilter) acceptsUnchanged(period span) bool {
	return g.offset == 0 && len(g.local.isExact) == 0 && len(g.local.summarized) == 0 && period.from < period.to &&
		slices.ContainsFunc(g.gaps, func(gap span) bool { return gap.hull(period) == gap })
}

// subtractLocal removes the records that the store lists individually from a summary. Nodes differ
// in which records they list if one of them started within the minute. The summary's frame has the
// given period and records.
//
// It reports whether the rest is distinct from the store's records. That is unknown if the store
// has a record near the summary, because two nodes assign different times to an event.
func (g *gapFilter) subtractLocal(summary *Record, period span, records []*Record) (isDistinct bool) {
	counted, kind := summary.endsWithin(period), summaryKey{summary.Kind, summary.Name}
	near := counted.widen(holdorder.MaxEntryDelay)
	if slices.ContainsFunc(g.local.summarized[kind], near.overlaps) {
		return false
	}
	for _, r := range g.local.listed[kind] {
		if summary.Count == 0 || !near.overlaps(r.end()) {
			continue
		}
		key := r.key()
		_, isQuiet := slices.BinarySearch(g.quietHolds, maphash.Comparable(g.seed, key))
		if isQuiet || slices.ContainsFunc(records, func(other *Record) bool { return other.key() == key }) {
			continue
		}
		if !counted.contains(r.Ended.UnixNano()) {
			return false
		}
		summary.Count, summary.Total = summary.Count-1, max(summary.Total-r.Ended.Sub(r.Began), 0)
	}
	return true
}

// newFrames distributes the contents of a frame over one frame for each gap in its period. It
// omits the summaries unless they are distinct from the store's records.
func (g *gapFilter) newFrames(period span, records, summaries []*Record, isDistinct bool) []frame {
	var summarized span
	for _, s := range summaries {
		summarized = summarized.hull(s.endsWithin(period))
	}
	covered := intersect(union([]span{period}), g.gaps)
	// A summary cannot be split. Unless it lies within a gap, it counts records that the store has.
	withSummaries := slices.IndexFunc(covered, func(gap span) bool { return gap.hull(summarized) == gap })
	if withSummaries < 0 || !isDistinct {
		covered, summaries = subtract(covered, union([]span{summarized})), nil
	}
	frames := make([]frame, max(len(covered), 1))
	for i, s := range covered {
		frames[i].span = s
	}
	for _, r := range records {
		f := &frames[max(slices.IndexFunc(covered, r.end().overlaps), 0)]
		f.payload = appendRecord(f.payload, r)
	}
	for _, s := range summaries {
		if f := &frames[withSummaries]; s.Count > 0 {
			f.payload = appendRecord(f.payload, s)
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

func (r *Record) end() span { return span{r.Ended.UnixNano(), r.Ended.UnixNano()} }

// endsWithin returns the part of its frame's period in which the records of a summary ended.
func (r *Record) endsWithin(period span) span {
	clamp := func(t int64) int64 { return min(max(t, period.from), period.to) }
	return span{clamp(r.Began.UnixNano() - 1), clamp(r.Ended.UnixNano())}
}

// summaryKey identifies the summaries of one kind for one lock.
type summaryKey struct {
	kind Kind
	name string
}

// summaryKey returns the summaries in which another node may count a hold or wait, if any.
func (r *Record) summaryKey() (summaryKey, bool) {
	if r.Kind == FailedWait {
		return summaryKey{WaitSummary, r.Name}, true
	}
	isRoutine := r.EndReason == locktable.Released && r.Break == nil && r.Ended.Sub(r.Began) < LongHold &&
		!r.Result.Outcome.Unfinished()
	return summaryKey{HoldSummary, r.Name}, isRoutine
}

// localRecords is an index of a store's records in some periods.
type localRecords struct {
	isExact    map[recordKey]bool       // holds and waits, and whether their start is exact
	listed     map[summaryKey][]*Record // holds and waits that another node may have summarized
	summarized map[summaryKey][]span    // periods in which all unlisted records are in a summary
}

// has reports whether the store lists or counts r, and would gain nothing from it.
func (l *localRecords) has(r *Record) bool {
	if isExact, ok := l.isExact[r.key()]; ok {
		return isExact || r.BeganEstimated
	}
	key, isRoutine := r.summaryKey()
	isCounted := func(s span) bool { return s.contains(r.Ended.UnixNano()) }
	return isRoutine && slices.ContainsFunc(l.summarized[key], isCounted)
}

// add indexes the records of frames that are relevant.
func (l *localRecords) add(frames []frame, isRelevant func(*rawRecord) bool) {
	var raw rawRecord
	for _, f := range frames {
		for d := (decoder{data: f.payload}); d.next(&raw); {
			if !isRelevant(&raw) {
				continue
			}
			switch r, ok := raw.decode(); {
			case !ok:
			case r.Kind.isSummary():
				key := summaryKey{r.Kind, r.Name}
				l.summarized[key] = append(l.summarized[key], r.endsWithin(f.span))
			default:
				wasExact, isDuplicate := l.isExact[r.key()]
				l.isExact[r.key()] = wasExact || !r.BeganEstimated
				if key, isRoutine := r.summaryKey(); isRoutine && !isDuplicate {
					l.listed[key] = append(l.listed[key], r)
				}
			}
		}
	}
}

// readLocal returns the store's records that ended in periods, for the locks that occur in frames.
// The result is incomplete if ctx is done.
func (c *copier) readLocal(ctx context.Context, periods []span, frames []frame) localRecords {
	l := localRecords{map[recordKey]bool{}, map[summaryKey][]*Record{}, map[summaryKey][]span{}}
	names := sync.OnceValue(func() map[string]bool { // most files overlap no local records
		set := make(map[string]bool)
		var r rawRecord
		for _, f := range frames {
			for d := (decoder{data: f.payload}); d.next(&r); {
				set[string(r.name)] = true
			}
		}
		return set
	})
	isRelevant := func(r *rawRecord) bool {
		isNear := r.kind.isSummary() || slices.ContainsFunc(periods, span{r.ended, r.ended}.overlaps)
		return isNear && names()[string(r.name)]
	}
	for t := range numTiers {
		l.add(c.queued[t], isRelevant)
		for _, seg := range c.segments[t] {
			if ctx.Err() == nil && seg.index != nil && slices.ContainsFunc(periods, seg.index.extent().overlaps) {
				l.add(c.store.readSegment(seg), isRelevant)
			}
		}
	}
	return l
}
