package inspectcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// maxListedGaps is the number of gaps in the coverage that the table output lists.
const maxListedGaps = 5

func (c *cmdContext) printHistory(q *client.HistoryQuery, h *client.History) error {
	if len(h.Silent) > 0 {
		c.Infof("no response from %s; the history may be incomplete", strings.Join(h.Silent, ", "))
	}
	if len(h.Outdated) > 0 {
		c.Infof("the history is turned off on %s, so the result may be incomplete", strings.Join(h.Outdated, ", "))
	}
	if c.JSON {
		return c.PrintJSON(apitypes.NewHistory(*h))
	}
	// Scripts that read the history of one lock expect only holds, followed by a "complete since"
	// line.
	holdsOnly := !output.IsTerminal(c.Stdout) && q.Name != "" && !c.hasHistoryFilters() && !c.Verbose
	if len(h.Holds) == 0 && len(h.Summaries) == 0 && !c.Flags.IsSet("at") {
		c.Infof("%s", describeNoMatch(q))
		if hint := suggestPrefix(q.Name, q.Prefix); hint != "" {
			c.Infof("%s", hint)
		}
	}
	if err := c.printHistoryTable(q, h, holdsOnly); err != nil {
		return err
	}
	if holdsOnly && len(h.Summaries) > 0 && (len(h.Holds) > 0 || !c.Flags.IsSet("at")) {
		c.Infof("%s; add -v to list the summaries", describeSummaries(h.Summaries))
	}
	if note := describeIncompleteLatest(h); q.Latest && note != "" {
		c.Infof("%s", note)
	} else if h.Truncated {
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
		return "raise --limit, or narrow the search with a lock name, --prefix, --outcome or --ended"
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

// printHistoryTable prints the records of a result.
func (c *cmdContext) printHistoryTable(q *client.HistoryQuery, h *client.History, holdsOnly bool) error {
	width := output.Width(c.Stdout)
	layout := historyLayout{
		verbose: c.Verbose || c.Flags.IsSet("at"), withNames: q.Name == "", workColumns: width >= minWideTerminal,
	}
	if q.Latest {
		return writeLatestTable(c.Stdout, width, q, h, c.Verbose)
	}
	return writeHistoryTable(c.Stdout, width, c.historyRows(q, h, layout, holdsOnly), layout)
}

// writeHistoryTable writes rows as a table. See writeWithDetails for the width.
func writeHistoryTable(w io.Writer, width int, rows []historyRow, layout historyLayout) error {
	table := output.Table{Header: []string{"holder", "FROM", "TO", "ENDED", "TOKEN"}}
	if layout.withNames {
		table.Header = []string{"name", "holder", "FROM", "TO", "ENDED"}
	}
	if layout.workColumns {
		table.Header = append(table.Header, "OUTCOME", "WORKED", "WAITED")
	}
	var details [][]string
	for _, r := range rows {
		to := "now"
		switch {
		case r.to.IsZero():
		case width > 0: // a second date would not fit in 80 columns
			to = r.to.Format(time.TimeOnly) + formatDayOffset(r.from, r.to)
		default:
			to = formatEndTime(r.from, r.to)
		}
		cells := []string{r.holder, formatLocalTime(r.from), to, r.ended, r.token}
		if layout.withNames {
			cells = append([]string{r.name}, cells[:len(cells)-1]...)
		}
		if layout.workColumns {
			cells = append(cells, output.OrDash(r.outcome), output.OrDash(r.worked), output.OrDash(r.waited))
		}
		table.Rows, details = append(table.Rows, cells), append(details, r.details)
	}
	return writeWithDetails(w, width, table, details)
}

// writeWithDetails writes a table and the details of each row. On a terminal of the given width,
// they follow the row as indented lines. If width is 0, they form the last column.
func writeWithDetails(w io.Writer, width int, table output.Table, details [][]string) error {
	if width == 0 && slices.ContainsFunc(details, func(d []string) bool { return len(d) > 0 }) {
		table.Header = append(table.Header, "DETAILS")
		for i := range table.Rows {
			table.Rows[i] = append(table.Rows[i], strings.Join(details[i], "; "))
		}
	}
	var plain, text strings.Builder
	if err := table.Write(&plain, width); err != nil {
		return err
	}
	const indent = "    "
	for i, line := range slices.Collect(strings.Lines(plain.String())) {
		text.WriteString(line)
		if i == 0 || width == 0 {
			continue
		}
		for _, detail := range details[i-1] {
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
