package inspectcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const jobsHelp = `Lists the jobs that you may see. A lock becomes a job when it is requested with
--every or --expect-every, or when its name matches the nodes' --job-prefixes.

A job needs attention if its STATUS is failed, interrupted, overdue, missed or
hung. The other statuses are succeeded, running, unknown and unmonitored. The
exit code does not depend on the statuses.

EVERY is the schedule or the interval. LAST MISSED is the end of the last period
without a success, and appears only if a listed job has one. LAST RUN, HOST and
RESULT describe the last run that ended, and HOLDER the run in progress. A
terminal narrower than 120 columns shows only one run, in DETAIL.

Examples:
lockd jobs
lockd jobs --failing
lockd jobs jobs/db/ -o json
lockd jobs forget jobs/old-report`

const jobsForgetHelp = `Removes jobs from the job table, which ends their alerts. The locks and their
history are not affected. A job returns with its next run, so first remove it
from its scheduler.

The cluster also forgets which period has succeeded or used up its attempts, so
the next request runs the job again. Use this for a deliberate repeat.

Examples:
lockd jobs forget jobs/old-report`

func jobsCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "jobs",
		Category:  command.GroupInspect,
		Usage:     "List jobs with their status and last run",
		UsageText: "lockd jobs [PREFIX] [flags]",
		ArgsUsage: cmdline.ArgumentOrCommand,
		Flags: []cli.Flag{
			prefixFlag(),
			&cli.BoolFlag{Name: "failing", Usage: "Show only the jobs that need attention"},
			staleFlag(),
		},
		Description: jobsHelp,
		Action:      action(p, runJobs),
		Subcommands: []*cli.Command{{
			Name:        "forget",
			Usage:       "Retire jobs, or let them run again in this period",
			UsageText:   "lockd jobs forget NAME...",
			Description: jobsForgetHelp,
			Action:      action(p, runJobsForget),
		}},
	}
}

func runJobs(ctx context.Context, c *cmdContext) error {
	if args := c.PositionalArgs(); len(args) > 1 {
		return c.UsageErrorf("unexpected argument %q: use lockd jobs [PREFIX] or lockd jobs forget NAME", args[1])
	}
	prefix, err := c.listPrefix()
	if err != nil {
		return err
	}
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		table, err := cl.Jobs(ctx, prefix, append(c.readOptions(), client.PageTimeout(c.Timeout()))...)
		if err != nil {
			return err
		}
		if err := c.printJobs(table, prefix); err != nil {
			return err
		}
		if table.Full {
			c.Warn(apitypes.JobTableFullWarning + "; " + apitypes.JobTableFullHint)
		}
		return nil
	})
}

func (c *cmdContext) printJobs(table client.JobTable, prefix string) error {
	onlyFailing, total := c.Flags.Bool("failing"), len(table.Jobs)
	if c.JSON {
		return c.PrintJSON(apitypes.NewJobTable(table, apitypes.JobFilter{OnlyFailing: onlyFailing}))
	}
	if onlyFailing {
		table.Jobs = slices.DeleteFunc(table.Jobs, func(job client.Job) bool { return !job.Status.Failing() })
	}
	switch {
	case len(table.Jobs) > 0:
		return c.printJobTable(table)
	case total > 0:
		c.Infof("no job needs attention (%d checked)", total)
	case prefix != "":
		c.Infof("no job's name starts with %q; list all jobs with: lockd jobs", prefix)
	default:
		c.Infof("no jobs; create one with: lockd lock NAME --every '0 3 * * * UTC' -- COMMAND")
	}
	return nil
}

func (c *cmdContext) printJobTable(table client.JobTable) error {
	isNarrow := c.isNarrowTerminal()
	hasMissed := func(job client.Job) bool { return !job.Missed.IsZero() }
	showsMissed := !isNarrow && slices.ContainsFunc(table.Jobs, hasMissed)
	columns := []string{"name", "STATUS", "EVERY", "LAST SUCCESS"}
	if showsMissed {
		columns = append(columns, "LAST MISSED")
	}
	if isNarrow {
		columns = append(columns, "detail")
	} else {
		columns = append(columns, "holder", "LAST RUN", "host", "result")
	}
	l := c.NewList(columns...)
	for _, job := range table.Jobs {
		row := []string{job.Name, job.Status.String(), formatEvery(job), formatAgo(job.LastSuccess, table.Now)}
		if showsMissed {
			row = append(row, formatAgo(job.Missed, table.Now))
		}
		if err := l.Add(nil, append(row, c.runCells(job, table.Now, isNarrow)...)...); err != nil {
			return err
		}
	}
	return l.Flush()
}

