package main

import (
	"context"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
)

// A jobRow is the entry of a lock in the job table. It is zero for a lock that is not a job.
type jobRow struct {
	client.Job
	now time.Time // see client.JobTable
}

// lookUpJob returns the job of a lock. It returns the zero value if the query fails or is slow.
func (c *cmdContext) lookUpJob(ctx context.Context, cl *client.Client, name string) jobRow {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	table, _ := cl.Jobs(ctx, name, c.readOptions()...)
	if len(table.Jobs) == 0 || table.Jobs[0].Name != name { // a name sorts before its extensions
		return jobRow{}
	}
	return jobRow{table.Jobs[0], table.Now}
}

// isHung reports whether h is the current run of a hung job.
func (j jobRow) isHung(h client.Holder) bool {
	return j.Status == client.JobHung && j.Running != nil && j.Running.Token == h.Token
}

// formatFailure returns a paragraph about a failing job, and otherwise "".
func (j jobRow) formatFailure(width int) string {
	if !j.Status.Failing() {
		return ""
	}
	details := detailBlock{width: width}
	if run := j.Last; run != nil && run.Result.Outcome != client.OutcomeUnknown {
		result := describeResultWithMessage(run.Result)
		if !run.Ended.IsZero() {
			result += " (" + formatAgo(run.Ended, j.now) + ")"
		}
		details.add("last run", result)
	}
	details.add("success", j.formatPast(j.LastSuccess))
	if !j.Due.IsZero() && j.now.After(j.Due) {
		details.add("due", j.formatPast(j.Due))
	}
	text := fmt.Sprintf("\njob status: %s\n%s", j.Status, details.text.String())
	if j.Status == client.JobOverdue && j.Running == nil {
		text += paragraph("Check the job's scheduler. If the job is retired, run:\n  " +
			output.Sanitize(formatCommand("jobs forget", j.Name)))
	}
	return text
}

func (j jobRow) formatPast(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return formatLocalTime(t) + " (" + formatAgo(t, j.now) + ")"
}
