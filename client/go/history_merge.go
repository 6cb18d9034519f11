package client

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// historyTolerance is the expected maximum difference between the times that two nodes report for
// the same event.
const historyTolerance = 250 * time.Millisecond

// mergeHistory combines the responses of several nodes to a query that started at now.
func mergeHistory(q *historyQuery, responses []historyResponse, now time.Time) History {
	// An older node omits breaks and failed waits, so its window counts only as a last resort.
	anyFiltered := slices.ContainsFunc(responses, func(r historyResponse) bool { return r.reply.Filtered })
	parts := make([]historyPart, len(responses))
	for i, r := range responses {
		if parts[i] = r.decode(q, now); anyFiltered && !r.reply.Filtered {
			parts[i].coverage = nil
		}
	}
	// The first part that contains a record determines its times, so prefer the longest coverage.
	slices.SortStableFunc(parts, func(a, b historyPart) int {
		return cmp.Compare(totalDuration(b.coverage), totalDuration(a.coverage))
	})
	h := History{
		Name: q.Name, Holds: mergeHolds(q, parts), Summaries: mergeSummaries(parts), FailedWaits: mergeWaits(parts),
	}
	for _, p := range parts {
		h.Coverage = unionPeriods(h.Coverage, p.coverage)
		if p.cutoff.After(h.Cutoff) {
			h.Cutoff = p.cutoff
		}
	}
	limit := cmp.Or(q.Limit, MaxHistoryLimit)
	h.Holds = keepNewest(h.Holds, limit, &h.Cutoff, func(r HoldRecord) time.Time { return q.lastEvent(&r, now) })
	h.Summaries = keepNewest(h.Summaries, limit, &h.Cutoff, func(s HoldSummary) time.Time { return s.To })
	h.FailedWaits = keepNewest(h.FailedWaits, limit, &h.Cutoff, func(w FailedWait) time.Time { return w.Ended })
	slices.SortFunc(h.Holds, func(a, b HoldRecord) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), strings.Compare(a.Name, b.Name))
	})

	complete := Period{q.Since, now}
	if !q.Until.IsZero() && q.Until.Before(now) {
		complete.To = q.Until
	}
	if h.Since, h.End = complete.To, complete.To; len(h.Coverage) > 0 {
		h.Start = h.Coverage[0].From
	}
	if h.Truncated = !h.Cutoff.IsZero(); h.Truncated && !h.Cutoff.Before(complete.From) {
		complete.From = h.Cutoff.Add(time.Nanosecond)
	}
	if h.Coverage = clipPeriods(h.Coverage, complete); len(h.Coverage) > 0 {
		h.Since = h.Coverage[len(h.Coverage)-1].From
	}
	return h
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

// matches reports whether a hold passes the filters of q.
func (q *historyQuery) matches(hold *HoldRecord) bool {
	return (q.Until.IsZero() || !hold.Began.After(q.Until)) &&
		(hold.Ended.IsZero() || !hold.Ended.Before(q.Since)) &&
		(len(q.Ended) == 0 || slices.Contains(q.Ended, hold.How))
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

// A historyPart is one node's response, converted to the local clock.
type historyPart struct {
	coverage  []Period
	cutoff    time.Time // zero unless the response is truncated
	holds     map[pastHoldKey]HoldRecord
	summaries []HoldSummary
	waits     map[failedWaitKey]FailedWait
}

type pastHoldKey struct {
	name  string
	token uint64
}

type failedWaitKey struct {
	name              string
	sessionIndex, seq uint64
}

func (r *historyResponse) timeOf(ago time.Duration) time.Time { return r.sentAt.Add(-ago) }

func (r *historyResponse) periodOf(p wire.Period) Period {
	return Period{r.timeOf(p.FromAgo), r.timeOf(p.ToAgo)}
}

// decode converts a response. It applies the filters that an older node has ignored.
func (r *historyResponse) decode(q *historyQuery, now time.Time) historyPart {
	p := historyPart{holds: make(map[pastHoldKey]HoldRecord), waits: make(map[failedWaitKey]FailedWait)}
	for _, period := range r.reply.Coverage {
		p.coverage = append(p.coverage, r.periodOf(period))
	}
	if !r.reply.Filtered && r.reply.Window > 0 {
		p.coverage = []Period{{r.timeOf(r.reply.Window), now}}
	}
	if r.reply.Truncated {
		p.cutoff = r.timeOf(r.reply.CutoffAgo)
	}
	for i := range r.reply.Holds {
		hold := r.decodeHold(&r.reply.Holds[i])
		if hold.Name = cmp.Or(hold.Name, q.Name); r.reply.Filtered || q.matches(&hold) {
			p.holds[pastHoldKey{hold.Name, hold.Token}] = hold
		}
	}
	for _, s := range r.reply.Summaries {
		p.summaries = append(p.summaries, HoldSummary{r.periodOf(s.Period), s.Name, int(s.Count), s.Held, s.Longest})
	}
	for _, w := range r.reply.FailedWaits {
		p.waits[failedWaitKey{w.Name, w.Session.Index, w.Seq}] = FailedWait{
			Person: decodePerson(w.Metadata), Name: w.Name, Session: SessionID(w.Session.Public()), Mode: w.Mode,
			Origin: decodeOrigin(w.Metadata, w.Account), Outcome: w.Code.String(),
			Began: r.timeOf(w.Period.FromAgo), Ended: r.timeOf(w.Period.ToAgo),
		}
	}
	return p
}

func (r *historyResponse) decodeHold(w *wire.HoldRecord) HoldRecord {
	hold := HoldRecord{
		Person: decodePerson(w.Metadata), Token: w.Token, Session: SessionID(w.Session.Public()), Mode: w.Mode,
		Began: r.timeOf(w.StartedAgo), How: w.EndReason, Name: w.Name, Origin: decodeOrigin(w.Metadata, w.Account),
		Waited: w.Waited, EndUnrecorded: w.EndUnrecorded,
	}
	if w.EndReason != EndUnknown || w.EndUnrecorded {
		hold.Ended = r.timeOf(w.EndedAgo)
	}
	for _, b := range w.Breaks {
		hold.Break = BreakRecord{By: b.Operator, Account: b.Account, Reason: b.Reason, At: r.timeOf(b.Ago)}
	}
	return hold
}

// mergeHolds returns one record for each hold, in a deterministic order.
func mergeHolds(q *historyQuery, parts []historyPart) []HoldRecord {
	merged := make(map[pastHoldKey]HoldRecord)
	for _, p := range parts {
		for key, hold := range p.holds {
			if known, ok := merged[key]; ok {
				hold = combineHolds(known, hold)
			}
			merged[key] = hold
		}
	}
	// A hold with an unrecorded end may have lasted into the queried period. That is ruled out if a
	// node that recorded the start of the period does not report the hold.
	maps.DeleteFunc(merged, func(key pastHoldKey, hold HoldRecord) bool {
		return hold.EndUnrecorded && hold.Ended.Before(q.Since) && slices.ContainsFunc(parts, func(p historyPart) bool {
			_, reported := p.holds[key]
			return !reported && p.cutoff.IsZero() && coversPeriod(p.coverage, Period{hold.Ended, q.Since})
		})
	})
	return slices.SortedFunc(maps.Values(merged), func(a, b HoldRecord) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), strings.Compare(a.Name, b.Name))
	})
}

