package inspectcmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// notRecorded is the cell for a figure that the history does not have.
const notRecorded = "?"

// A historyLayout selects the columns and details of lockd history.
type historyLayout struct {
	verbose   bool // every hold has all of its details
	withNames bool // the table has the column NAME instead of TOKEN
	// workColumns adds the columns OUTCOME, WORKED and WAITED. Otherwise the details contain these
	// values, because a narrow terminal has no room and scripts depend on the columns of a pipe.
	workColumns bool
}

// A historyRow is a hold, a summary or a failed wait in the output of lockd history.
type historyRow struct {
	name, holder, ended, token string
	outcome, worked, waited    string    // empty if not applicable
	from, to                   time.Time // to is zero for an active hold
	details                    []string
}

// historyRows returns the rows of the table, oldest first.
func (c *cmdContext) historyRows(
	q *client.HistoryQuery, h *client.History, layout historyLayout, holdsOnly bool,
) (rows []historyRow) {
	for i := range h.Holds {
		rows = append(rows, newHoldRow(&h.Holds[i], describeBlockers(q, h, waitOf(&h.Holds[i])), layout))
	}
	if holdsOnly {
		return rows
	}
	for _, s := range h.Summaries {
		row := newSummaryRow(s, "short hold", c.Verbose)
		row.details = append(row.details, describeSummaryWaits(s)...)
		rows = append(rows, row)
	}
	if !c.Flags.IsSet("at") { // --at lists only holders
		rows = append(rows, waitRows(q, h, c.Verbose)...)
	}
	return insertByTime(rows[:len(h.Holds)], rows[len(h.Holds):], func(r historyRow) time.Time { return r.from })
}

// insertByTime sorts others by time and merges them with ordered. The order of that list comes from
// the log, so it is kept even if a wrong clock contradicts it.
func insertByTime[T any](ordered, others []T, timeOf func(T) time.Time) (merged []T) {
	slices.SortStableFunc(others, func(a, b T) int { return timeOf(a).Compare(timeOf(b)) })
	for _, next := range ordered {
		for len(others) > 0 && timeOf(others[0]).Before(timeOf(next)) {
			merged = append(merged, others[0])
			others = others[1:]
		}
		merged = append(merged, next)
	}
	return append(merged, others...)
}

func newSummaryRow(s client.HistorySummary, noun string, verbose bool) historyRow {
	row := historyRow{
		name: s.Name, holder: "(" + output.Plural(s.Count, noun, noun+"s") + ")",
		ended: "summary", token: "-", from: s.From, to: s.To,
	}
	if verbose {
		row.details = []string{fmt.Sprintf("%s in total, longest %s",
			textvalue.ApproxDuration(s.Total), textvalue.ApproxDuration(s.Longest))}
	}
	return row
}

// describeSummaryWaits returns the details that state how long the holds of a summary were queued.
func describeSummaryWaits(s client.HistorySummary) (details []string) {
	if s.Waited >= minWait {
		details = append(details, fmt.Sprintf("waited %s in total, at most %s each",
			textvalue.ApproxDuration(s.Waited), textvalue.ApproxDuration(s.LongestWait)))
	}
	if !s.WaitKnown {
		details = append(details, "not all waits were recorded")
	}
	return details
}

// waitRows returns the rows for the failed waits and their summaries.
func waitRows(q *client.HistoryQuery, h *client.History, verbose bool) (rows []historyRow) {
	for _, s := range h.WaitSummaries {
		rows = append(rows, newSummaryRow(s, "failed wait", verbose))
	}
	for i := range h.FailedWaits {
		w := &h.FailedWaits[i]
		wait := failedWaitOf(w)
		facts := []string{fmt.Sprintf("%s, not granted: %s", wait, w.Outcome)}
		row := historyRow{
			name: w.Name, holder: wait.client, ended: "gave up", token: "-", waited: wait.cell(),
			from: w.Began, to: w.Ended, details: []string{strings.Join(appendOriginFacts(facts, w.Origin), ", ")},
		}
		if blockers := describeBlockers(q, h, wait); blockers != "" {
			row.details = append(row.details, blockers)
		}
		rows = append(rows, row)
	}
	return rows
}

// newHoldRow returns the row for a hold. The argument blockers describes the cause of its wait.
func newHoldRow(r *client.HoldRecord, blockers string, layout historyLayout) historyRow {
	row := historyRow{
		name: r.Name, holder: formatClient(r.Person, r.Origin), ended: r.How.String(),
		token: strconv.FormatUint(r.Token, 10), from: r.Began, to: r.Ended,
		worked: workedCell(r), waited: waitOf(r).cell(),
	}
	if r.Result.Outcome != client.OutcomeUnknown {
		row.outcome = r.Result.Outcome.String()
	}
	switch {
	case !r.Ended.IsZero():
	case r.Retained:
		row.ended = "finished"
	default:
		row.ended = "-"
	}
	if facts := holdFacts(r, blockers, layout); len(facts) > 0 {
		row.details = append(row.details, strings.Join(facts, ", "))
	}
	if !r.FirstBreak.At.IsZero() {
		row.details = append(row.details, describePastBreak("first break requested", r.FirstBreak, r.Began))
	}
	switch {
	case r.Break.At.IsZero():
	case r.How == client.EndBroken:
		row.details = append(row.details, describePastBreak("broken", r.Break, r.Began))
	default:
		row.details = append(row.details, describePastBreak("break requested", r.Break, r.Began))
	}
	return row
}

