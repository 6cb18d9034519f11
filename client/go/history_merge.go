package client

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// mergeHistory combines the responses of several nodes to a query that started at now.
func mergeHistory(q *historyQuery, responses []historyResponse, now time.Time) History {
	parts := decodeParts(q, responses, now)
	h := History{Name: q.Name}
	uncounted := h.mergeRecords(q, parts)
	cutoff := h.truncate(q, parts, now)
	h.setCoverage(q, parts, uncounted, cutoff, now)
	return h
}

// mergeRecords sets the lists of records. It returns the periods that only discarded summaries
// count.
func (h *History) mergeRecords(q *historyQuery, parts []historyPart) (uncounted []Period) {
	h.Holds = mergeHolds(parts)
	h.FailedWaits = mergeWaits(parts)
	var uncountedHolds, uncountedWaits []Period
	h.Summaries, uncountedHolds = mergeSummaries(parts, false, h.Holds)
	h.WaitSummaries, uncountedWaits = mergeSummaries(parts, true, nil)
	if q.Latest {
		h.keepLatest(parts)
	}
	return unionPeriods(uncountedHolds, uncountedWaits)
}

// keepLatest keeps the running holds and the last run of each lock. That run is a summary if no
// node lists it individually.
func (h *History) keepLatest(parts []historyPart) {
	last := make(map[string]HoldRecord)
	isRunning := func(r HoldRecord) bool { return r.Ended.IsZero() && !r.Retained }
	for _, r := range h.Holds {
		other, ok := last[r.Name]
		if !isRunning(r) && (!ok || r.supersedes(&other)) {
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

// mergeHolds returns one record for each hold, in a deterministic order.
func mergeHolds(parts []historyPart) []HoldRecord {
	versions := make(map[pastHoldKey][]HoldRecord)
	for _, p := range parts {
		for key, hold := range p.holds {
			refutes := func(other historyPart) bool { return other.knowsEnded(key, &p) }
			if hold.How == EndUnknown && slices.ContainsFunc(parts, refutes) {
				continue
			}
			versions[key] = append(versions[key], hold)
		}
	}
	merged := slices.Grow([]HoldRecord(nil), len(versions))
	for _, key := range slices.SortedFunc(maps.Keys(versions), pastHoldKey.compare) { // keys are cheap to move
		list := versions[key]
		hold := list[agreedVersion(list, func(r *HoldRecord) Period { return Period{r.Began, r.Ended} })]
		for _, other := range list {
			hold = combineHolds(hold, other)
		}
		merged = append(merged, hold)
	}
	return merged
}

// compare orders holds by the position of their grant in the log.
func (k pastHoldKey) compare(other pastHoldKey) int {
	return cmp.Or(cmp.Compare(k.token, other.token), strings.Compare(k.name, other.name))
}

func compareGrants(a, b HoldRecord) int {
	return pastHoldKey{a.Name, a.Token}.compare(pastHoldKey{b.Name, b.Token})
}

// knowsEnded reports whether p shows that a current hold of a lagging node has ended and is not
// part of the result. That is the case if p has recorded everything since and does not list it.
func (p *historyPart) knowsEnded(key pastHoldKey, lagging *historyPart) bool {
	if _, isListed := p.holds[key]; isListed || p.index <= lagging.index || len(p.coverage) == 0 {
		return false
	}
	if p.ignoresSearch && !p.cutoff.IsZero() {
		return false // the records of other locks may have displaced the hold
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
	versions := make(map[failedWaitKey][]FailedWait)
	for _, p := range parts {
		for key, wait := range p.waits {
			versions[key] = append(versions[key], wait)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(versions), func(a, b failedWaitKey) int {
		return cmp.Or(cmp.Compare(a.sessionIndex, b.sessionIndex), cmp.Compare(a.seq, b.seq),
			strings.Compare(a.name, b.name))
	}) {
		i := agreedVersion(versions[key], func(w *FailedWait) Period { return Period{w.Began, w.Ended} })
		waits = append(waits, versions[key][i])
	}
	return waits
}
