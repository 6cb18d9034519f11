package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const (
	defaultColumns = 80
	defaultRows    = 24
	helpIndent     = 26 // column at which flag descriptions start
	everyCommand   = "Run \"lockd help\" for the global flags (-e, -o, TLS, ...)."
)

// A page is the content of a command's help and man page.
type commandHelp struct {
	summary, usage, description, examples string
	commands, flags                       []helpItem
}

// An entry is a command or a flag in a list.
type helpItem struct{ category, term, text string }

// newPage returns the page of the command at path, or of the program if path is empty.
func helpOf(app *cli.App, path []string) commandHelp {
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
	h := commandHelp{
		summary:     c.Usage,
		usage:       c.UsageText,
		description: strings.TrimSpace(description),
		examples:    strings.TrimSpace(examples),
	}
	for _, sub := range c.VisibleCommands() {
		h.commands = append(h.commands, helpItem{sub.Category, sub.Name, sub.Usage})
	}
	for _, f := range c.Flags {
		d, ok := f.(cli.DocGenerationFlag)
		if v, canHide := f.(cli.VisibleFlag); ok && (!canHide || v.IsVisible()) {
			h.flags = append(h.flags, flagHelp(d))
		}
	}
	return h
}

func flagHelp(f cli.DocGenerationFlag) helpItem {
	var names []string
	for _, name := range slices.Backward(f.Names()) { // short name first
		names = append(names, withDashes(name))
	}
	item := helpItem{term: strings.Join(names, ", "), text: f.GetUsage()}
	if c, ok := f.(cli.CategorizableFlag); ok {
		item.category = c.GetCategory()
	}
	if before, placeholder, ok := strings.Cut(item.text, "`"); ok {
		placeholder, after, _ := strings.Cut(placeholder, "`")
		item.term, item.text = item.term+" "+placeholder, before+placeholder+after
	}
	if d := defaultOf(f); d != "" {
		item.text += " (default " + d + ")"
	}
	for _, env := range f.GetEnvVars() {
		item.text += " [$" + env + "]"
	}
	return item
}

// Print writes the help of the command at path, or of the program if path is empty.
func printHelp(w io.Writer, app *cli.App, path []string) {
	h := helpOf(app, path)
	fmt.Fprintf(w, "%s - %s\n\nUsage:\n%s\n",
		strings.Join(append([]string{app.Name}, path...), " "), h.summary, indent(h.usage))
	if h.description != "" {
		fmt.Fprintf(w, "\n%s\n", h.description)
	}
	for i, c := range h.commands {
		if startsCategory(h.commands, i) {
			fmt.Fprintf(w, "\n%s:\n", orElse(c.category, "Commands"))
		}
		fmt.Fprintf(w, "  %-14s %s\n", c.term, c.text)
	}
	for i, f := range h.flags {
		if startsCategory(h.flags, i) {
			fmt.Fprintf(w, "\n%s:\n", orElse(f.category, "Flags"))
		}
		printFlag(w, f)
	}
	if h.examples != "" {
		fmt.Fprintf(w, "\nExamples:\n%s\n", indent(h.examples))
	}
	if len(path) > 0 {
		fmt.Fprintln(w, "\n"+everyCommand)
	}
}

func startsCategory(items []helpItem, i int) bool {
	return i == 0 || items[i].category != items[i-1].category
}

func indent(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if line = strings.TrimSpace(line); line != "" {
			lines[i] = "  " + line
		}
	}
	return strings.Join(lines, "\n")
}

func printFlag(w io.Writer, f helpItem) {
	term := f.term
	if len(term)+2 >= helpIndent {
		fmt.Fprintf(w, "  %s\n", term)
		term = ""
	}
	for _, line := range wrap(f.text, defaultColumns-helpIndent) {
		fmt.Fprintf(w, "  %-*s%s\n", helpIndent-2, term, line)
		term = ""
	}
}

func withDashes(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// FlagDefault returns the default value to show for a flag, or "" if there is none.
func defaultOf(f cli.DocGenerationFlag) string {
	switch f := f.(type) {
	case *cli.BoolFlag:
		return ""
	case *cli.DurationFlag:
		if f.DefaultText == "" && f.Value != 0 {
			return apitypes.Short(f.Value)
		}
		return f.DefaultText
	case *cli.StringFlag:
		return orElse(f.DefaultText, f.Value)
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

func orElse(s, other string) string {
	if s == "" {
		return other
	}
	return s
}

// Wrap breaks text at spaces into lines of at most width columns. It does not split long words.
func wrap(text string, width int) []string {
	var lines []string
	var line string
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines, line = append(lines, line), ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}
