package client

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// mergeHistory combines the responses of several nodes to a query that started at now.
func mergeHistory(q *historyQuery, responses []historyResponse, now time.Time) History {
	// An older node omits breaks and failed waits, so its window counts only as a last resort.
	anyFiltered := slices.ContainsFunc(responses, func(r historyResponse) bool { return r.reply.Filtered })
	parts := make([]historyPart, len(responses))
	for i, r := range responses {
		if parts[i] = r.decode(q, now); anyFiltered && !r.reply.Filtered {
			parts[i].coverage = nil
		}
		isAhead := func(other historyResponse) bool { return other.reply.Index > r.reply.Index }
		parts[i].interior = parts[i].findInterior(q, slices.ContainsFunc(responses, isAhead))
	}
	// The first part that contains a record determines its times, so prefer the longest coverage.
	slices.SortStableFunc(parts, func(a, b historyPart) int {
		return cmp.Compare(totalDuration(b.coverage), totalDuration(a.coverage))
	})
	h := History{Name: q.Name, Holds: mergeHolds(parts), FailedWaits: mergeWaits(parts)}
	var uncountedHolds, uncountedWaits []Period
	h.Summaries, uncountedHolds = mergeSummaries(parts, false, h.Holds)
	h.WaitSummaries, uncountedWaits = mergeSummaries(parts, true, nil)
	if q.Latest {
		h.keepLatest(parts)
	}
	for _, p := range parts {
		h.Coverage = unionPeriods(h.Coverage, p.coverage)
		if p.cutoff.After(h.Cutoff) {
			h.Cutoff = p.cutoff
		}
	}
	limit := cmp.Or(q.Limit, MaxHistoryLimit)
	h.Holds = keepNewest(h.Holds, limit, &h.Cutoff, func(r HoldRecord) time.Time { return q.lastEvent(&r, now) })
	h.Summaries = keepNewest(h.Summaries, limit, &h.Cutoff, func(s HistorySummary) time.Time { return s.To })
	h.WaitSummaries = keepNewest(h.WaitSummaries, limit, &h.Cutoff, func(s HistorySummary) time.Time { return s.To })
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
	// A hold that ended after the last period is still in the lock table of that period's node.
	for i := 1; i < len(h.Coverage); i++ {
		if gap := (Period{h.Coverage[i-1].To, h.Coverage[i].From}); gap.To.After(h.End) && h.End.Before(now) {
			h.LaterGaps = append(h.LaterGaps, gap)
		}
	}
	if h.Truncated = !h.Cutoff.IsZero(); h.Truncated && !h.Cutoff.Before(complete.From) {
		complete.From = h.Cutoff.Add(time.Nanosecond)
	}
	h.Coverage = subtractPeriods(h.Coverage, unionPeriods(uncountedHolds, uncountedWaits))
	if h.Coverage = clipPeriods(h.Coverage, complete); len(h.Coverage) > 0 {
		h.Since = h.Coverage[len(h.Coverage)-1].From
	}
	if n := len(h.Summaries); n > 0 && h.Summaries[n-1].To.After(h.Since) {
		h.Since = h.Summaries[n-1].To
	}
	h.Cutoff = q.nextUntil(h.Cutoff)
	return h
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

// matches reports whether a hold passes the filters of q.
func (q *historyQuery) matches(hold *HoldRecord) bool {
	return (q.Until.IsZero() || !hold.Began.After(q.Until)) &&
		(hold.Ended.IsZero() || !hold.Ended.Before(q.Since)) &&
		(len(q.Ended) == 0 || slices.Contains(q.Ended, hold.How))
}

// selects reports whether q selects holds with the given outcome.
func (q *historyQuery) selects(outcome Outcome) bool {
	return len(q.Outcomes) == 0 || slices.Contains(q.Outcomes, outcome)
}

// keepLatest keeps the running holds and the last run of each lock. That run is a summary if no
// node lists it individually.
func (h *History) keepLatest(parts []historyPart) {
	last := make(map[string]HoldRecord)
	isRunning := func(r HoldRecord) bool { return r.Ended.IsZero() && !r.Retained }
	for _, r := range h.Holds {
		// A hold that is still retained is newer than those that have ended.
		other, ok := last[r.Name]
		if !isRunning(r) && (!ok || r.Ended.IsZero() || (!other.Ended.IsZero() && !r.Ended.Before(other.Ended))) {
			last[r.Name] = r
		}
	}
	h.Holds = slices.DeleteFunc(h.Holds,
		func(r HoldRecord) bool { return !isRunning(r) && r.Token != last[r.Name].Token })
	h.Summaries = slices.DeleteFunc(h.Summaries, func(s HistorySummary) bool {
		r, ok := last[s.Name]
		if !ok || r.Ended.IsZero() {
			return ok
		}
		// The times of different nodes are not exactly comparable, but those of one node are.
		return !s.To.After(r.Ended.Add(maxHistorySkew)) &&
			!slices.ContainsFunc(parts, func(p historyPart) bool { return p.summarizesAfter(&r) })
	})
}

// summarizesAfter reports whether p lists a hold, and has a summary of its lock that ends later.
func (p *historyPart) summarizesAfter(hold *HoldRecord) bool {
	own, isListed := p.holds[pastHoldKey{hold.Name, hold.Token}]
	for key, s := range p.summaries {
		if isListed && key.name == hold.Name && s.To.After(own.Ended) {
			return true
		}
	}
	return false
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
	index     uint64 // the node's applied index
	coverage  []Period
	interior  []Period  // see findInterior
	cutoff    time.Time // zero unless the response is truncated
	holds     map[pastHoldKey]HoldRecord
	summaries map[summaryKey]HistorySummary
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
	p := historyPart{
		holds: make(map[pastHoldKey]HoldRecord), waits: make(map[failedWaitKey]FailedWait),
		summaries: make(map[summaryKey]HistorySummary), index: r.reply.Index,
	}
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
		if hold.Name = cmp.Or(hold.Name, q.Name); (r.reply.Filtered || q.matches(&hold)) &&
			q.selects(hold.Result.Outcome) {
			p.holds[pastHoldKey{hold.Name, hold.Token}] = hold
		}
	}
	summaries, waitSummaries, failedWaits := r.reply.Summaries, r.reply.WaitSummaries, r.reply.FailedWaits
	if !q.selects(OutcomeSucceeded) {
		summaries = nil
	}
	if len(q.Outcomes) > 0 || q.Latest {
		waitSummaries, failedWaits = nil, nil
	}
	for i, s := range slices.Concat(summaries, waitSummaries) {
		p.summaries[summaryKey{s.Name, s.Minute, i >= len(summaries)}] = HistorySummary{
			r.periodOf(s.Period), s.Name, int(s.Count), s.Total, s.Longest, s.Waited, s.LongestWait, s.WaitKnown,
		}
	}
	for _, w := range failedWaits {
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
		Waited: w.Waited, WaitKnown: w.WaitKnown || w.Waited > 0, BeganEstimated: w.StartEstimated,
		Result: w.Result.After(w.EndReason), Liveness: w.Liveness, Retained: w.Retained, Worked: w.Worked,
	}
	if m, _ := wire.DecodeMetadata(w.Metadata); m.Finished { // it expires by design
		hold.Result, hold.Retained = Result{}, true
	}
	if w.FreeIn > 0 {
		hold.FreeAt = r.timeOf(-w.FreeIn)
	}
	if w.EndReason != EndUnknown {
		hold.Ended = r.timeOf(w.EndedAgo)
	}
	for _, b := range w.Breaks {
		hold.FirstBreak = hold.Break
		hold.Break = BreakRecord{By: b.Operator, Account: b.Account, Reason: b.Reason, At: r.timeOf(b.Ago)}
	}
	return hold
}

