package inspectcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

func historyCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "history",
		Category:  command.GroupInspect,
		Usage:     "Show how jobs and holds ended, and who waited for whom",
		UsageText: "lockd history [NAME] [flags]",
		Description: `Shows the holds of a lock: the holder, the start and end time, the end reason,
the outcome and duration of the work, and the wait. The result ends with the
longest wait and the client that caused it. Without NAME, shows the locks that
match the filters. Each node keeps seven days of history by default. The command
queries all nodes and reports the periods for which the result is complete. Add
-v for the details of every hold.

The outcome is succeeded, failed (the work ended with an error) or interrupted
(the work was killed, or lost its lock). If a lock has more than 10 holds in a
minute, the remaining short ones are counted in a summary. A summary never
contains a failed or interrupted hold, so --outcome succeeded selects it too.

--latest prints one line per lock, with the oldest run first. It lists only the
1,000 most recently used locks, so on a busy cluster it omits a job that has
stopped. Add --prefix, or use "lockd jobs", which lists every job.

A TIME is local: 02:00, 02:00:30, 2am, noon, midnight, today, 'yesterday 22:00',
2026-01-31, '2026-01-31 02:00', RFC 3339, or a time before now such as 12h or
7d. Append UTC for that time zone. A time without a date is the most recent one,
except that --until is the first such time after --since. A time stands for its
whole day, minute or second.

In a pipe, the output keeps a fixed layout for scripts: the details are the last
column, and the longest wait goes to standard error. With only a NAME, a pipe
receives just the holds and one "complete since" line. Add -v for the rest.

With --at, exits with 1 if no hold is recorded at that time.

Examples:
lockd history --latest --prefix jobs/                # last run of each lock
lockd history --since 12h --outcome failed,interrupted
lockd history --since 12h                            # who waited for whom?
lockd history jobs/nightly
lockd history jobs/nightly --at 02:00                # last night
lockd history jobs/nightly --at '2026-01-31 02:00'
lockd history --since 12h --ended expired            # all locks
lockd history --prefix jobs/ --since 7d --ended broken`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "at", Usage: "Show only the holders at `TIME`"},
			&cli.StringFlag{Name: "since", Usage: "Omit holds that ended before `TIME`"},
			&cli.StringFlag{Name: "until", Usage: "Omit holds that started after `TIME`"},
			&cli.StringFlag{Name: "prefix", Usage: "Show the locks whose names start with `PREFIX`"},
			&cli.StringFlag{Name: "search", Usage: "Show only locks whose name contains `TEXT`, ignoring case"},
			&cli.StringSliceFlag{
				Name: "ended",
				Usage: "Show only holds that ended for these `REASONS`: " +
					"released, closed, expired, broken, handed-on, forgotten",
			},
			&cli.StringSliceFlag{
				Name: "outcome", Usage: "Show only holds with these `OUTCOMES`: failed, interrupted, succeeded",
			},
			&cli.BoolFlag{Name: "latest", Usage: "Show only the last run of each lock"},
			&cli.IntFlag{Name: "limit", Value: client.MaxHistoryLimit, Usage: "Show only the newest `N` holds"},
		},
		Action: action(p, runHistory),
	}
}

func runHistory(ctx context.Context, c *cmdContext) error {
	now := time.Now()
	q, err := c.historyQuery(now)
	if err != nil {
		return err
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		h, err := cl.QueryHistory(ctx, q)
		if err != nil {
			return err
		}
		if err := c.printHistory(&q, &h); err != nil {
			return err
		}
		if err := c.printLongestWait(ctx, cl, &q, &h); err != nil || !c.Flags.IsSet("at") {
			return err
		}
		if err := checkHeld(&q, &h, now); err != nil {
			return &exit.Error{Code: exit.Failure, Err: err, Hint: suggestPrefix(q.Name, q.Prefix)}
		}
		return nil
	})
}

// hasHistoryFilters reports whether any filter other than --at is set.
func (c *cmdContext) hasHistoryFilters() bool {
	filters := []string{"since", "until", "prefix", "search", "ended", "outcome", "latest", "limit"}
	return slices.ContainsFunc(filters, c.Flags.IsSet)
}

