package client

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// A historyPart is one node's response, converted to the local clock.
type historyPart struct {
	index     uint64 // the node's applied index
	coverage  []Period
	complete  []Period  // coverage, without the ends that the node may have overstated
	interior  []Period  // see findInterior
	cutoff    time.Time // zero unless the response is truncated
	holds     map[pastHoldKey]HoldRecord
	summaries map[summaryKey]HistorySummary
	waits     map[failedWaitKey]FailedWait

	ignoresSearch bool // the response had records of other locks, as that of a 0.5.0 node does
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

// decodeParts converts the responses, and orders them by preference.
func decodeParts(q *historyQuery, responses []historyResponse, now time.Time) []historyPart {
	// A node without a durable history omits breaks and failed waits, so its window counts only as
	// a last resort.
	anyFiltered := slices.ContainsFunc(responses, func(r historyResponse) bool { return r.reply.Filtered })
	parts := make([]historyPart, len(responses))
	for i, r := range responses {
		parts[i] = r.decode(q, now)
		if anyFiltered && !r.reply.Filtered {
			parts[i].coverage, parts[i].complete = nil, nil
		}
		isAhead := func(other historyResponse) bool { return other.reply.Index > r.reply.Index }
		parts[i].interior = parts[i].findInterior(q, slices.ContainsFunc(responses, isAhead))
	}
	// The first part that contains a record determines its times, unless most nodes disagree, so
	// prefer the longest coverage.
	slices.SortStableFunc(parts, func(a, b historyPart) int {
		return cmp.Compare(totalDuration(b.coverage), totalDuration(a.coverage))
	})
	return parts
}

// decode converts a response. It applies the filters that a node without a durable history ignores.
func (r *historyResponse) decode(q *historyQuery, now time.Time) historyPart {
	p := historyPart{
		holds: make(map[pastHoldKey]HoldRecord, len(r.reply.Holds)), waits: make(map[failedWaitKey]FailedWait),
		summaries: make(map[summaryKey]HistorySummary), index: r.reply.Index,
	}
	for _, period := range r.reply.Coverage {
		p.coverage = append(p.coverage, r.periodOf(period))
		p.complete = append(p.complete, r.periodOf(certainPart(period)))
	}
	if !r.reply.Filtered && r.reply.Window > 0 {
		p.coverage = []Period{{r.timeOf(r.reply.Window), now}}
		p.complete = p.coverage
	}
	if r.reply.Truncated {
		p.cutoff = r.timeOf(r.reply.CutoffAgo)
	}
	for i := range r.reply.Holds {
		hold := r.decodeHold(&r.reply.Holds[i])
		hold.Name = cmp.Or(hold.Name, q.Name)
		if (r.reply.Filtered || q.matches(&hold)) && q.selects(hold.Result.Outcome) {
			p.holds[pastHoldKey{hold.Name, hold.Token}] = hold
		}
	}
	summaries := r.reply.Summaries
	waitSummaries := r.reply.WaitSummaries
	failedWaits := r.reply.FailedWaits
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
		d := decodeDescription(w.Metadata)
		p.waits[failedWaitKey{w.Name, w.Session.Index, w.Seq}] = FailedWait{
			Person: d.person(), Name: w.Name, Session: SessionID(w.Session.Public()), Mode: w.Mode,
			Origin: d.origin(w.Account), Outcome: w.Code.String(),
			Began: r.timeOf(w.Period.FromAgo), Ended: r.timeOf(w.Period.ToAgo),
		}
	}
	if q.Search != "" {
		p.applySearch(strings.ToLower(q.Search))
	}
	return p
}

// applySearch removes the records of locks whose names do not contain the lowercase text. The
// cutoff remains, because those records may have displaced matching ones.
func (p *historyPart) applySearch(text string) {
	omits := func(name string) bool {
		matches := strings.Contains(strings.ToLower(name), text)
		p.ignoresSearch = p.ignoresSearch || !matches
		return !matches
	}
	maps.DeleteFunc(p.holds, func(k pastHoldKey, _ HoldRecord) bool { return omits(k.name) })
	maps.DeleteFunc(p.summaries, func(k summaryKey, _ HistorySummary) bool { return omits(k.name) })
	maps.DeleteFunc(p.waits, func(k failedWaitKey, _ FailedWait) bool { return omits(k.name) })
}

func (r *historyResponse) decodeHold(w *wire.HoldRecord) HoldRecord {
	d := decodeDescription(w.Metadata)
	hold := HoldRecord{
		Person: d.person(), Token: w.Token, Session: SessionID(w.Session.Public()), Mode: w.Mode,
		Began: r.timeOf(w.StartedAgo), How: w.EndReason, Name: w.Name, Origin: d.origin(w.Account),
		Waited: w.Waited, WaitKnown: w.WaitKnown || w.Waited > 0, BeganEstimated: w.StartEstimated,
		Result: w.Result.After(w.EndReason), Liveness: w.Liveness, Retained: w.Retained, Worked: w.Worked,
	}
	if d.Finished { // a stored lease that expired by design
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
