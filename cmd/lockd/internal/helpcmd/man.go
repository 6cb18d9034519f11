package helpcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/help"
	"github.com/lockd/lockd/internal/buildinfo"
)

// Man returns the command "lockd man".
func Man(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "man", Category: command.GroupOther, Usage: "Generate man pages", UsageText: "lockd man DIRECTORY",
		Description: `Writes one man page for each command into DIRECTORY.

Examples:
lockd man ~/.local/share/man/man1    # then: man lockd-lock`,
		Action: p.Action(func(_ context.Context, c *command.Context) error {
			args, err := c.Args("DIRECTORY")
			if err != nil {
				return err
			}
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("create man page directory: %w", err)
			}
			date := cmp.Or(buildinfo.Read().CommitTime, time.Now()).Format(time.DateOnly)
			// Build a new cli.App. In the running one, parsing has replaced the flag defaults with
			// values from the environment, which must not appear in the pages.
			return help.WriteManPages(args[0], p.App(), p.Version, date)
		}),
	}
}
