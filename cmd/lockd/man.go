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
			// Use a new app, because parsing has stored environment values as flag defaults in the
			// current one.
			return help.WriteManPages(args[0], p.app(), version(), date)
		}),
	}
}