// formatEvery returns the cell for the schedule or the interval of a job.
func formatEvery(job client.Job) string {
	if job.Schedule == "" && job.Interval != 0 {
		return textvalue.FormatDuration(job.Interval)
	}
	return output.OrDash(job.Schedule)
}

// runCells returns the cells that describe the runs of a job. A narrow table has only one.
func (c *cmdContext) runCells(job client.Job, now time.Time, isNarrow bool) []string {
	holder, ended, host, result := "-", "-", "-", "-"
	if run := job.Running; run != nil {
		holder = formatClient(run.Holder, run.Origin) + " for " + textvalue.ApproxDuration(run.Duration)
	}
	if run := job.Last; run != nil {
		ended, result = formatAgo(run.Ended, now), c.describeRunResult(run.Result, job.Status)
		host = output.OrDash(cmp.Or(run.Holder.Host, run.Holder.Identity))
	}
	switch {
	case !isNarrow:
		return []string{holder, ended, host, result}
	case job.Running != nil:
		return []string{"held by " + holder}
	case job.Status == client.JobOverdue:
		return []string{"was due " + formatAgo(job.Due, now)}
	case job.Status == client.JobMissed:
		return []string{"period ended " + formatAgo(job.Missed, now)}
	}
	return []string{host + ": " + strings.TrimPrefix(result, job.Status.String()+", ")}
}

// formatAgo returns a cell such as "3h5m ago", or a dash for the zero time.
func formatAgo(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return textvalue.ApproxDuration(max(now.Sub(t), 0).Round(time.Second)) + " ago"
}

// describeRunResult returns the cell for the result of a run. A terminal truncates long cells, so
// it gets only the message if the status states the outcome.
func (c *cmdContext) describeRunResult(r client.Result, status client.JobStatus) string {
	if r.Message != "" && output.IsTerminal(c.Stdout) && r.Outcome.String() == status.String() {
		return strconv.Quote(r.Message)
	}
	return describeResultWithMessage(r)
}

// describeResultWithMessage returns a phrase such as `failed, exit code 3: "disk full"`. It omits
// an empty message.
func describeResultWithMessage(r client.Result) string {
	if r.Message == "" {
		return apitypes.DescribeResult(r)
	}
	return apitypes.DescribeResult(r) + ": " + strconv.Quote(r.Message)
}

func runJobsForget(ctx context.Context, c *cmdContext) error {
	if c.Flags.IsSet("prefix") {
		return c.UsageErrorf("--prefix does not apply to forget; give the full name of each job")
	}
	names, err := c.ArgList("NAME")
	if err != nil {
		return err
	}
	if err := c.CheckLockNames(names...); err != nil {
		return err
	}
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		forgotten, err := c.forgetJobs(ctx, cl, names)
		if c.JSON && len(forgotten) > 0 {
			return errors.Join(err, c.PrintJSON(apitypes.ForgottenJobs{Names: forgotten}))
		}
		return err
	})
}

// forgetJobs continues after a name that is not a job, so that an interrupted command can be
// repeated.
func (c *cmdContext) forgetJobs(ctx context.Context, cl *client.Client, names []string) ([]string, error) {
	var forgotten, unknown []string
	for _, name := range names {
		requestCtx, cancel := context.WithTimeout(ctx, c.Timeout())
		err := cl.ForgetJob(requestCtx, name)
		cancel()
		switch {
		case errors.Is(err, client.ErrNotFound):
			unknown = append(unknown, name)
		case err != nil:
			return forgotten, err
		default:
			forgotten = append(forgotten, name)
			c.Infof("forgot job %q", name)
		}
	}
	if len(unknown) > 0 {
		return forgotten, &exit.Error{
			Code: exit.Failure, Err: fmt.Errorf("no such job: %s", apitypes.QuoteList(unknown)),
			Hint: "list the jobs with lockd jobs",
		}
	}
	return forgotten, nil
}
