package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/terminal"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// maxListedGaps is the number of gaps in the coverage that the table output lists.
const maxListedGaps = 5

// A historyRow is a hold, a summary or a failed wait in the output of lockd history.
type historyRow struct {
	name, holder, outcome, token string
	from, to                     time.Time // to is zero for an active hold
	details                      []string
}

func (c *cmdContext) printHistory(q *client.HistoryQuery, h *client.History) error {
	if len(h.Silent) > 0 {
		c.Infof("no response from %s; the history may be incomplete", strings.Join(h.Silent, ", "))
	}
	if len(h.Outdated) > 0 {
		c.Infof("no durable history on %s (older version or turned off); the history may be incomplete",
			strings.Join(h.Outdated, ", "))
	}
	if c.JSON {
		return c.PrintJSON(apitypes.NewHistory(*h))
	}
	// Scripts written for 0.2.0 expect only holds, followed by a "complete since" line.
	holdsOnly := !terminal.IsTerminal(c.Stdout) && q.Name != "" && !c.hasHistoryFilters() && !c.Verbose
	rows := c.historyRows(q, h, holdsOnly)
	if len(h.Holds) == 0 && len(h.Summaries) == 0 && !c.Flags.IsSet("at") {
		c.Infof("%s", describeNoMatch(q))
		if hint := suggestPrefix(q); hint != "" {
			c.Infof("%s", hint)
		}
	}
	if err := writeHistoryTable(c.Stdout, terminal.Width(c.Stdout), rows, q.Name == ""); err != nil {
		return err
	}
	if holdsOnly && len(h.Summaries) > 0 && (len(h.Holds) > 0 || !c.Flags.IsSet("at")) {
		c.Infof("%s; add -v to list the summaries", describeSummaries(h.Summaries))
	}
	if h.Truncated {
		c.Infof("truncated; %s", describeNextPage(h))
	}
	// If --at finds no hold, the error describes the coverage.
	if c.Flags.IsSet("at") && (holdsOnly || len(h.Holds) == 0) {
		return nil
	}
	lines := describeCoverage(q, h)
	if holdsOnly {
		since := h.End
		if n := len(h.Coverage); n > 0 && !h.Coverage[n-1].To.Before(h.End) {
			since, lines = h.Since, lines[:len(lines)-1]
		}
		for _, line := range lines {
			c.Infof("%s", line)
		}
		lines = []string{"complete since " + formatLocalTime(since)}
	}
	_, err := fmt.Fprintln(c.Stdout, strings.Join(lines, "\n"))
	return err
}

// describeNextPage explains how to get the records that a truncated result omits.
func describeNextPage(h *client.History) string {
	if h.Cutoff.IsZero() {
		return "raise --limit, or narrow the search with a lock name, --prefix or --ended"
	}
	return "for older records, use --until " + h.Cutoff.Format("2006-01-02T15:04:05.000Z07:00")
}

// describeCoverage returns lines that state which parts of the queried period the result covers.
func describeCoverage(q *client.HistoryQuery, h *client.History) (lines []string) {
	if len(h.Coverage) == 0 {
		return []string{"not complete for any part of this period"}
	}
	var gaps []client.Period
	end := q.Since
	for _, p := range h.Coverage {
		if !end.IsZero() && p.From.After(end) {
			gaps = append(gaps, client.Period{From: end, To: p.From})
		}
		end = p.To
	}
	if q.Since.IsZero() && len(gaps) > 0 {
		lines = append(lines, "history starts at "+formatLocalTime(h.Coverage[0].From))
	}
	if excess := len(gaps) - maxListedGaps; excess > 0 {
		lines = append(lines, output.Plural(excess, "earlier gap", "earlier gaps")+" not shown; see -o json")
		gaps = gaps[excess:]
	}
	for i := range gaps {
		lines = append(lines, "not covered: "+formatPeriods(gaps[i:i+1]))
	}
	if len(h.LaterGaps) > 0 {
		lines = append(lines, "a hold is missing if it ended from "+formatPeriods(h.LaterGaps[:1]))
	}
	last := h.Coverage[len(h.Coverage)-1:]
	if !q.Until.IsZero() || last[0].To.Before(h.End) {
		return append(lines, "complete from "+formatPeriods(last))
	}
	return append(lines, "complete since "+formatLocalTime(last[0].From))
}

// historyRows returns the rows of the table, oldest first.
func (c *cmdContext) historyRows(q *client.HistoryQuery, h *client.History, holdsOnly bool) (rows []historyRow) {
	for i := range h.Holds {
		rows = append(rows, newHoldRow(&h.Holds[i], c.Verbose || c.Flags.IsSet("at"), q.Name == ""))
	}
	if holdsOnly {
		return rows
	}
	for _, s := range h.Summaries {
		rows = append(rows, newSummaryRow(s, "short hold", c.Verbose))
	}
	if !c.Flags.IsSet("at") { // --at lists only holders
		rows = append(rows, waitRows(h, c.Verbose)...)
	}
	if len(rows) > len(h.Holds) {
		slices.SortStableFunc(rows, func(a, b historyRow) int { return a.from.Compare(b.from) })
	}
	return rows
}

