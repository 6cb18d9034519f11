package inspectcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
)

func showCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "show",
		Category:  command.GroupInspect,
		Usage:     "Show the holders and waiters of a lock",
		UsageText: "lockd show NAME [flags]",
		Description: `Prints a table of the holders and a table of the waiters, followed by the
liveness, program, account, session and trace ID of each. Reports if the
previous run failed or was interrupted. The holders of a pool are its members.

Examples:
lockd show jobs/nightly
lockd show jobs/nightly -o json`,
		Flags: []cli.Flag{staleFlag()},
		Action: action(p, func(ctx context.Context, c *cmdContext) error {
			name, err := c.nameArg()
			if err != nil {
				return err
			}
			return c.queryWithStaleHint(ctx, func(ctx context.Context, cl *client.Client) error {
				options := append(c.readOptions(), client.Limit(lockview.MaxListed), client.WithLiveness())
				info, err := cl.Get(ctx, name, options...)
				if errors.Is(err, client.ErrNotFound) {
					ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
					defer cancel()
					return &exit.Error{
						Code: exit.Failure, Err: fmt.Errorf("%q has no holders or waiters", name),
						Hint: lookUpPreviousHold(ctx, cl, name),
					}
				}
				if err != nil {
					return err
				}
				return lockview.PrintShard(&c.Printer, info, c.lookUpShard(ctx, cl, info))
			})
		}),
	}
}
