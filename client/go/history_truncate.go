package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/holdorder"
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
	h.Holds = keepNewest(h.Holds, limit, &cutoff, now, func(r *HoldRecord) holdorder.Hold {
		return r.order(q.lastEvent(r, now), now)
	})
	summaryOrder := func(s *HistorySummary) holdorder.Hold { return holdorder.Hold{Ended: int64(s.To.Sub(now))} }
	h.Summaries = keepNewest(h.Summaries, limit, &cutoff, now, summaryOrder)
	h.WaitSummaries = keepNewest(h.WaitSummaries, limit, &cutoff, now, summaryOrder)
	h.FailedWaits = keepNewest(h.FailedWaits, limit, &cutoff, now, func(w *FailedWait) holdorder.Hold {
		return holdorder.Hold{Ended: int64(w.Ended.Sub(now))}
	})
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

// keepNewest sorts records and returns the last limit of them. It advances cutoff to the latest
// time of an omitted record. The times that order returns are relative to now.
func keepNewest[T any](records []T, limit int, cutoff *time.Time, now time.Time, order func(*T) holdorder.Hold) []T {
	holdorder.Sort(records, order)
	excess := max(len(records)-limit, 0)
	for i := range excess {
		if t := now.Add(time.Duration(order(&records[i]).Ended)); t.After(*cutoff) {
			*cutoff = t
		}
	}
	return records[excess:]
}