// holdFacts returns the first line of the details of a hold. Unless the layout is verbose, it omits
// the facts that are routine or that the columns show.
func holdFacts(r *client.HoldRecord, blockers string, layout historyLayout) (facts []string) {
	showsAll := layout.verbose || r.How == client.EndForgotten || r.BeganEstimated || r.How == client.EndExpired ||
		!r.Break.At.IsZero()
	hasOutcome := r.Result.Outcome != client.OutcomeUnknown
	exceedsColumns := r.Result.Outcome.Unfinished() || r.Result.Message != "" || (r.Retained && r.Ended.IsZero())
	if showsAll || exceedsColumns || (!layout.workColumns && (hasOutcome || r.Retained)) {
		facts = workFacts(r)
	}
	switch w := waitOf(r); {
	case blockers != "":
		facts = append(facts, w.String(), blockers)
	case !layout.workColumns && (!w.isKnown || w.duration() >= minWait):
		facts = append(facts, w.String())
	}
	if !showsAll {
		return facts
	}
	if r.Session == (client.SessionID{}) && !r.Retained {
		facts = append(facts, "lease")
	}
	if layout.withNames {
		facts = append(facts, fmt.Sprintf("token %d", r.Token))
	}
	return appendOriginFacts(facts, r.Origin)
}

// workFacts states how the work under a hold ended, and how long it took.
func workFacts(r *client.HoldRecord) (facts []string) {
	if r.Result.Outcome != client.OutcomeUnknown {
		facts = append(facts, describeResultWithMessage(r.Result))
	}
	if r.Liveness != client.LivenessUnknown {
		facts = append(facts, "holder was "+r.Liveness.String())
	}
	if r.How == client.EndForgotten {
		return append(facts, "discarded by a restore or recovery; may have started and ended earlier")
	}
	var duration string
	switch worked, ok := apitypes.WorkTime(r); {
	case r.Retained && !ok:
		duration = "work time not recorded"
	case r.Retained && apitypes.IsEndOfWorkUnknown(r):
		duration = "worked at most " + textvalue.ApproxDuration(worked)
	case r.Retained:
		duration = "worked " + textvalue.ApproxDuration(worked)
	case ok:
		duration = "held " + textvalue.ApproxDuration(worked)
	default:
		duration = "still held after " + textvalue.ApproxDuration(time.Since(r.Began))
	}
	if r.BeganEstimated && r.Retained {
		duration += " (the grant was not recorded)"
	} else if r.BeganEstimated {
		duration += " or longer (the grant was not recorded)"
	}
	facts = append(facts, duration)
	switch {
	case !r.Retained:
	case r.Ended.IsZero():
		facts = append(facts, describeFreeIn(r))
	default:
		facts = append(facts, "minimum hold until "+formatEndTime(r.Began, r.Ended))
	}
	return facts
}

// describeFreeIn states when a current, retained hold ends.
func describeFreeIn(r *client.HoldRecord) string {
	return "free in " + textvalue.ApproxDuration(max(time.Until(r.FreeAt), 0))
}

// workedCell returns the duration of the work under a hold, or "" if the work has not ended.
func workedCell(r *client.HoldRecord) string {
	switch worked, ok := apitypes.WorkTime(r); {
	case !ok && !r.Retained:
		return ""
	case !ok, r.How == client.EndForgotten, r.BeganEstimated && !r.Retained:
		return notRecorded
	case apitypes.IsEndOfWorkUnknown(r):
		return "<" + textvalue.ApproxDuration(worked)
	default:
		return textvalue.ApproxDuration(worked)
	}
}

// appendOriginFacts appends the known fields of o, in a form such as "program sh".
func appendOriginFacts(facts []string, o client.Origin) []string {
	for _, fact := range [][2]string{{"program", o.Program}, {"account", o.Account}, {"trace", o.TraceID}} {
		if fact[1] != "" {
			facts = append(facts, fact[0]+" "+fact[1])
		}
	}
	return facts
}

// describePastBreak states who broke a hold, when and why. Self-reported text is quoted, so that it
// cannot pass for the authenticated identity.
func describePastBreak(event string, b client.BreakRecord, holdBegan time.Time) string {
	text := fmt.Sprintf("%s by %q", event, b.By)
	if b.Account != "" {
		text += " (account " + b.Account + ")"
	}
	text += " at " + formatEndTime(holdBegan, b.At)
	if b.Reason != "" {
		text += fmt.Sprintf(": %q", b.Reason)
	}
	return text
}
