package inspectcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const (
	// minWait is the shortest wait, or part of a wait, that lockd history reports.
	minWait = time.Millisecond
	// maxListedBlockers is the number of clients that the details of a wait name.
	maxListedBlockers = 2
)

// A pastWait is the time that a request spent in the queue of a lock.
type pastWait struct {
	client.Period
	name, client string
	token        uint64 // token of the grant; 0 for a failed wait
	isKnown      bool   // the duration was recorded
	isStandby    bool   // a candidate in an election or the standby of a job, which waits by design
}

func waitOf(r *client.HoldRecord) pastWait {
	return pastWait{
		From: r.Began.Add(-r.Waited), To: r.Began, name: r.Name, token: r.Token,
		client: formatClient(r.Person, r.Origin), isKnown: r.WaitKnown, isStandby: r.Origin.Candidate,
	}
}

func failedWaitOf(w *client.FailedWait) pastWait {
	return pastWait{
		From: w.Began, To: w.Ended, name: w.Name,
		client: formatClient(w.Person, w.Origin), isKnown: true,
		isStandby: w.Origin.Candidate || apitypes.IsStandbyOutcome(w.Outcome),
	}
}

func (w pastWait) duration() time.Duration { return w.To.Sub(w.From) }

func (w pastWait) isContention() bool { return w.duration() >= minWait && !w.isStandby }

// String returns a phrase such as "waited 3s".
func (w pastWait) String() string {
	switch {
	case !w.isKnown:
		return "wait not recorded"
	case w.isStandby:
		return "standby for " + textvalue.ApproxDuration(w.duration())
	}
	return "waited " + textvalue.ApproxDuration(w.duration())
}

// cell returns the value of the column WAITED.
func (w pastWait) cell() string {
	switch {
	case !w.isKnown:
		return notRecorded
	case w.isStandby && w.duration() >= minWait:
		return "standby"
	}
	return textvalue.ApproxDuration(w.duration())
}

// A blocker is a client that held a lock during a part of a wait.
type blocker struct {
	client string
	coveredTime
}

// A coveredTime is the length of the union of periods, which are added in the order of their start.
type coveredTime struct {
	total time.Duration
	until time.Time
}

func (c *coveredTime) add(p client.Period) {
	if p.To.After(c.until) {
		c.total += p.To.Sub(later(p.From, c.until))
		c.until = p.To
	}
}

// findBlockers returns the clients whose holds in h overlap w, with the longest overlap first. It
// also returns the part of w that none of the holds overlaps.
func findBlockers(h *client.History, w pastWait) (blockers []blocker, rest time.Duration) {
	var all coveredTime
	indexes := make(map[string]int)
	for i := range h.Holds {
		r := &h.Holds[i]
		if r.Name != w.name || r.Token == w.token {
			continue
		}
		overlap := client.Period{From: later(r.Began, w.From), To: earlier(cmp.Or(r.Ended, w.To), w.To)}
		if overlap.To.Sub(overlap.From) < minWait/2 { // allow for rounding in the times of adjacent holds
			continue
		}
		name := cmp.Or(formatClient(r.Person, r.Origin), apitypes.UnnamedClient)
		if _, ok := indexes[name]; !ok {
			indexes[name], blockers = len(blockers), append(blockers, blocker{client: name})
		}
		blockers[indexes[name]].add(overlap)
		all.add(overlap)
	}
	slices.SortStableFunc(blockers, func(a, b blocker) int { return cmp.Compare(b.total, a.total) })
	return blockers, w.duration() - all.total
}

// describeRest names the cause of the part of w that no listed hold overlaps.
func describeRest(q *client.HistoryQuery, h *client.History, w pastWait) string {
	overlaps := func(s client.HistorySummary) bool {
		return s.Name == w.name && s.From.Before(w.To) && s.To.After(w.From)
	}
	covers := func(p client.Period) bool { return !p.From.After(w.From) && !p.To.Before(w.To) }
	switch {
	case len(q.Ended) > 0, len(q.Outcomes) > 0, q.Latest:
	case slices.ContainsFunc(h.Summaries, overlaps):
		return "summarized holds"
	case slices.ContainsFunc(h.Coverage, covers):
		return "a lock-delay or another lock"
	}
	return "holds outside this result"
}