// combineHolds merges two records of the same hold. It prefers a, unless b has more information
// about the end. A node may lag behind, or may have missed the grant or the end.
func combineHolds(a, b HoldRecord) HoldRecord {
	if a.How == EndUnknown && (b.How != EndUnknown || b.Ended.After(a.Ended)) {
		a, b = b, a
	}
	a.Waited = max(a.Waited, b.Waited)
	a.Origin.Account = cmp.Or(a.Origin.Account, b.Origin.Account)
	a.Break = cmp.Or(a.Break, b.Break)
	return a
}

// mergeWaits returns one record for each failed wait, in a deterministic order.
func mergeWaits(parts []historyPart) (waits []FailedWait) {
	merged := make(map[failedWaitKey]FailedWait)
	for _, p := range slices.Backward(parts) {
		maps.Copy(merged, p.waits)
	}
	for _, key := range slices.SortedFunc(maps.Keys(merged), func(a, b failedWaitKey) int {
		return cmp.Or(cmp.Compare(a.sessionIndex, b.sessionIndex), cmp.Compare(a.seq, b.seq),
			strings.Compare(a.name, b.name))
	}) {
		waits = append(waits, merged[key])
	}
	return waits
}

// mergeSummaries returns the summaries of the first part, and those of later parts that extend
// beyond the coverage of all earlier parts. Nodes may group the same holds differently, so the
// summaries of two nodes for the same period must not be added up.
func mergeSummaries(parts []historyPart) (summaries []HoldSummary) {
	byName := make(map[string][]HoldSummary)
	var covered []Period
	for _, p := range parts {
		var added []HoldSummary
		for _, s := range p.summaries {
			includesS := func(o HoldSummary) bool { return o.includes(s.Period) && o.Count >= s.Count }
			if coversPeriod(covered, s.Period) || slices.ContainsFunc(byName[s.Name], includesS) {
				continue
			}
			// Replace the partial summaries of nodes that started or stopped during this one.
			byName[s.Name] = slices.DeleteFunc(byName[s.Name], func(o HoldSummary) bool { return s.includes(o.Period) })
			added = append(added, s)
		}
		for _, s := range added {
			byName[s.Name] = append(byName[s.Name], s)
		}
		if complete := p.coverage; len(complete) > 0 {
			covered = unionPeriods(covered, clipPeriods(complete, Period{p.cutoff, complete[len(complete)-1].To}))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		summaries = append(summaries, byName[name]...)
	}
	return summaries
}

// includes reports whether inner lies within p, allowing for historyTolerance.
func (p Period) includes(inner Period) bool {
	return p.From.Sub(inner.From) <= historyTolerance && inner.To.Sub(p.To) <= historyTolerance
}

func coversPeriod(periods []Period, p Period) bool {
	return slices.ContainsFunc(periods, func(c Period) bool { return !c.From.After(p.From) && !c.To.Before(p.To) })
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