// mergeHolds returns one record for each hold, in a deterministic order.
func mergeHolds(parts []historyPart) []HoldRecord {
	merged := make(map[pastHoldKey]HoldRecord)
	for _, p := range parts {
		for key, hold := range p.holds {
			refutes := func(other historyPart) bool { return other.knowsEnded(key, &p) }
			if hold.How == EndUnknown && slices.ContainsFunc(parts, refutes) {
				continue
			}
			if known, ok := merged[key]; ok {
				hold = combineHolds(known, hold)
			}
			merged[key] = hold
		}
	}
	return slices.SortedFunc(maps.Values(merged), func(a, b HoldRecord) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), strings.Compare(a.Name, b.Name))
	})
}

// knowsEnded reports whether p shows that a current hold of a lagging node has ended and is not
// part of the result. That is the case if p has recorded everything since and does not list it.
func (p *historyPart) knowsEnded(key pastHoldKey, lagging *historyPart) bool {
	if _, isListed := p.holds[key]; isListed || p.index <= lagging.index || len(p.coverage) == 0 {
		return false
	}
	lastSeen := lagging.holds[key].Began
	if n := len(lagging.coverage); n > 0 && lagging.coverage[n-1].To.After(lastSeen) {
		lastSeen = lagging.coverage[n-1].To
	}
	return !p.coverage[len(p.coverage)-1].From.After(lastSeen)
}

// combineHolds merges two records of the same hold. It prefers a, unless b has more information. A
// node may lag behind, may have missed the grant, or may lack the real end of a forgotten hold.
func combineHolds(a, b HoldRecord) HoldRecord {
	if b.How != EndUnknown && (a.How == EndUnknown || (a.How == EndForgotten && b.How != EndForgotten)) {
		a, b = b, a
	} else if a.How == b.How && b.Retained && !a.Retained {
		a, b = b, a
	}
	if a.BeganEstimated && (!b.BeganEstimated || b.Began.Before(a.Began)) { // an estimate is an upper bound
		a.Began, a.BeganEstimated = b.Began, b.BeganEstimated
	}
	a.Waited, a.WaitKnown = max(a.Waited, b.Waited), a.WaitKnown || b.WaitKnown
	a.Origin.Account = cmp.Or(a.Origin.Account, b.Origin.Account)
	if a.FirstBreak == (BreakRecord{}) && b.FirstBreak != (BreakRecord{}) && b.How == a.How {
		a.Break = b.Break // a may not have seen the last break yet
	}
	a.Break, a.FirstBreak = cmp.Or(a.Break, b.Break), cmp.Or(a.FirstBreak, b.FirstBreak)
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
