package main

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func (p *program) whyCommand() *cli.Command {
	return &cli.Command{
		Name: "why", Category: groupLook, Usage: "tell why a lock is not granted", UsageText: "lockd why NAME [flags]",
		Description: `Says what would keep a request for the lock waiting if it came now: who
holds it, who is before it in the queue and waits for what, a delay after a hold
that was lost, or a cluster that was restored and grants nothing yet. If the
lock was held often enough lately, it says how long the wait will take.

Examples:
lockd why jobs/nightly
lockd why config --shared        # why a reader waits
lockd why gpu -o json`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "shared", Usage: "of a request to hold it beside others (a reader)"},
			&cli.IntFlag{Name: "slots", Usage: "of a request for one of `N` slots", DefaultText: "as many as the lock has"},
		},
		Action: p.action(why),
	}
}

func why(ctx context.Context, c *call) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
		w, err := cl.Why(ctx, args[0], c.options()...)
		if err == nil && w.Obstacle == client.ObstacleKind && !c.flags.IsSet("slots") && !c.flags.IsSet("shared") {
			w, err = cl.Why(ctx, args[0], client.Slots(w.Lock.Slots))
		}
		if err != nil {
			return err
		}
		if c.json {
			return c.printJSON(apitypes.WhyOf(args[0], w))
		}
		_, err = fmt.Fprintln(c.out, plain(apitypes.Reason(w)))
		if w.Holds > 0 {
			_, err = fmt.Fprintln(c.out, "expected wait: "+expected(w))
		}
		if w.Lock.Held+w.Lock.Waiting > 1 && isTerminal(c.out) {
			c.say("see all of them: lockd show %s", args[0])
		}
		return err
	})
}

// expected tells how long a request will wait, and how one can know.
func expected(w client.Why) string {
	if w.Expected == 0 {
		return fmt.Sprintf("unknown, as it is held for longer than any of the last %d times", w.Holds)
	}
	return fmt.Sprintf("about %s, going by the last %d holds", apitypes.About(w.Expected.Round(time.Second)), w.Holds)
}
