package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/terminal"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const jobsHelp = `Lists the jobs that you may see. A lock becomes a job when it is requested with
--expect-every, or when its name matches the nodes' --job-prefixes.

A job needs attention if its STATUS is failed, interrupted, overdue or hung. The
other statuses are succeeded, running, unknown and unmonitored. The exit code
does not depend on the statuses.

LAST RUN, HOST and RESULT describe the last run that ended, and HOLDER the run
in progress. A terminal narrower than 120 columns shows only one run, in DETAIL.

Examples:
lockd jobs
lockd jobs jobs/db/ -o json
lockd jobs forget jobs/old-report`

const jobsForgetHelp = `Removes jobs from the job table, which ends their alerts. The locks and their
history are not affected. A job returns with its next run, so first remove it
from its scheduler.

Examples:
lockd jobs forget jobs/old-report`

func (p *program) jobsCommand() *cli.Command {
	return &cli.Command{
		Name:        "jobs",
		Category:    groupInspect,
		Usage:       "List jobs with their status and last run",
		UsageText:   "lockd jobs [PREFIX] [flags]",
		ArgsUsage:   cmdline.ArgumentOrCommand,
		Flags:       []cli.Flag{prefixFlag(), staleFlag()},
		Description: jobsHelp,
		Action:      p.action(runJobs),
		Subcommands: []*cli.Command{{
			Name:        "forget",
			Usage:       "Stop monitoring retired jobs",
			UsageText:   "lockd jobs forget NAME...",
			Description: jobsForgetHelp,
			Action:      p.action(runJobsForget),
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
			c.Warn("the job table is full, so some jobs may not be monitored; " + apitypes.JobTableFullHint)
		}
		return nil
	})
}

func (c *cmdContext) printJobs(table client.JobTable, prefix string) error {
	switch {
	case c.JSON:
		return c.PrintJSON(apitypes.NewJobTable(table))
	case len(table.Jobs) > 0:
		return c.printJobTable(table)
	case prefix != "":
		c.Infof("no job's name starts with %q; list all jobs with: lockd jobs", prefix)
	default:
		c.Infof("no jobs; create one with: lockd lock NAME --expect-every 24h -- COMMAND")
	}
	return nil
}

func (c *cmdContext) printJobTable(table client.JobTable) error {
	isNarrow := c.isNarrowTerminal()
	l := c.NewList("name", "STATUS", "EVERY", "LAST SUCCESS", "holder", "LAST RUN", "host", "result")
	if isNarrow {
		l = c.NewList("name", "STATUS", "EVERY", "LAST SUCCESS", "detail")
	}
	for _, job := range table.Jobs {
		every, holder, ended, host, result := "-", "-", "-", "-", "-"
		if job.Interval != 0 {
			every = apitypes.FormatDuration(job.Interval)
		}
		if run := job.Running; run != nil {
			holder = formatClient(run.Holder, run.Origin) + " for " + apitypes.ApproxDuration(run.Duration)
		}
		if run := job.Last; run != nil {
			ended, result = formatAgo(run.Ended, table.Now), c.describeRunResult(run.Result, job.Status)
			host = output.OrDash(cmp.Or(run.Holder.Host, run.Holder.Identity))
		}
		row := []string{job.Name, job.Status.String(), every, formatAgo(job.LastSuccess, table.Now)}
		switch {
		case !isNarrow:
			row = append(row, holder, ended, host, result)
		case job.Running != nil:
			row = append(row, "held by "+holder)
		case job.Status == client.JobOverdue:
			row = append(row, "was due "+formatAgo(job.Due, table.Now))
		default:
			row = append(row, host+": "+strings.TrimPrefix(result, job.Status.String()+", "))
		}
		if err := l.Add(nil, row...); err != nil {
			return err
		}
	}
	return l.Flush()
}

// formatAgo returns a cell such as "3h5m ago", or a dash for the zero time.
func formatAgo(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return apitypes.ApproxDuration(max(now.Sub(t), 0).Round(time.Second)) + " ago"
}

// describeRunResult returns the cell for the result of a run. A terminal truncates long cells, so
// it gets only the message if the status states the outcome.
func (c *cmdContext) describeRunResult(r client.Result, status client.JobStatus) string {
	if r.Message != "" && terminal.IsTerminal(c.Stdout) && r.Outcome.String() == status.String() {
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
