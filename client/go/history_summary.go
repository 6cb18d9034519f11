package client

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// maxHistorySkew is the assumed limit on how much the time of one event differs between the
// responses of two nodes.
const maxHistorySkew = 100 * time.Millisecond

type summaryKey struct {
	name    string
	minute  uint64
	ofWaits bool
}

// A sourcedSummary is a summary and the response that it comes from.
type sourcedSummary struct {
	HistorySummary
	source *historyPart
}

// mergeSummaries returns one summary of holds or of waits for each lock and minute, oldest first.
// It prefers the highest count, because a node may have recorded only part of the minute. The
// summaries do not count the listed holds.
func mergeSummaries(parts []historyPart, ofWaits bool, listed []HoldRecord) (summaries []HistorySummary) {
	best := make(map[summaryKey]*sourcedSummary)
	for i := range parts {
		for key, s := range parts[i].summaries {
			if key.ofWaits == ofWaits && (best[key] == nil || s.Count > best[key].Count) {
				best[key] = &sourcedSummary{s, &parts[i]}
			}
		}
	}
	byName := make(map[string][]*sourcedSummary)
	for _, s := range best {
		byName[s.Name] = append(byName[s.Name], s)
	}
	for _, list := range byName {
		slices.SortFunc(list, func(a, b *sourcedSummary) int { return a.To.Compare(b.To) })
	}
	// Nodes differ in which holds they list, for example if one of them restarted within a minute.
	for i := range listed {
		hold := &listed[i]
		for _, s := range byName[hold.Name] {
			if s.counts(hold) {
				s.Count, s.Total = s.Count-1, max(s.Total-hold.Ended.Sub(hold.Began), 0)
				break
			}
		}
	}
	for _, s := range best {
		if s.Count > 0 {
			summaries = append(summaries, s.HistorySummary)
		}
	}
	slices.SortFunc(summaries, func(a, b HistorySummary) int {
		return cmp.Or(a.To.Compare(b.To), strings.Compare(a.Name, b.Name))
	})
	return summaries
}

// counts reports whether s includes a hold of its lock. That is the case if the hold was released
// during s, and the node recorded that time completely but did not list the hold.
func (s *sourcedSummary) counts(hold *HoldRecord) bool {
	if s.Count == 0 || hold.How != EndReleased || !hold.Ended.After(s.source.cutoff) ||
		hold.Ended.Before(s.From.Add(-maxHistorySkew)) || hold.Ended.After(s.To.Add(maxHistorySkew)) {
		return false
	}
	_, isListed := s.source.holds[pastHoldKey{hold.Name, hold.Token}]
	return !isListed && slices.ContainsFunc(s.source.coverage,
		func(p Period) bool { return hold.Ended.After(p.From) && hold.Ended.Before(p.To) })
}
