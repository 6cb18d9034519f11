package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
)

const electHelp = `The command runs while this candidate is the leader. When the leadership is
lost, the command is stopped as under "lockd lock" and the candidate campaigns
again, unless --once is set or lockd has received TERM or INT. When the command
exits, the candidate resigns and exits with the command's exit code.

LOCKD_TOKEN is the term: send it with every write. Without a command, lockd
prints each term that it wins and runs until INT or TERM.

Examples:
lockd elect scheduler --value "$(hostname):8080" -- ./scheduler
lockd elect scheduler --once -- ./scheduler
lockd leader scheduler`

func (p *program) electCommand() *cli.Command {
	flags := slices.Concat(waitFlags(), holdFlags(), commandFlags())
	return &cli.Command{
		Name: "elect", Category: groupHold, Usage: "run a command while leading an election",
		UsageText:   "lockd elect NAME [flags] -- COMMAND [ARGUMENT...]\nlockd elect NAME [flags]",
		Description: electHelp,
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "once", Usage: "do not campaign again after a loss; exit code 76"},
			&cli.DurationFlag{Name: "yield-after", Value: 30 * time.Second, Usage: "lead for this `TIME` before a candidate with a higher --priority takes over; 0 never yields"},
		}, flags...),
		Action: p.bare(elect),
	}
}

// elect campaigns and leads, and campaigns again after each loss unless --once is set or TERM or
// INT has arrived.
func elect(ctx context.Context, c *call) error {
	d, err := c.demand()
	if err != nil {
		return err
	}
	d.election, d.yieldAfter = true, c.flags.Duration("yield-after")
	return c.hold(ctx, d, func(ctx context.Context, cl *client.Client, s *client.Session, caught *signals) error {
		for {
			err := c.once(ctx, d, cl, s, caught)
			if f, ok := errors.AsType[*failure](err); !ok || !f.lost || c.terminating || c.flags.Bool("once") {
				return err
			}
			c.say("%v; campaigning again", err)
		}
	})
}
