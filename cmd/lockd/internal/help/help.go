package help

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/terminal"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const (
	flagColumn = 26 // column at which flag descriptions start

	// Footer is the last line of the help of every command.
	Footer = "Run \"lockd help\" for the global flags (-e, -o, TLS, ...)."
)

// A page is the content of a command's help and man page.
type page struct {
	summary, usage, description, examples string
	commands, flags                       []entry
}

// An entry is a command or a flag in a list.
type entry struct{ category, label, text string }

// newPage returns the page of the command at path, or of the program if path is empty.
func newPage(app *cli.App, path []string) page {
	c := &cli.Command{
		Usage:       app.Usage,
		UsageText:   app.UsageText,
		Description: app.Description,
		Subcommands: app.Commands,
		Flags:       app.Flags,
	}
	for _, name := range path {
		c = cmp.Or(c.Command(name), c)
	}
	description, examples, _ := strings.Cut(c.Description, "Examples:")
	h := page{
		summary:     c.Usage,
		usage:       c.UsageText,
		description: strings.TrimSpace(description),
		examples:    strings.TrimSpace(examples),
	}
	for _, sub := range c.VisibleCommands() {
		h.commands = append(h.commands, entry{sub.Category, sub.Name, sub.Usage})
	}
	for _, f := range c.Flags {
		d, ok := f.(cli.DocGenerationFlag)
		if v, canHide := f.(cli.VisibleFlag); ok && (!canHide || v.IsVisible()) {
			h.flags = append(h.flags, flagEntry(d))
		}
	}
	return h
}

func flagEntry(f cli.DocGenerationFlag) entry {
	var names []string
	for _, name := range slices.Backward(f.Names()) { // short name first
		names = append(names, withDashes(name))
	}
	item := entry{label: strings.Join(names, ", "), text: f.GetUsage()}
	if c, ok := f.(cli.CategorizableFlag); ok {
		item.category = c.GetCategory()
	}
	if before, placeholder, ok := strings.Cut(item.text, "`"); ok {
		placeholder, after, _ := strings.Cut(placeholder, "`")
		item.label, item.text = item.label+" "+placeholder, before+placeholder+after
	}
	if d := FlagDefault(f); d != "" {
		item.text += " (default: " + d + ")"
	}
	for _, env := range f.GetEnvVars() {
		item.text += " [$" + env + "]"
	}
	return item
}

// Print writes the help of the command at path, or of the program if path is empty. The parts
// that most readers need come first: the examples and the flags precede the description.
func Print(w io.Writer, app *cli.App, path []string) {
	h := newPage(app, path)
	fmt.Fprintf(w, "%s - %s\n\nUsage:\n%s\n",
		strings.Join(append([]string{app.Name}, path...), " "), h.summary, indent(h.usage))
	if h.examples != "" {
		fmt.Fprintf(w, "\nExamples:\n%s\n", indent(h.examples))
	}
	for i, c := range h.commands {
		if startsCategory(h.commands, i) {
			fmt.Fprintf(w, "\n%s:\n", cmp.Or(c.category, "Commands"))
		}
		fmt.Fprintf(w, "  %-14s %s\n", c.label, c.text)
	}
	for i, f := range h.flags {
		if startsCategory(h.flags, i) {
			fmt.Fprintf(w, "\n%s:\n", cmp.Or(f.category, "Flags"))
		}
		printFlag(w, f)
	}
	if h.description != "" {
		fmt.Fprintf(w, "\nDescription:\n%s\n", h.description)
	}
	if len(path) > 0 {
		fmt.Fprintln(w, "\n"+Footer)
	}
}

func startsCategory(items []entry, i int) bool {
	return i == 0 || items[i].category != items[i-1].category
}

func indent(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		line = strings.TrimSpace(line)
		if line != "" {
			lines[i] = "  " + line
		}
	}
	return strings.Join(lines, "\n")
}

func printFlag(w io.Writer, f entry) {
	label := f.label
	if len(label)+2 >= flagColumn {
		fmt.Fprintf(w, "  %s\n", label)
		label = ""
	}
	for _, line := range output.Wrap(f.text, terminal.DefaultWidth-flagColumn) {
		fmt.Fprintf(w, "  %-*s%s\n", flagColumn-2, label, line)
		label = ""
	}
}

func withDashes(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// FlagDefault returns the default value to show for a flag, or "" if there is none.
func FlagDefault(f cli.DocGenerationFlag) string {
	switch f := f.(type) {
	case *cli.BoolFlag:
		return ""
	case *cli.DurationFlag:
		if f.DefaultText == "" && f.Value != 0 {
			return apitypes.FormatDuration(f.Value)
		}
		return f.DefaultText
	case *cli.StringFlag:
		return cmp.Or(f.DefaultText, f.Value)
	case *cli.StringSliceFlag:
		if f.Value != nil {
			return strings.Join(f.Value.Value(), ",")
		}
		return f.DefaultText
	case *cli.IntFlag:
		if f.DefaultText == "" && f.Value != 0 {
			return fmt.Sprint(f.Value)
		}
		return f.DefaultText
	default:
		return f.GetDefaultText()
	}
}