// describeBlockers returns a phrase such as "blocked by db1:7 (3s)", or "" if w is not contention.
func describeBlockers(q *client.HistoryQuery, h *client.History, w pastWait) string {
	if !w.isContention() {
		return ""
	}
	blockers, rest := findBlockers(h, w)
	var causes []string
	for _, b := range blockers[:min(len(blockers), maxListedBlockers)] {
		causes = append(causes, fmt.Sprintf("%s (%s)", b.client, textvalue.ApproxDuration(b.total)))
	}
	if more := len(blockers) - maxListedBlockers; more > 0 {
		causes = append(causes, output.Plural(more, "more client", "more clients"))
	}
	if isSignificant(rest, w) || len(blockers) == 0 {
		cause := fmt.Sprintf("%s (%s)", describeRest(q, h, w), textvalue.ApproxDuration(rest))
		if len(blockers) > 0 && rest <= blockers[0].total {
			causes = append(causes, cause)
		} else {
			causes = slices.Insert(causes, 0, cause)
		}
	}
	return "blocked by " + strings.Join(causes, " and ")
}

// isSignificant reports whether a part of w is longer than the gaps that the recorded times of
// consecutive holds can have.
func isSignificant(part time.Duration, w pastWait) bool {
	return part > max(w.duration()/10, 5*minWait)
}

// longestWait returns the longest individually recorded wait of h that is contention.
func longestWait(h *client.History) (longest pastWait) {
	consider := func(w pastWait) {
		if w.isContention() && w.duration() > longest.duration() {
			longest = w
		}
	}
	for i := range h.Holds {
		consider(waitOf(&h.Holds[i]))
	}
	for i := range h.FailedWaits {
		consider(failedWaitOf(&h.FailedWaits[i]))
	}
	return longest
}

// describeLongestWait returns the lines that end a result with contention. If the result lacks some
// of the holds that blocked the longest wait, it calls lookUp to get them.
func describeLongestWait(
	q *client.HistoryQuery, h *client.History, lookUp func(client.HistoryQuery) client.History,
) (lines []string) {
	w := longestWait(h)
	if w.isContention() {
		holdsQuery, holds := q, h
		if blockers, rest := findBlockers(h, w); isSignificant(rest, w) || len(blockers) == 0 {
			during := client.HistoryQuery{Name: w.name, Since: w.From, Until: w.To}
			if found := lookUp(during); len(found.Holds) > 0 {
				holdsQuery, holds = &during, &found
			}
		}
		label := "longest wait"
		if q.Latest || len(q.Ended)+len(q.Outcomes) > 0 || h.Truncated {
			label = "longest wait of only these holds"
		}
		lines = append(lines, fmt.Sprintf("%s: %s %s for %q at %s, %s", label, cmp.Or(w.client, apitypes.UnnamedClient),
			w, w.name, formatLocalTime(w.From), describeBlockers(holdsQuery, holds, w)))
	}
	longest, name := w.duration()+minWait, ""
	for _, s := range h.Summaries {
		if s.LongestWait > longest {
			longest, name = s.LongestWait, s.Name
		}
	}
	for _, s := range h.WaitSummaries {
		if s.Longest > longest {
			longest, name = s.Longest, s.Name
		}
	}
	if name != "" {
		lines = append(lines, fmt.Sprintf("longest summarized wait: %s for %q; summaries do not record clients",
			textvalue.ApproxDuration(longest), name))
	}
	hasUnknownWait := slices.ContainsFunc(h.Holds, func(r client.HoldRecord) bool { return !r.WaitKnown }) ||
		slices.ContainsFunc(h.Summaries, func(s client.HistorySummary) bool { return !s.WaitKnown })
	if len(lines) > 0 && hasUnknownWait {
		lines = append(lines, "not all waits were recorded")
	}
	return lines
}

// printLongestWait ends the text output. If that is piped, it writes to standard error, because
// scripts expect the coverage in the last line.
func (c *cmdContext) printLongestWait(
	ctx context.Context, cl *client.Client, q *client.HistoryQuery, h *client.History,
) error {
	if c.JSON {
		return nil
	}
	lookUp := func(q client.HistoryQuery) client.History { return lookUpHistory(ctx, cl, q) }
	for _, line := range describeLongestWait(q, h, lookUp) {
		if !output.IsTerminal(c.Stdout) {
			c.Infof("%s", line)
		} else if _, err := fmt.Fprintln(c.Stdout, output.WrapText(line, c.TextWidth())); err != nil {
			return err
		}
	}
	if q.Latest && len(h.Holds) > 0 {
		c.Infof("for all runs and their waits, use --since 24h in place of --latest")
	}
	return nil
}
