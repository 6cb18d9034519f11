package historystore

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/holdorder"
)

// collector keeps the newest records that match a query.
type collector struct {
	query  *Query
	limit  int
	period span
	lists  [numKinds]recordList
	// superseded holds the tokens of the forgotten holds to omit; see Store.findSuperseded.
	superseded map[uint64]bool

	search    []byte // query.Search in lowercase
	lowercase []byte // buffer of matchesSearch
}

// recordList holds up to twice the limit of records of one kind, in any order.
type recordList struct {
	records   []*Record
	byKey     map[recordKey]*Record // index of records
	truncated bool
	// latest keeps one record per lock. Its key is the name alone.
	latest bool
	// cutoff is the end time before which records cannot be part of the result. That applies only
	// up to omittedToken, because the clock may have been set back before a later hold.
	cutoff       int64
	omittedToken uint64 // highest token that trim has removed
}

// newCollector returns a collector that ignores records that ended before oldest.
func newCollector(q *Query, oldest int64) *collector {
	c := &collector{query: q, limit: cmp.Or(q.Limit, MaxLimit), period: span{from: oldest, to: math.MaxInt64}}
	c.search = bytes.ToLower([]byte(q.Search))
	c.period.from = max(oldest, unixNano(q.Since))
	if !q.Until.IsZero() {
		c.period.to = unixNano(q.Until)
	}
	for kind := range c.lists {
		c.lists[kind] = recordList{byKey: make(map[recordKey]*Record), cutoff: math.MinInt64, latest: q.Latest}
	}
	return c
}

// wants reports whether records of a kind within the given extent can be part of the result. For
// holds, token is their highest token.
func (c *collector) wants(kind Kind, extent span, token uint64) bool {
	l := &c.lists[kind]
	mayBeNewer := extent.to >= l.cutoff || (kind == Hold && token > l.omittedToken)
	return mayBeNewer && extent.overlaps(c.period) && c.query.selectsKind(kind)
}

// needs reports whether a segment must be read.
func (c *collector) needs(index *segmentIndex) bool {
	if !index.hasUnfinished && c.query.selectsOnlyUnfinished() {
		return false
	}
	for kind, extent := range index.extents {
		if !extent.isZero() && c.wants(Kind(kind), extent, uint64(index.tokens.to)) {
			return true
		}
	}
	return false
}

func (c *collector) matches(r *rawRecord) bool {
	q := c.query
	return (q.Name == "" || string(r.name) == q.Name) &&
		len(r.name) >= len(q.Prefix) && string(r.name[:len(q.Prefix)]) == q.Prefix &&
		(r.kind != Hold || q.MatchesOutcome(r.outcome())) &&
		c.wants(r.kind, span{from: r.began, to: r.ended}, r.token()) &&
		(len(q.EndReasons) == 0 || slices.Contains(q.EndReasons, r.endReason) ||
			(r.flags&flagBreak != 0 && slices.Contains(q.EndReasons, locktable.Broken))) &&
		(r.endReason != locktable.Forgotten || !c.superseded[r.token()]) &&
		(q.Search == "" || c.matchesSearch(r.name)) &&
		(q.Visible == nil || q.Visible(string(r.name)))
}

// matchesSearch reports whether name contains the query's search text. It reuses a buffer, because
// bytes.ToLower would allocate for every record.
func (c *collector) matchesSearch(name []byte) bool {
	lower := c.lowercase[:0]
	for len(name) > 0 {
		r, size := utf8.DecodeRune(name)
		lower, name = utf8.AppendRune(lower, unicode.ToLower(r)), name[size:]
	}
	c.lowercase = lower
	return bytes.Contains(lower, c.search)
}

// addFrames collects the matching records, and returns the periods of the valid frames. It starts
// with the newest frame, so that most older records need not be decoded.
func (c *collector) addFrames(frames []frame) (coverage []span) {
	var raw rawRecord
	for _, f := range slices.Backward(frames) {
		d, isValid := decoder{data: f.payload}, true
		for isValid && d.next(&raw) {
			if c.matches(&raw) {
				var r *Record
				r, isValid = raw.decode()
				if isValid && (c.query.Exclude == nil || !c.query.Exclude(r)) {
					c.lists[r.Kind].add(r, c.limit)
				}
			}
		}
		if isValid && !d.failed {
			coverage = append(coverage, f.span)
		}
	}
	return union(coverage)
}

// add adds a record. It combines the parts of a summary, and the versions of a hold or wait that
// different nodes have recorded.
func (l *recordList) add(r *Record, limit int) {
	key := l.keyOf(r)
	if other := l.byKey[key]; other != nil {
		switch {
		case other.key() != r.key():
			if holdorder.Compare(r.order(), other.order()) > 0 {
				*other = *r
			}
		case r.Kind.isSummary():
			other.merge(r)
		default:
			other.combine(r)
		}
		return
	}
	l.byKey[key] = r
	l.records = append(l.records, r)
	// Trim early the first time, because the cutoff lets the query skip older segments.
	if len(l.records) > 2*limit || (len(l.records) > limit && !l.truncated) {
		l.trim(limit)
	}
}

func (l *recordList) keyOf(r *Record) recordKey {
	if l.latest {
		return recordKey{name: r.Name}
	}
	return r.key()
}

// trim sorts the records and keeps the newest.
func (l *recordList) trim(limit int) {
	sortRecords(l.records)
	excess := len(l.records) - limit
	if excess <= 0 {
		return
	}
	for _, r := range l.records[:excess] {
		delete(l.byKey, l.keyOf(r))
		l.omittedToken = max(l.omittedToken, r.Token)
	}
	l.records, l.truncated = slices.Delete(l.records, 0, excess), true
	oldest := l.records[0]
	l.cutoff = oldest.Ended.UnixNano()
	if oldest.Kind.isSummary() {
		l.cutoff -= int64(time.Minute) // earlier parts of the remaining summaries are still needed
	}
}

func (c *collector) result() (result Result) {
	for kind, list := range [numKinds]*[]Record{
		Hold: &result.Holds, FailedWait: &result.FailedWaits,
		HoldSummary: &result.HoldSummaries, WaitSummary: &result.WaitSummaries,
	} {
		l := &c.lists[kind]
		l.trim(c.limit)
		for _, r := range l.records {
			*list = append(*list, *r)
		}
		result.Truncated[kind] = l.truncated
	}
	result.redateSummaries()
	return result
}
