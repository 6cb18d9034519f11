package main

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/terminal"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func (p *program) whyCommand() *cli.Command {
	return &cli.Command{
		Name:      "why",
		Category:  groupInspect,
		Usage:     "Explain why a lock is not available",
		UsageText: "lockd why NAME [flags]",
		Description: `Explains what a request for the lock would have to wait for: the current
holders, earlier waiters in the queue, the lock-delay that follows a lost lock,
or the period after a restore in which no locks are granted. If the lock has
enough recent history, the command also estimates the wait.

Examples:
lockd why jobs/nightly
lockd why config --shared        # for a reader
lockd why gpu -o json`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "shared", Usage: "Explain a shared (reader) request"},
			&cli.IntFlag{
				Name:        "slots",
				Usage:       "Explain a request for one of `N` slots",
				DefaultText: "the lock's slot count",
			},
		},
		Action: p.action(runWhy),
	}
}

func runWhy(ctx context.Context, c *cmdContext) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		w, err := cl.Explain(ctx, args[0], c.lockOptions()...)
		// If the lock is a semaphore and no mode was chosen, explain a request for a slot.
		if err == nil && w.Obstacle == client.ObstacleKind && !c.flags.IsSet("slots") && !c.flags.IsSet("shared") {
			w, err = cl.Explain(ctx, args[0], client.Slots(w.Lock.Slots))
		}
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(apitypes.NewExplanation(args[0], w))
		}
		_, err = fmt.Fprintln(c.Stdout, output.Sanitize(apitypes.Explain(w)))
		if w.Holds > 0 {
			_, err = fmt.Fprintln(c.Stdout, "expected wait: "+formatEstimate(w))
		}
		if w.Lock.Held+w.Lock.Waiting > 1 && terminal.IsTerminal(c.Stdout) {
			c.Infof("list all holders and waiters with: lockd show %s", args[0])
		}
		return err
	})
}

// formatEstimate describes the expected wait and the number of past holds (Holds) on which the
// estimate is based.
func formatEstimate(w client.Explanation) string {
	if w.Expected == 0 {
		return fmt.Sprintf("unknown; the current hold is longer than any of the last %d", w.Holds)
	}
	return fmt.Sprintf("about %s, based on the last %d holds",
		apitypes.ApproxDuration(w.Expected.Round(time.Second)), w.Holds)
}
