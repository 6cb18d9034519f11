package inspectcmd

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// A latestRun is one lock in the output of "lockd history --latest".
type latestRun struct {
	name    string
	last    *client.HoldRecord // last run that has stopped; nil if there is none, or if it is summarized
	running *client.HoldRecord // oldest run that has not stopped, or nil
	// started is the start of the last run, or zero if there is none. For a summarized run, it is
	// the end of the summary.
	started time.Time
}

// latestRuns returns one element per lock. The lock whose running or last run started earliest is
// first, so stopped and hung jobs lead the list.
func latestRuns(h *client.History) []latestRun {
	byName := make(map[string]latestRun)
	for i := range h.Holds {
		r := &h.Holds[i]
		run := byName[r.Name]
		run.name = r.Name
		if r.Ended.IsZero() && !r.Retained {
			run.running = cmp.Or(run.running, r)
		} else {
			run.last, run.started = r, r.Began
		}
		byName[r.Name] = run
	}
	for _, s := range h.Summaries { // the result has only the summaries that are newer than the holds
		byName[s.Name] = latestRun{name: s.Name, running: byName[s.Name].running, started: s.To}
	}
	var listed, summarized []latestRun
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if run := byName[name]; run.current() != nil {
			listed = append(listed, run)
		} else {
			summarized = append(summarized, run)
		}
	}
	slices.SortStableFunc(listed, func(a, b latestRun) int { return cmp.Compare(a.current().Token, b.current().Token) })
	return insertByTime(listed, summarized, func(run latestRun) time.Time {
		if r := run.current(); r != nil {
			return r.Began
		}
		return run.started
	})
}

// current returns the running hold, or else the last one. It returns nil if that is summarized.
func (run *latestRun) current() *client.HoldRecord { return cmp.Or(run.running, run.last) }

// describeIncompleteLatest returns a note if h may lack the last run of a lock, and otherwise "".
func describeIncompleteLatest(h *client.History) string {
	switch {
	case h.Truncated:
		return "this list is incomplete: it is truncated to the most recently used locks, so stopped and hung " +
			"jobs may be missing; run lockd jobs to list every job, or narrow the search with --prefix"
	case len(h.Coverage) != 1 || h.Coverage[0].To.Before(h.End):
		return "this list may be incomplete, because the history has a gap; run lockd jobs to list every job"
	}
	return ""
}

// writeLatestTable writes one row per lock. See writeWithDetails for the width.
func writeLatestTable(w io.Writer, width int, q *client.HistoryQuery, h *client.History, verbose bool) error {
	table := output.Table{Header: []string{"name", "OUTCOME", "EXIT", "STARTED", "WORKED", "NOW", "holder"}}
	isNarrow := width > 0 && width < minWideTerminal
	if isNarrow {
		table.Header = table.Header[:len(table.Header)-1]
	}
	var details [][]string
	for _, run := range latestRuns(h) {
		table.Rows = append(table.Rows, run.cells()[:len(table.Header)])
		var lines []string
		if r := cmp.Or(run.last, run.running); verbose && r != nil {
			layout := historyLayout{verbose: true, withNames: true}
			lines = newHoldRow(r, describeBlockers(q, h, waitOf(r)), layout).details
			if r != run.current() { // the row names another holder
				lines = slices.Insert(lines, 0, "previous run by "+formatClient(r.Person, r.Origin))
			}
		}
		details = append(details, lines)
	}
	return writeWithDetails(w, width, table, details)
}

func (run *latestRun) cells() []string {
	outcome, exitCode, started, worked, now, holder := "-", "-", "-", "-", "-", "-"
	if !run.started.IsZero() {
		outcome, started = "summarized", textvalue.ApproxDuration(max(time.Since(run.started), 0))+" ago"
	}
	if r := run.last; r != nil {
		outcome = r.Result.Outcome.String()
		worked = workedCell(r)
		holder = formatClient(r.Person, r.Origin)
		if r.Result.Outcome == client.OutcomeUnknown {
			outcome = "unreported"
		}
		if r.Result.HasExitCode {
			exitCode = strconv.FormatUint(uint64(r.Result.ExitCode), 10)
		}
		if r.Ended.IsZero() {
			now = describeFreeIn(r)
		}
	}
	if r := run.running; r != nil {
		now = "running " + textvalue.ApproxDuration(time.Since(r.Began))
		holder = formatClient(r.Person, r.Origin)
	}
	return []string{run.name, outcome, exitCode, started, worked, now, holder}
}
