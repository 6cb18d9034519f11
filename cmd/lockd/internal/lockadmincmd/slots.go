package lockadmincmd

import (
	"context"
	"errors"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Slots returns the command "lockd slots".
func Slots(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "slots",
		Category:  command.GroupLockAdmin,
		Usage:     "Change the number of slots of a semaphore",
		UsageText: "lockd slots NAME NUMBER\nlockd slots NAME reset",
		Description: `Resizes a semaphore while it is in use. The new size overrides the --slots value
of all clients. If you reduce the size, the current holders keep their slots,
and waiters must wait until the number of held slots is below the new size.

"reset" removes the override. The --slots value of the clients applies again
once the lock has no holders or waiters.

Examples:
lockd slots gpu 6
lockd slots gpu reset`,
		Action: p.Action(runSlots),
	}
}

func runSlots(ctx context.Context, c *command.Context) error {
	args, err := c.Args("NAME", "NUMBER")
	if err != nil {
		return err
	}
	if err := c.CheckLockNames(args[0]); err != nil {
		return err
	}
	slots := 0
	if !strings.EqualFold(args[1], "reset") {
		n, err := textvalue.ParseCount(args[1])
		slots = int(n)
		if err != nil || slots < 1 || int64(slots) != n {
			return c.UsageErrorf("invalid NUMBER %q (use a positive integer or \"reset\")", args[1])
		}
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		err := cl.SetSlots(ctx, args[0], slots)
		switch {
		case slots == 0 && errors.Is(err, client.ErrNotHeld):
			c.Infof("%q has no slot override to reset", args[0])
			return nil
		case err != nil:
			return err
		case slots == 0:
			c.Infof("reset the slots of %q; the --slots value of the clients applies once the lock is idle", args[0])
		default:
			c.Infof("%q now has %d slots", args[0], slots)
		}
		return nil
	})
}
