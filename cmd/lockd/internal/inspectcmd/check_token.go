package inspectcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

func checkTokenCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "check-token",
		Category:  command.GroupInspect,
		Usage:     "Check whether a fencing token is still valid",
		UsageText: "lockd check-token NAME TOKEN",
		Description: `Prints "valid", "stale" (another client holds the lock) or "free" (the lock is
not held, or only for the minimum hold time of a finished job). Exits with 0 if
the token is valid, and with 1 otherwise. The lock can be lost right after the
check, so the resource must still check the token of each write.

Examples:
lockd check-token jobs/nightly "$LOCKD_TOKEN" || exit`,
		Action: action(p, runCheckToken),
	}
}

func runCheckToken(ctx context.Context, c *cmdContext) error {
	args, err := c.Args("NAME", "TOKEN")
	if err != nil {
		return err
	}
	if err := c.CheckLockNames(args[0]); err != nil {
		return err
	}
	token, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return c.UsageErrorf("invalid token %q: must be a number", args[1])
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		check, err := cl.CheckToken(ctx, args[0], token)
		if command.IsEmbargo(err) {
			return &exit.Error{
				Code: exit.Unavailable, Hint: "its holder can confirm it by renewing it, once the embargo has ended",
				Err: errors.New("the token belongs to a restored lease, which may have ended after the backup"),
			}
		}
		if err != nil {
			return err
		}
		if c.JSON {
			err = c.PrintJSON(apitypes.NewCheck(client.NamedToken{Name: args[0], Token: token}, check))
		} else {
			_, err = fmt.Fprintln(c.Stdout, check.Validity)
		}
		if err == nil && check.Validity != client.TokenValid {
			info := lookUpLock(ctx, cl, args[0], client.Limit(lockview.MaxListed))
			if info.Pool != nil {
				c.Infof("%s", lockview.ItemHint(args[0]))
			}
			for _, h := range info.Holders {
				if h.Token == token && h.Retained != client.EndUnknown {
					c.Infof("%s; a token is not valid during the rest of the minimum hold", describeFinished(h))
				}
			}
			return &exit.Error{Code: exit.Failure}
		}
		return err
	})
}
