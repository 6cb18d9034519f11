package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/help"
)

func (p *program) manCommand() *cli.Command {
	return &cli.Command{
		Name: "man", Category: groupOther, Usage: "Generate man pages", UsageText: "lockd man DIRECTORY",
		Description: `Writes one man page for each command into DIRECTORY.

Examples:
lockd man ~/.local/share/man/man1    # then: man lockd-lock`,
		Action: p.action(func(_ context.Context, c *cmdContext) error {
			args, err := c.args("DIRECTORY")
			if err != nil {
				return err
			}
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("create man page directory: %w", err)
			}
			date, _, _ := strings.Cut(cmp.Or(buildSetting(buildInfo(), "vcs.time"), time.Now().Format(time.RFC3339)),
				"T")
			// Build a new cli.App. In the running one, parsing has replaced the flag defaults with
			// values from the environment, which must not appear in the pages.
			return help.WriteManPages(args[0], p.app(), version(), date)
		}),
	}
}
