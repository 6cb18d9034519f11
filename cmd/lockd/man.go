package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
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
			// Use a new app, because parsing has stored environment values as flag defaults in the
			// current one.
			return writeManPages(args[0], p.app(), nil)
		}),
	}
}

// WriteManPages writes a man page for the program and for each visible command into dir. The
// version and the date (YYYY-MM-DD) appear in the page footers.
func writeManPages(dir string, app *cli.App, path []string) error {
	h := helpOf(app, path)
	if err := os.WriteFile(filepath.Join(dir, manName(path)+".1"), []byte(formatManPage(h, path)), 0o644); err != nil {
		return fmt.Errorf("write man page: %w", err)
	}
	for _, c := range h.commands {
		if err := writeManPages(dir, app, append(slices.Clone(path), c.term)); err != nil {
			return err
		}
	}
	return nil
}

func manName(path []string) string { return strings.Join(append([]string{"lockd"}, path...), "-") }

// formatManPage formats a page with the man(7) macros.
func formatManPage(h commandHelp, path []string) string {
	var b strings.Builder
	name := manName(path)
	date, _, _ := strings.Cut(orElse(buildSetting(buildInfo(), "vcs.time"), time.Now().Format(time.RFC3339)), "T")
	fmt.Fprintf(&b, ".TH %s 1 %s \"lockd %s\" \"lockd manual\"\n.nh\n.ad l\n", strings.ToUpper(name), date, version())
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", name, roff(h.summary))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.nf\n%s\n.fi\n", roff(h.usage))
	if h.description != "" {
		fmt.Fprintf(&b, ".SH DESCRIPTION\n%s\n", strings.ReplaceAll(roff(h.description), "\n\n", "\n.PP\n"))
	}
	writeManList(&b, "COMMANDS", h.commands)
	writeManList(&b, "OPTIONS", h.flags)
	fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(h.examples))
	var related []string
	for i := range path {
		related = append(related, manName(path[:i]))
	}
	for _, c := range h.commands {
		related = append(related, name+"-"+c.term)
	}
	fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", strings.ReplaceAll(strings.Join(related, " (1),\n.BR "), "-", `\-`))
	return b.String()
}

func writeManList(b *strings.Builder, title string, items []helpItem) {
	for i, item := range items {
		if i == 0 {
			fmt.Fprintf(b, ".SH %s\n", title)
		}
		if item.category != "" && startsCategory(items, i) {
			fmt.Fprintf(b, ".SS %s\n", roff(item.category))
		}
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", roff(item.term), roff(item.text))
	}
}

// escapeRoff escapes characters that roff would interpret, or would replace with typographic
// variants that break shell examples.
func roff(text string) string {
	escape := strings.NewReplacer(
		`\`,
		`\e`,
		"-",
		`\-`,
		"'",
		`\(aq`,
		"`",
		`\(ga`,
		"~",
		`\(ti`,
		"^",
		`\(ha`,
		"\n.",
		"\n\\&.",
	)
	return escape.Replace("\n" + text)[1:]
}
