package client

import (
	"cmp"
	"slices"
	"time"
)

// truncate applies the limit of q to each list of records. It returns the time of the newest record
// that it or a node has omitted, or the zero time.
func (h *History) truncate(q *historyQuery, parts []historyPart, now time.Time) (cutoff time.Time) {
	for _, p := range parts {
		if p.cutoff.After(cutoff) {
			cutoff = p.cutoff
		}
	}
	limit := cmp.Or(q.Limit, MaxHistoryLimit)
	h.Holds = keepNewest(h.Holds, limit, &cutoff, func(r HoldRecord) time.Time { return q.lastEvent(&r, now) })
	h.Summaries = keepNewest(h.Summaries, limit, &cutoff, func(s HistorySummary) time.Time { return s.To })
	h.WaitSummaries = keepNewest(h.WaitSummaries, limit, &cutoff, func(s HistorySummary) time.Time { return s.To })
	h.FailedWaits = keepNewest(h.FailedWaits, limit, &cutoff, func(w FailedWait) time.Time { return w.Ended })
	slices.SortFunc(h.Holds, compareGrants)
	h.Truncated = !cutoff.IsZero()
	h.Cutoff = q.nextUntil(cutoff)
	return cutoff
}

// nextUntil returns the value of Until that selects the records up to cutoff, or the zero time if
// that would not advance. It rounds up, because JSON and the command line show milliseconds.
func (q *historyQuery) nextUntil(cutoff time.Time) time.Time {
	next := cutoff.Add(time.Millisecond - 1).Truncate(time.Millisecond)
	if !q.Until.IsZero() && !next.Before(q.Until.Truncate(time.Millisecond)) {
		return time.Time{}
	}
	return next
}

// lastEvent returns the time by which a hold is ranked when a result is truncated. The current
// holds of a single lock rank highest. Under a prefix they rank by their grant, because they would
// otherwise displace all past holds.
func (q *historyQuery) lastEvent(hold *HoldRecord, now time.Time) time.Time {
	switch {
	case !hold.Ended.IsZero():
		return hold.Ended
	case q.byPrefix:
		return hold.Began
	}
	return now
}

// keepNewest sorts records by time and returns the last limit of them. If it omits any, it advances
// cutoff to the time of the newest omitted record.
func keepNewest[T any](records []T, limit int, cutoff *time.Time, timeOf func(T) time.Time) []T {
	slices.SortStableFunc(records, func(a, b T) int { return timeOf(a).Compare(timeOf(b)) })
	excess := len(records) - limit
	if excess <= 0 {
		return records
	}
	if t := timeOf(records[excess-1]); t.After(*cutoff) {
		*cutoff = t
	}
	return records[excess:]
}
