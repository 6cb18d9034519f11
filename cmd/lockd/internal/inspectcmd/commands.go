package inspectcmd

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
)

// Commands returns the commands of this package, in the order of the help.
func Commands(p *command.Program) []*cli.Command {
	return []*cli.Command{
		lsCommand(p), showCommand(p), whyCommand(p), watchCommand(p), jobsCommand(p), historyCommand(p),
		topCommand(p), leaderCommand(p), checkTokenCommand(p), sessionCommand(p), poolCommand(p),
	}
}

// A cmdContext is the context of a running command that this package defines.
type cmdContext struct{ *command.Context }

// action is like [command.Program.Action], for a command of this package.
func action(p *command.Program, run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return p.Action(func(ctx context.Context, c *command.Context) error {
		return run(ctx, &cmdContext{c})
	})
}

// nameArg returns the only argument of a command, which is the name of a lock or a pool.
func (c *cmdContext) nameArg() (string, error) {
	args, err := c.Args("NAME")
	if err != nil {
		return "", err
	}
	return args[0], c.CheckLockNames(args[0])
}
