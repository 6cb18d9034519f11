package client

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/holdorder"
)

// maxHistorySkew is the assumed limit on how much the time of one event differs between the
// responses of two nodes that applied it promptly. Otherwise, the limit is holdorder.MaxEntryDelay.
const maxHistorySkew = 100 * time.Millisecond

type summaryKey struct {
	name    string
	minute  uint64
	ofWaits bool
}

// A keyedSummary is a summary and the key that identifies it on all nodes.
type keyedSummary struct {
	HistorySummary
	key summaryKey
}

// mergeSummaries returns one summary of holds or of waits for each lock and minute, oldest first.
// The summaries do not count the listed holds. If several nodes have a summary of the same lock and
// minute, the one with the highest remaining count is used, because a node may have recorded only
// part of the minute. It also returns the periods that only the discarded summaries count.
func mergeSummaries(parts []historyPart, ofWaits bool, listed []HoldRecord) ([]HistorySummary, []Period) {
	type version struct {
		HistorySummary
		coverage []Period // of its node
	}
	versions := make(map[summaryKey][]version)
	for i := range parts {
		for _, summaries := range parts[i].unlistedSummaries(ofWaits, listed) {
			for _, s := range summaries {
				if s.Count > 0 {
					versions[s.key] = append(versions[s.key], version{s.HistorySummary, parts[i].coverage})
				}
			}
		}
	}
	var merged []HistorySummary
	var uncounted []Period
	for _, list := range versions {
		best := agreedVersion(list, func(v *version) Period { return v.Period })
		for i := range list {
			if list[i].Count > list[best].Count {
				best = i
			}
		}
		merged = append(merged, list[best].HistorySummary)
		for i := range list {
			if i != best {
				uncounted = append(uncounted, subtractPeriods([]Period{list[i].Period}, list[best].coverage)...)
			}
		}
	}
	slices.SortFunc(merged, func(a, b HistorySummary) int {
		return cmp.Or(a.To.Compare(b.To), strings.Compare(a.Name, b.Name))
	})
	return merged, uncounted
}

// unlistedSummaries returns the summaries of p by lock name, with the listed holds subtracted.
// Nodes differ in which holds they list, for example if one of them restarted within a minute.
func (p *historyPart) unlistedSummaries(ofWaits bool, listed []HoldRecord) map[string][]keyedSummary {
	byName := make(map[string][]keyedSummary)
	for key, s := range p.summaries {
		if key.ofWaits == ofWaits {
			byName[s.Name] = append(byName[s.Name], keyedSummary{s, key})
		}
	}
	for _, list := range byName {
		slices.SortFunc(list, func(a, b keyedSummary) int { return a.To.Compare(b.To) })
	}
	for i := range listed {
		hold, list := &listed[i], byName[listed[i].Name]
		if s := nearestSummary(list, hold.Ended); s != nil && p.counts(s, hold) {
			s.Count, s.Total = s.Count-1, max(s.Total-hold.Ended.Sub(hold.Began), 0)
			// This node may have measured a shorter wait, so the remainder can be too low.
			s.Waited, s.WaitKnown = max(s.Waited-hold.Waited, 0), s.WaitKnown && hold.Waited == 0
		}
	}
	return byName
}

// nearestSummary returns the summary that is closest to t and still counts a hold, or nil.
func nearestSummary(list []keyedSummary, t time.Time) (nearest *HistorySummary) {
	for i := range list {
		if s := &list[i].HistorySummary; s.Count > 0 && (nearest == nil || s.distance(t) < nearest.distance(t)) {
			nearest = s
		}
	}
	return nearest
}

// distance returns how far t is outside the period of s.
func (s *HistorySummary) distance(t time.Time) time.Duration {
	return max(s.From.Sub(t), t.Sub(s.To), 0)
}

// counts reports whether the summary s of p includes a hold of its lock. That is the case if the
// hold was released during s, and the node recorded that time completely but did not list the hold.
func (p *historyPart) counts(s *HistorySummary, hold *HoldRecord) bool {
	_, isListed := p.holds[pastHoldKey{hold.Name, hold.Token}]
	if isListed || hold.How != EndReleased || hold.Result.Outcome.Unfinished() || !hold.Ended.After(p.cutoff) {
		return false
	}
	containsEnd := func(c Period) bool { return hold.Ended.After(c.From) && hold.Ended.Before(c.To) }
	distance := s.distance(hold.Ended)
	if distance <= maxHistorySkew {
		return slices.ContainsFunc(p.coverage, containsEnd)
	}
	return distance <= holdorder.MaxEntryDelay && slices.ContainsFunc(p.interior, containsEnd)
}

// findInterior returns the periods in which p lists or counts every hold, even if the hold's time
// comes from another node and one of the two applied it late. Near a gap or a bound of the query,
// the hold may be on the other side according to this node. The same applies near the end of the
// coverage if another node has applied more entries.
func (p *historyPart) findInterior(q *historyQuery, isBehind bool) (interior []Period) {
	if q.Latest {
		return nil
	}
	for i, c := range p.coverage {
		c.From = slices.MaxFunc([]time.Time{c.From, q.Since, p.cutoff}, time.Time.Compare).Add(holdorder.MaxEntryDelay)
		if isBehind || i < len(p.coverage)-1 {
			c.To = c.To.Add(-holdorder.MaxEntryDelay)
		}
		if until := q.Until.Add(-holdorder.MaxEntryDelay); !q.Until.IsZero() && until.Before(c.To) {
			c.To = until
		}
		if c.From.Before(c.To) {
			interior = append(interior, c)
		}
	}
	return interior
}