// historyQuery converts the command line to a query.
func (c *cmdContext) historyQuery(now time.Time) (q client.HistoryQuery, err error) {
	q.Prefix = c.Flags.String("prefix")
	q.Search = c.Flags.String("search")
	q.Limit = c.Flags.Int("limit")
	q.Latest = c.Flags.Bool("latest")
	if !c.Flags.Args().Present() && !c.hasHistoryFilters() && !c.Flags.IsSet("at") {
		return q, c.UsageErrorf("missing NAME; for all locks, use --latest or a filter such as --since 12h")
	}
	if c.Flags.Args().Present() {
		args, err := c.Args("NAME")
		if err != nil {
			return q, err
		}
		q.Name = args[0]
		if q.Name == "" {
			return q, c.UsageErrorf("NAME is empty; omit it to search all locks")
		}
		if err := c.CheckLockNames(q.Name); err != nil {
			return q, err
		}
	}
	switch {
	case q.Name != "" && c.Flags.IsSet("prefix"):
		return q, c.UsageErrorf("NAME and --prefix cannot be combined")
	case q.Name != "" && c.Flags.IsSet("search"):
		return q, c.UsageErrorf("NAME and --search cannot be combined")
	case c.Flags.IsSet("at") && (c.Flags.IsSet("since") || c.Flags.IsSet("until")):
		return q, c.UsageErrorf("--at cannot be combined with --since or --until")
	case q.Limit < 1 || q.Limit > client.MaxHistoryLimit:
		return q, c.UsageErrorf("invalid --limit %d (use 1 to %d)", q.Limit, client.MaxHistoryLimit)
	}
	if c.Flags.IsSet("ended") {
		reasons := c.Flags.StringSlice("ended")
		for _, reason := range reasons {
			if outcome, err := apitypes.ParseOutcome(reason); err == nil {
				return q, c.UsageErrorf("--ended: %s is not an end reason; use --outcome %[1]s", outcome)
			}
		}
		if q.Ended, err = apitypes.ParseEndReasons(strings.Join(reasons, ",")); err != nil {
			return q, c.UsageErrorf("--ended: %v", err)
		}
	}
	if c.Flags.IsSet("outcome") {
		if q.Outcomes, err = apitypes.ParseOutcomes(strings.Join(c.Flags.StringSlice("outcome"), ",")); err != nil {
			return q, c.UsageErrorf("--outcome: %v", err)
		}
	}
	q.Since, q.Until, err = c.historyPeriod(now)
	return q, err
}

// historyPeriod returns the period that --at, --since and --until select. A zero time is no limit.
func (c *cmdContext) historyPeriod(now time.Time) (since, until time.Time, err error) {
	for _, flag := range []string{"at", "since", "until"} {
		if !c.Flags.IsSet(flag) {
			continue
		}
		text := c.Flags.String(flag)
		span, err := parseTime(text, now)
		if span.isUndated && flag == "until" && !since.IsZero() { // select the first such time after --since
			span, err = parseTime(text, since.AddDate(0, 0, 1).Add(-time.Nanosecond))
		}
		if err != nil {
			return since, until, c.UsageErrorf("--%s: %v", flag, err)
		}
		if span.isUndated && span.start.Format(time.DateOnly) != now.Format(time.DateOnly) {
			c.Infof("--%s %s means %s", flag, text, formatLocalTime(span.start))
		}
		if flag != "until" {
			since = span.start
		}
		if flag != "since" {
			until = span.end.Add(-time.Nanosecond)
		}
	}
	switch {
	case c.Flags.IsSet("since") && since.After(now):
		err = c.UsageErrorf("--since %s is in the future", formatLocalTime(since))
	case !until.IsZero() && until.Before(since):
		err = c.UsageErrorf("--since %s is after --until %s", formatLocalTime(since), formatLocalTime(until))
	}
	return since, until, err
}

