package inspectcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// maxExplainedHolders is the maximum number of holders that "lockd why" describes.
const maxExplainedHolders = 3

func whyCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "why",
		Category:  command.GroupInspect,
		Usage:     "Explain why a lock is not available",
		UsageText: "lockd why NAME [flags]",
		Description: `Explains what a request for the lock would have to wait for: the current
holders, earlier waiters in the queue, the lock-delay that follows a lost lock,
or the period after a restore in which no locks are granted. If the lock has
enough recent history, the command also estimates the wait.

For up to three holders, it shows whether the holder is connected, when its hold
expires, any pending break, and the next step. Holders that appear to be stuck
come first. A hold counts as unusually long after one second and three times the
median of at least three earlier holds, without the time that --at-least added.
The leader of an election is exempt, because it is meant to keep its lock.

For a pool, the command explains a request for any item. A shard is never
unusually long, but is reported if it does not stop when it has to move.

The command also reports a previous run that failed or was interrupted. For a
free lock, it reports a last hold that expired or was broken in the past 24
hours, and lists held Redis keys that add a prefix to NAME.

For a job that has a schedule or needs attention, it shows the status, the last
run, the last success and the last missed period. With -o json, the field "job"
describes every job.

Examples:
lockd why jobs/nightly
lockd why config --shared        # for a reader
lockd why jobs/nightly --stale   # without a leader
lockd why gpu -o json`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "shared", Usage: "Explain a shared (reader) request"},
			&cli.IntFlag{
				Name:        "slots",
				Usage:       "Explain a request for one of `N` slots",
				DefaultText: "the lock's slot count",
			},
			staleFlag(),
		},
		Action: action(p, runWhy),
	}
}

func runWhy(ctx context.Context, c *cmdContext) error {
	name, err := c.nameArg()
	if err != nil {
		return err
	}
	switch slots := c.Flags.Int("slots"); {
	case slots < 0:
		return c.UsageErrorf("invalid --slots %d: must be at least 1", slots)
	case slots > 0 && c.Flags.Bool("shared"):
		return c.UsageErrorf("--shared and --slots are mutually exclusive")
	}
	return c.queryWithStaleHint(ctx, func(ctx context.Context, cl *client.Client) error {
		explain := cl.Explain
		if c.Flags.Bool("stale") {
			explain = cl.ExplainStale
		}
		w, err := explain(ctx, name, command.LockOptions(c.Flags)...)
		// If no mode was chosen, explain the request that fits the lock: one for an item or a slot.
		switch {
		case err != nil || w.Obstacle != client.ObstacleKind || c.Flags.IsSet("slots") || c.Flags.IsSet("shared"):
		case w.Lock.Pool != nil:
			return c.printExplanation(apitypes.ForAnyItem(w), jobRow{}, lockview.Shard{})
		default:
			w, err = explain(ctx, name, client.Slots(w.Lock.Slots))
			if err == nil && !c.JSON && w.Obstacle == client.ObstacleNone && w.Lock.Slots > 0 {
				return c.printAvailableSemaphore(ctx, cl, w)
			}
		}
		if err != nil {
			return err
		}
		err = c.printExplanation(w, c.lookUpJob(ctx, cl, name), c.lookUpShard(ctx, cl, w.Lock))
		if err != nil || c.JSON || w.Obstacle != client.ObstacleNone || w.Lock.Held > 0 {
			return err
		}
		if err := c.printPrefixedKeys(ctx, cl, name); err != nil {
			return err
		}
		return c.printPreviousHold(ctx, cl, name)
	})
}

// printPreviousHold refers to the history if the previous hold of a free lock did not end well.
func (c *cmdContext) printPreviousHold(ctx context.Context, cl *client.Client, name string) error {
	_, err := fmt.Fprint(c.Stdout, output.Paragraph(lookUpPreviousHold(ctx, cl, name)))
	return err
}

// queryWithStaleHint is like Query, for a command with the flag --stale. If the query fails because
// no leader is reachable, the error suggests that flag.
func (c *cmdContext) queryWithStaleHint(ctx context.Context, f func(context.Context, *client.Client) error) error {
	err := c.Query(ctx, f)
	if err == nil || c.Flags.Bool("stale") {
		return err
	}
	err = c.DiagnoseError(ctx, err)
	code, hint := exit.Status(err)
	if !strings.Contains(hint, diagnose.NoLeader.Remedy) && !strings.Contains(hint, diagnose.Isolated.Remedy) {
		return err
	}
	return &exit.Error{Code: code, Err: err, Hint: hint + "\nto read the lock's last known state, add --stale"}
}

