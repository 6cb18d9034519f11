package help

import (
	"cmp"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Footer is the last line of the help of every command.
const Footer = "Run \"lockd help\" for the global flags (-e, -o, TLS, ...)."

// helpTemplate starts with the parts that most readers need. Unlike the default templates of
// package cli, it keeps commands and flags in their declared order, and wraps every flag.
const helpTemplate = `{{join .Names " "}} - {{.Usage}}

Usage:
{{indent 2 .UsageText}}

Examples:
{{indent 2 .Examples}}
{{$heading := ""}}

{{- range .VisibleCommands}}
{{- if ne $heading (or .Category "Commands")}}{{$heading = or .Category "Commands"}}
{{$heading}}:
{{end}}  {{printf "%-14s" .Name}} {{.Usage}}
{{end}}

{{- range .VisibleFlags}}
{{- if ne $heading (or .Category "Flags")}}{{$heading = or .Category "Flags"}}
{{$heading}}:
{{end}}  {{printf "%-23s" (label .)}}{{if gt (len (label .)) 23}}{{nindent 25 ""}}{{end}} {{wrap (text .) 26}}
{{end}}

{{- with .Details}}
Description:
{{.}}
{{end}}

{{- if gt (len .Names) 1}}
` + Footer + `
{{end}}`

// A page is the data for the templates of a command's help and man page.
type page struct {
	*cli.Command
	Names             []string // the program and the path of the command
	Details, Examples string   // the two parts of Description
}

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
	details, examples, _ := strings.Cut(c.Description, "Examples:")
	return page{c, append([]string{app.Name}, path...), strings.TrimSpace(details), strings.TrimSpace(examples)}
}

// Print writes the help of the command at path, or of the program if path is empty.
func Print(w io.Writer, app *cli.App, path []string) {
	cli.HelpPrinterCustom(w, helpTemplate, newPage(app, path), map[string]any{
		"label": flagLabel, "text": flagText, "wrapAt": func() int { return output.DefaultWidth },
	})
}

// flagLabel returns the names and the placeholder of a flag, which package cli repeats in brackets
// for a list.
func flagLabel(f cli.Flag) string {
	label, _, _ := strings.Cut(f.String(), "\t")
	label, _, _ = strings.Cut(label, " [ ")
	return label
}

// flagText returns the description of a flag with its default and its variable. It omits a zero
// default, which means that the flag is not set: --at-most has no limit of 0s.
func flagText(f cli.DocGenerationFlag) string {
	_, text, _ := strings.Cut(f.String(), "\t")
	if d, ok := f.(*cli.DurationFlag); ok && d.Value != 0 {
		return strings.Replace(text, d.Value.String(), textvalue.FormatDuration(d.Value), 1)
	}
	if value := f.GetValue(); !f.TakesValue() || value == "0" || value == "0s" {
		return strings.Replace(text, " (default: "+cmp.Or(value, "false")+")", "", 1)
	}
	return text
}
