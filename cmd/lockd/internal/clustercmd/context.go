package clustercmd

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
)

// A cmdContext is the context of a running command that this package defines.
type cmdContext struct {
	*command.Context
	admin *adminclient.Client
}

// action is like [command.Program.Action], for a command of this package.
func action(p *command.Program, run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return p.Action(func(ctx context.Context, c *command.Context) error {
		return run(ctx, &cmdContext{Context: c, admin: c.NewAdminClient()})
	})
}
