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
		Name: "man", Category: groupOther, Usage: "write the man pages into a directory", UsageText: "lockd man DIRECTORY",
		Description: "Writes one page for each command, with the text of its help.\n\nExamples:\nlockd man ~/.local/share/man/man1    # then: man lockd-lock",
		Action: p.action(func(_ context.Context, c *call) error {
			args, err := c.args("DIRECTORY")
			if err != nil {
				return err
			}
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("create the directory for man pages: %w", err)
			}
			return writeManPages(args[0], p.app(), nil) // a new app: parsing has put the environment into the flags of this one
		}),
	}
}

// writeManPages writes the page of the command at the end of a path, and those of the commands below it.
func writeManPages(dir string, app *cli.App, path []string) error {
	h := helpOf(app, path)
	if err := os.WriteFile(filepath.Join(dir, manName(path)+".1"), []byte(manPage(h, path)), 0o644); err != nil {
		return fmt.Errorf("write a man page: %w", err)
	}
	for _, c := range h.commands {
		if err := writeManPages(dir, app, append(slices.Clone(path), c.term)); err != nil {
			return err
		}
	}
	return nil
}

func manName(path []string) string { return strings.Join(append([]string{"lockd"}, path...), "-") }

// manPage formats a help in the language of man(7).
func manPage(h commandHelp, path []string) string {
	var page strings.Builder
	name := manName(path)
	date, _, _ := strings.Cut(orElse(buildSetting(buildInfo(), "vcs.time"), time.Now().Format(time.RFC3339)), "T")
	fmt.Fprintf(&page, ".TH %s 1 %s \"lockd %s\" \"lockd manual\"\n.nh\n.ad l\n", strings.ToUpper(name), date, version())
	fmt.Fprintf(&page, ".SH NAME\n%s \\- %s\n", name, roff(h.summary))
	fmt.Fprintf(&page, ".SH SYNOPSIS\n.nf\n%s\n.fi\n", roff(h.usage))
	if h.description != "" {
		fmt.Fprintf(&page, ".SH DESCRIPTION\n%s\n", strings.ReplaceAll(roff(h.description), "\n\n", "\n.PP\n"))
	}
	manList(&page, "COMMANDS", h.commands)
	manList(&page, "OPTIONS", h.flags)
	fmt.Fprintf(&page, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(h.examples))
	var related []string
	for i := range path {
		related = append(related, manName(path[:i]))
	}
	for _, c := range h.commands {
		related = append(related, name+"-"+c.term)
	}
	fmt.Fprintf(&page, ".SH SEE ALSO\n.BR %s (1)\n", strings.ReplaceAll(strings.Join(related, " (1),\n.BR "), "-", `\-`))
	return page.String()
}

func manList(page *strings.Builder, title string, items []helpItem) {
	for i, item := range items {
		if i == 0 {
			fmt.Fprintf(page, ".SH %s\n", title)
		}
		if item.category != "" && beginsCategory(items, i) {
			fmt.Fprintf(page, ".SS %s\n", roff(item.category))
		}
		fmt.Fprintf(page, ".TP\n\\fB%s\\fR\n%s\n", roff(item.term), roff(item.text))
	}
}

// roff escapes what the formatter would take for a request, or would print as a character that a shell does not understand.
func roff(text string) string {
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`, "\n.", "\n\\&.")
	return escape.Replace("\n" + text)[1:]
}
