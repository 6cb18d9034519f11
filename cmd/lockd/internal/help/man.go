package help

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// manTemplate formats a page with the man(7) macros. App.ToMan is not used, because it omits the
// variables and categories of flags, and shows unset flags with a default of zero.
const manTemplate = `{{$name := join .Names "-"}}.TH {{upper $name}} 1 {{date}} "lockd {{version}}" "lockd manual"
.nh
.ad l
.SH NAME
{{$name}} \- {{roff .Usage}}
.SH SYNOPSIS
.nf
{{roff .UsageText}}
.fi
{{with .Details}}.SH DESCRIPTION
{{replace (roff .) "\n\n" "\n.PP\n"}}
{{end}}

{{- with .VisibleCommands}}.SH COMMANDS
{{$category := ""}}{{range .}}{{if and .Category (ne .Category $category)}}{{$category = .Category}}.SS {{$category}}
{{end}}.TP
.BR {{roff $name}}\-{{roff .Name}} (1)
{{roff .Usage}}
{{end}}{{end}}

{{- with .VisibleFlags}}.SH OPTIONS
{{$category := ""}}{{range .}}{{if and .Category (ne .Category $category)}}{{$category = .Category}}.SS {{$category}}
{{end}}.TP
\fB{{roff (label .)}}\fR
{{roff (text .)}}
{{end}}{{end -}}

.SH EXAMPLES
.nf
{{roff .Examples}}
.fi
{{if gt (len .Names) 1}}.SH SEE ALSO
.BR lockd (1)
{{end}}`

// WriteManPages writes a man page for the program and for each visible command into dir. The
// version and the date (YYYY-MM-DD) appear in the page footers.
func WriteManPages(dir string, app *cli.App, version, date string) error {
	funcs := map[string]any{
		"label": flagLabel, "text": flagText, "roff": escapeRoff,
		"upper": strings.ToUpper, "replace": strings.ReplaceAll,
		"version": func() string { return version }, "date": func() string { return date },
	}
	for paths := [][]string{nil}; len(paths) > 0; paths = paths[1:] {
		p := newPage(app, paths[0])
		var text bytes.Buffer
		cli.HelpPrinterCustom(&text, manTemplate, p, funcs)
		if err := os.WriteFile(filepath.Join(dir, strings.Join(p.Names, "-")+".1"), text.Bytes(), 0o644); err != nil {
			return fmt.Errorf("write man page: %w", err)
		}
		for _, c := range p.VisibleCommands() {
			paths = append(paths, append(slices.Clone(paths[0]), c.Name))
		}
	}
	return nil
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