func newSummaryRow(s client.HistorySummary, noun string, verbose bool) historyRow {
	row := historyRow{
		name: s.Name, holder: "(" + output.Plural(s.Count, noun, noun+"s") + ")",
		outcome: "summary", token: "-", from: s.From, to: s.To,
	}
	if verbose {
		row.details = []string{fmt.Sprintf("%s in total, longest %s",
			apitypes.ApproxDuration(s.Total), apitypes.ApproxDuration(s.Longest))}
	}
	return row
}

// waitRows returns the rows for the failed waits and their summaries.
func waitRows(h *client.History, verbose bool) (rows []historyRow) {
	for _, s := range h.WaitSummaries {
		rows = append(rows, newSummaryRow(s, "failed wait", verbose))
	}
	for _, w := range h.FailedWaits {
		facts := []string{fmt.Sprintf("waited %s, not granted: %s",
			apitypes.ApproxDuration(w.Ended.Sub(w.Began)), w.Outcome)}
		rows = append(rows, historyRow{
			name: w.Name, holder: formatClient(w.Person, w.Origin), outcome: "gave up", token: "-",
			from: w.Began, to: w.Ended, details: []string{strings.Join(appendOriginFacts(facts, w.Origin), ", ")},
		})
	}
	return rows
}

// newHoldRow returns the row for a hold. An uneventful hold has details only if verbose is true.
func newHoldRow(r *client.HoldRecord, verbose, withToken bool) historyRow {
	row := historyRow{
		name: r.Name, holder: formatClient(r.Person, r.Origin), outcome: r.How.String(),
		token: strconv.FormatUint(r.Token, 10), from: r.Began, to: r.Ended,
	}
	held := "held " + apitypes.ApproxDuration(r.Ended.Sub(r.Began))
	if r.Ended.IsZero() {
		row.outcome, held = "-", "still held after "+apitypes.ApproxDuration(time.Since(r.Began))
	}
	isForgotten := r.How == client.EndForgotten
	if isForgotten {
		held = "discarded by a restore or recovery; may have started and ended earlier"
	} else if r.BeganEstimated {
		held += " or longer (the grant was not recorded)"
	}
	if verbose || isForgotten || r.BeganEstimated || r.How == client.EndExpired || !r.Break.At.IsZero() {
		facts := []string{held}
		if r.Waited >= time.Millisecond {
			facts = append(facts, "waited "+apitypes.ApproxDuration(r.Waited))
		}
		if r.Session == (client.SessionID{}) {
			facts = append(facts, "lease")
		}
		if withToken {
			facts = append(facts, "token "+row.token)
		}
		row.details = append(row.details, strings.Join(appendOriginFacts(facts, r.Origin), ", "))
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
	if text += " at " + formatEndTime(holdBegan, b.At); b.Reason != "" {
		text += fmt.Sprintf(": %q", b.Reason)
	}
	return text
}

// writeHistoryTable writes rows as a table. On a terminal of the given width, the details of a row
// follow it as indented lines. If width is 0, they form the last column.
func writeHistoryTable(w io.Writer, width int, rows []historyRow, withNames bool) error {
	table := output.Table{Header: []string{"holder", "FROM", "TO", "ENDED", "TOKEN"}}
	if withNames {
		table.Header = []string{"name", "holder", "FROM", "TO", "ENDED"}
	}
	detailsColumn := width == 0 && slices.ContainsFunc(rows, func(r historyRow) bool { return len(r.details) > 0 })
	if detailsColumn {
		table.Header = append(table.Header, "DETAILS")
	}
	for _, r := range rows {
		to := "now"
		switch {
		case r.to.IsZero():
		case width > 0: // a second date would not fit in 80 columns
			to = r.to.Format(time.TimeOnly) + formatDayOffset(r.from, r.to)
		default:
			to = formatEndTime(r.from, r.to)
		}
		cells := []string{r.holder, formatLocalTime(r.from), to, r.outcome, r.token}
		if withNames {
			cells = append([]string{r.name}, cells[:len(cells)-1]...)
		}
		if detailsColumn {
			cells = append(cells, strings.Join(r.details, "; "))
		}
		table.Rows = append(table.Rows, cells)
	}
	var plain, text strings.Builder
	if err := table.Write(&plain, width); err != nil {
		return err
	}
	const indent = "    "
	for i, line := range slices.Collect(strings.Lines(plain.String())) {
		if text.WriteString(line); i == 0 || width == 0 {
			continue
		}
		for _, detail := range rows[i-1].details {
			for _, wrapped := range output.Wrap(output.Sanitize(detail), width-len(indent)) {
				text.WriteString(indent + wrapped + "\n")
			}
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// formatDayOffset returns a suffix such as "+1d" if end is on a later day than start.
func formatDayOffset(start, end time.Time) string {
	date := func(t time.Time) time.Time { return time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC) }
	if days := int(date(end).Sub(date(start)) / (24 * time.Hour)); days > 0 {
		return fmt.Sprintf("+%dd", days)
	}
	return ""
}
