package inspectcmd

import (
	"context"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
)

// A jobRow is the entry of a lock in the job table. It is zero for a lock that is not a job.
type jobRow struct {
	client.Job
	now time.Time // see client.JobTable
}

// lookUpJob returns the job of a lock. It returns the zero value if the query fails.
func (c *cmdContext) lookUpJob(ctx context.Context, cl *client.Client, name string) jobRow {
	table, _ := cl.Job(ctx, name, c.readOptions()...)
	if len(table.Jobs) == 0 {
		return jobRow{}
	}
	return jobRow{table.Jobs[0], table.Now}
}

// isHung reports whether h is the current run of a hung job.
func (j jobRow) isHung(h client.Holder) bool {
	return j.Status == client.JobHung && j.Running != nil && j.Running.Token == h.Token
}

// formatStatus returns a paragraph about a job that is failing or has a schedule, and otherwise "".
// The schedule explains why a run is skipped although the lock is free.
func (j jobRow) formatStatus(width int) string {
	if !j.Status.Failing() && j.Schedule == "" {
		return ""
	}
	details := lockview.DetailBlock{Width: width}
	if j.Schedule != "" {
		details.Add("schedule", j.Schedule)
	}
	if run := j.Last; run != nil && run.Result.Outcome != client.OutcomeUnknown {
		result := describeResultWithMessage(run.Result)
		if !run.Ended.IsZero() {
			result += " (" + formatAgo(run.Ended, j.now) + ")"
		}
		details.Add("last run", result)
	}
	details.Add("success", j.formatPast(j.LastSuccess))
	if !j.Missed.IsZero() {
		details.Add("missed", "the period until "+j.formatPast(j.Missed))
	}
	if !j.Due.IsZero() && j.now.After(j.Due) {
		details.Add("due", j.formatPast(j.Due))
	}
	text := fmt.Sprintf("\njob status: %s\n%s", j.Status, details.Text.String())
	isLate := j.Status == client.JobOverdue || j.Status == client.JobMissed
	if isLate && j.Running == nil {
		text += output.Paragraph("Check the job's scheduler. If the job is retired, run:\n  " +
			output.Sanitize(output.FormatCommand("jobs forget", j.Name)))
	}
	return text
}

func (j jobRow) formatPast(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return formatLocalTime(t) + " (" + formatAgo(t, j.now) + ")"
}
