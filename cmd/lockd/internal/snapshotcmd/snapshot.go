package snapshotcmd

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
)

// Snapshot returns the command "lockd snapshot".
func Snapshot(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:        "snapshot",
		Category:    command.GroupCluster,
		Usage:       "Back up, inspect and restore the cluster state",
		UsageText:   "lockd snapshot COMMAND",
		Description: "Examples:\nlockd snapshot save lockd.snap\nlockd snapshot inspect lockd.snap",
		Subcommands: []*cli.Command{
			saveCommand(p), inspectCommand(p), restoreCommand(p),
		},
	}
}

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
