package help

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// WriteManPages writes a man page for the program and for each visible command into dir. The
// version and the date (YYYY-MM-DD) appear in the page footers.
func WriteManPages(dir string, app *cli.App, version, date string) error {
	return writeManPages(dir, app, nil, version, date)
}

// writeManPages writes the pages of the command at path and of its subcommands.
func writeManPages(dir string, app *cli.App, path []string, version, date string) error {
	h := newPage(app, path)
	if err := os.WriteFile(filepath.Join(dir, manName(path)+".1"), []byte(formatManPage(h, path, version, date)),
		0o644); err != nil {
		return fmt.Errorf("write man page: %w", err)
	}
	for _, c := range h.commands {
		if err := writeManPages(dir, app, append(slices.Clone(path), c.label), version, date); err != nil {
			return err
		}
	}
	return nil
}

func manName(path []string) string { return strings.Join(append([]string{"lockd"}, path...), "-") }

// formatManPage formats a page with the man(7) macros.
func formatManPage(h page, path []string, version, date string) string {
	var b strings.Builder
	name := manName(path)
	fmt.Fprintf(&b, ".TH %s 1 %s \"lockd %s\" \"lockd manual\"\n.nh\n.ad l\n", strings.ToUpper(name), date, version)
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", name, escapeRoff(h.summary))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.nf\n%s\n.fi\n", escapeRoff(h.usage))
	if h.description != "" {
		fmt.Fprintf(&b, ".SH DESCRIPTION\n%s\n", strings.ReplaceAll(escapeRoff(h.description), "\n\n", "\n.PP\n"))
	}
	writeManList(&b, "COMMANDS", h.commands)
	writeManList(&b, "OPTIONS", h.flags)
	fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", escapeRoff(h.examples))
	var related []string
	for i := range path {
		related = append(related, manName(path[:i]))
	}
	for _, c := range h.commands {
		related = append(related, name+"-"+c.label)
	}
	fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", strings.ReplaceAll(strings.Join(related, " (1),\n.BR "), "-", `\-`))
	return b.String()
}

func writeManList(b *strings.Builder, title string, items []entry) {
	for i, item := range items {
		if i == 0 {
			fmt.Fprintf(b, ".SH %s\n", title)
		}
		if item.category != "" && startsCategory(items, i) {
			fmt.Fprintf(b, ".SS %s\n", escapeRoff(item.category))
		}
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", escapeRoff(item.label), escapeRoff(item.text))
	}
}

// escapeRoff escapes characters that roff would interpret, or would replace with typographic
// variants that break shell examples.
func escapeRoff(text string) string {
	escape := strings.NewReplacer(
		`\`, `\e`,
		"-", `\-`,
		"'", `\(aq`,
		"`", `\(ga`,
		"~", `\(ti`,
		"^", `\(ha`,
		"\n.", "\n\\&.",
	)
	return escape.Replace("\n" + text)[1:]
}