// checkHeld returns nil if the result of an --at query contains a hold at that time. Otherwise the
// error states whether the lock was free or the history cannot determine that.
func checkHeld(q *client.HistoryQuery, h *client.History, now time.Time) error {
	subject, at := describeLocks(q), formatLocalTime(q.Since)
	if len(h.Holds) > 0 {
		return nil
	}
	coveredAt := func(t time.Time) bool {
		return len(h.Coverage) == 1 && !h.Coverage[0].From.After(q.Since) && !h.Coverage[0].To.Before(t)
	}
	switch {
	case len(h.Summaries) > 0:
		return fmt.Errorf("no individual record of %s at %s; %s", subject, at, describeSummaries(h.Summaries))
	case q.Since.After(now.Add(time.Minute)):
		return fmt.Errorf("no record of %s at %s; that time is in the future", subject, at)
	case (!q.Since.After(now) && !coveredAt(earlier(q.Until, now))) || h.Truncated:
		return fmt.Errorf("no record of %s at %s; %s", subject, at, describeMissingCoverage(h))
	case len(h.LaterGaps) > 0:
		return fmt.Errorf("no record of %s at %s, but a hold is missing if it ended in the gap from %s",
			subject, at, formatPeriods(h.LaterGaps[:1]))
	case len(q.Ended) > 0:
		return fmt.Errorf("no hold of %s at %s matches --ended", subject, at)
	case len(q.Outcomes) > 0:
		return fmt.Errorf("no hold of %s at %s matches --outcome", subject, at)
	case q.Name == "":
		return fmt.Errorf("no lock%s was held at %s", describeNameFilters(q), at)
	}
	return fmt.Errorf("%s was not held at %s", subject, at)
}

// describeMissingCoverage explains why the history cannot answer an --at query.
func describeMissingCoverage(h *client.History) string {
	switch {
	case h.Truncated:
		return "the result is truncated"
	case len(h.Coverage) > 0:
		return "the history covers only " + formatPeriods(h.Coverage)
	case h.Start.After(h.End):
		return "the history starts at " + formatLocalTime(h.Start)
	}
	return "no responding node was recording then"
}

// describeNoMatch states that the result of q contains no holds, and which period was searched.
func describeNoMatch(q *client.HistoryQuery) string {
	text := "no holds match for " + describeLocks(q)
	if !q.Since.IsZero() {
		text += " since " + formatLocalTime(q.Since)
	}
	if !q.Until.IsZero() {
		text += " until " + formatLocalTime(q.Until)
	}
	if len(q.Ended) > 0 {
		text += " with the given --ended"
	}
	if len(q.Outcomes) > 0 {
		text += " with the given --outcome"
	}
	return text
}

// suggestPrefix returns a hint if name looks like a directory, or if name or prefix has a wildcard.
// Otherwise it returns "". At most one of the arguments is set.
func suggestPrefix(name, prefix string) string {
	prefix, _, hasWildcard := strings.Cut(name+prefix, "*")
	if !hasWildcard && !strings.HasSuffix(name, "/") {
		return ""
	}
	return "names match literally; for a group of locks, use --prefix " + textvalue.ShellQuote(prefix)
}

func describeLocks(q *client.HistoryQuery) string {
	if q.Name != "" {
		return fmt.Sprintf("%q", q.Name)
	}
	return "any lock" + describeNameFilters(q)
}

func describeNameFilters(q *client.HistoryQuery) (text string) {
	if q.Prefix != "" {
		text = fmt.Sprintf(" with prefix %q", q.Prefix)
	}
	if q.Search != "" {
		text += fmt.Sprintf(" whose name contains %q", q.Search)
	}
	return text
}

// describeSummaries returns the number of summarized holds and the period that contains them.
func describeSummaries(summaries []client.HistorySummary) string {
	count, period := 0, summaries[0].Period
	for _, s := range summaries {
		count, period = count+s.Count, client.Period{From: earlier(period.From, s.From), To: s.To}
	}
	return fmt.Sprintf("%s summarized from %s",
		output.Plural(count, "short hold was", "short holds were"), formatPeriods([]client.Period{period}))
}

// formatClient returns a client's identity, plus its host and PID unless the identity contains the
// host. The client of a gateway has no known PID.
func formatClient(info client.Person, origin client.Origin) string {
	if info.Host == "" || strings.Contains(info.Identity, info.Host) {
		return info.Identity
	}
	if info.PID == 0 && (origin.Program == apitypes.RedisProgram || origin.Program == apitypes.KubernetesProgram) {
		return info.Identity + " on " + info.Host
	}
	return fmt.Sprintf("%s on %s, pid %d", info.Identity, info.Host, info.PID)
}
