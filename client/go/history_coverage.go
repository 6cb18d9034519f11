package client

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/holdorder"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// setCoverage sets the fields that state for which periods the records are complete. These exclude
// the uncounted periods, and the time up to cutoff if the result is truncated.
func (h *History) setCoverage(q *historyQuery, parts []historyPart, uncounted []Period, cutoff, now time.Time) {
	var recorded []Period
	for _, p := range parts {
		recorded = unionPeriods(recorded, p.complete)
	}
	if len(recorded) > 0 {
		h.Start = recorded[0].From
	}
	h.End = now
	if !q.Until.IsZero() && q.Until.Before(now) {
		h.End = q.Until
		h.LaterGaps = gapsAfter(recorded, h.End)
	}
	complete := Period{q.Since, h.End}
	if h.Truncated && !cutoff.Before(complete.From) {
		complete.From = cutoff.Add(time.Nanosecond)
	}
	h.Coverage = clipPeriods(subtractPeriods(recorded, uncounted), complete)
	h.Since = h.End
	if n := len(h.Coverage); n > 0 {
		h.Since = h.Coverage[n-1].From
	}
	if n := len(h.Summaries); n > 0 && h.Summaries[n-1].To.After(h.Since) {
		h.Since = h.Summaries[n-1].To
	}
}

// certainPart returns the part of a node's period that is known to be complete. The leader has
// confirmed a period that reaches the present. Any other period may end at the arrival of a late
// entry, when later entries had already been committed.
func certainPart(p wire.Period) wire.Period {
	if p.ToAgo > 0 {
		p.ToAgo += min(holdorder.MaxEntryDelay, p.FromAgo-p.ToAgo)
	}
	return p
}

// gapsAfter returns the gaps between periods that end after t. The time after the last period is no
// gap, because a hold that ended then is still in the lock table of that period's node.
func gapsAfter(periods []Period, t time.Time) (gaps []Period) {
	for i := 1; i < len(periods); i++ {
		if periods[i].From.After(t) {
			gaps = append(gaps, Period{periods[i-1].To, periods[i].From})
		}
	}
	return gaps
}

// unionPeriods returns the sorted, disjoint periods that cover the same time as a and b.
func unionPeriods(a, b []Period) (union []Period) {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Period) int { return x.From.Compare(y.From) })
	for _, p := range all {
		switch last := len(union) - 1; {
		case last < 0 || p.From.After(union[last].To):
			union = append(union, p)
		case p.To.After(union[last].To):
			union[last].To = p.To
		}
	}
	return union
}

// subtractPeriods returns the parts of periods that lie outside holes, which must be sorted.
func subtractPeriods(periods, holes []Period) (rest []Period) {
	for _, p := range periods {
		inside := clipPeriods(holes, p)
		for _, hole := range inside {
			if hole.From.After(p.From) {
				rest = append(rest, Period{p.From, hole.From})
			}
			p.From = hole.To
		}
		if len(inside) == 0 || p.To.After(p.From) {
			rest = append(rest, p)
		}
	}
	return rest
}

// clipPeriods returns the parts of periods that lie within bounds.
func clipPeriods(periods []Period, bounds Period) (clipped []Period) {
	for _, p := range periods {
		if p.From.Before(bounds.From) {
			p.From = bounds.From
		}
		if p.To.After(bounds.To) {
			p.To = bounds.To
		}
		if !p.From.After(p.To) {
			clipped = append(clipped, p)
		}
	}
	return clipped
}

func totalDuration(periods []Period) (total time.Duration) {
	for _, p := range periods {
		total += p.To.Sub(p.From)
	}
	return total
}