// printExplanation prints the result of "lockd why". Scripts can rely on the first line, and on the
// expected wait in the second, so those lines are wrapped only on a terminal.
func (c *cmdContext) printExplanation(e client.Explanation, job jobRow, shard lockview.Shard) error {
	if c.JSON {
		out := struct {
			apitypes.Explanation
			Job apitypes.Job `json:"job,omitzero"`
		}{Explanation: apitypes.NewExplanation(e.Lock.Name, e)}
		if job.Name != "" {
			out.Job = apitypes.NewJob(job.Job)
		}
		return c.PrintJSON(out)
	}
	text, width := output.Sanitize(apitypes.Explain(e)), c.TextWidth()
	if output.IsTerminal(c.Stdout) {
		text = output.WrapText(text, width)
	}
	text += "\n"
	if e.Lock.Pool != nil {
		_, err := fmt.Fprint(c.Stdout, text, formatPoolAdvice(*e.Lock.Pool, width))
		return err
	}
	isElection := len(e.Lock.Holders) == 1 && classifyHolder(e, job, e.Lock.Holders[0]) == holderLeader
	if e.Holds > 0 && !isElection {
		text += "expected wait: " + lockview.FormatEstimate(e) + "\n"
	}
	text += job.formatStatus(width)
	switch {
	case e.Obstacle == client.ObstacleQueue && len(e.Lock.Waiters) > 0:
		text += "\n" + lockview.FormatWaiterDetails(e.Lock.Waiters[0], 1, width)
		if slices.ContainsFunc(e.Lock.Holders, func(h client.Holder) bool { return blocksOwnSession(e.Lock, h) }) {
			text += formatBlockers(e, job, shard, width)
		}
	case e.Obstacle != client.ObstacleNone && e.Obstacle != client.ObstacleRestore && len(e.Lock.Holders) > 0:
		text += formatBlockers(e, job, shard, width)
	}
	if e.Obstacle != client.ObstacleNone || e.Lock.Held > 0 { // see printPreviousHold for a free lock
		text += output.Paragraph(lockview.DescribeUnfinishedRun(e.Lock))
	}
	if _, err := fmt.Fprint(c.Stdout, text); err != nil {
		return err
	}
	if e.Lock.Held+e.Lock.Waiting > 1 && output.IsTerminal(c.Stdout) {
		c.Infof("list all holders and waiters with: lockd show %s", textvalue.ShellQuote(e.Lock.Name))
	}
	return nil
}

// formatBlockers describes the holders that are most likely to be stuck, each with the next step.
func formatBlockers(e client.Explanation, job jobRow, shard lockview.Shard, width int) string {
	holders := slices.Clone(e.Lock.Holders)
	slices.SortStableFunc(holders, func(a, b client.Holder) int {
		return cmp.Compare(classifyHolder(e, job, a), classifyHolder(e, job, b))
	})
	holders = holders[:min(len(holders), maxExplainedHolders)]
	var b strings.Builder
	for _, h := range holders {
		details := lockview.DetailBlock{Width: width}
		if h.Retained == client.EndUnknown {
			details.Add("held for", textvalue.ApproxDuration(h.Since))
			details.Add("history", formatTypicalHold(e, h))
		}
		advice, command := advise(e, job, h)
		if shard.Pool != "" && classifyHolder(e, job, h) == holderLeader {
			advice, command = adviseOnShard(e.Lock.Name, shard, h)
		}
		fmt.Fprintf(&b, "\n%s%s\n%s\n",
			lockview.FormatHolderDetails(h, shard, width), details.Text.String(), output.WrapText(advice, width))
		if command != "" {
			fmt.Fprintf(&b, "  %s\n", output.Sanitize(command))
		}
	}
	if more := e.Lock.Held - len(holders); more > 0 {
		fmt.Fprintf(&b, "\n%s not shown\n", output.Plural(more, "more holder is", "more holders are"))
	}
	return b.String()
}
