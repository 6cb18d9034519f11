package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/help"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/test/docgen"
)

func docs(name string) string { return filepath.Join("..", "..", "docs", name) }

// TestConfigurationPage: the page lists every setting as lockd serve knows it.
func TestConfigurationPage(t *testing.T) {
	var text strings.Builder
	defaults, category := config.Defaults(), "-"
	for _, s := range config.Settings() {
		if s.Category != category {
			category = s.Category
			fmt.Fprintf(&text, "\n### %s\n\n| Setting | Default | Description |\n|---|---|---|\n", cmp.Or(category, "General"))
		}
		usual := ""
		if f, ok := s.Flag(defaults).(cli.DocGenerationFlag); ok && help.FlagDefault(f) != "" {
			usual = "`" + help.FlagDefault(f) + "`"
		}
		fmt.Fprintf(&text, "| `--%s` | %s | %s |\n", s.Name, usual, asCode(s.Usage))
	}
	docgen.Check(t, docs("configuration.md"), "settings", text.String()[1:])
}

// TestCommandPage: the page shows the help of every command. Settings of a node are named there, and explained on their own page.
func TestCommandPage(t *testing.T) {
	app := newProgram(nil, io.Discard, io.Discard).app()
	var text strings.Builder
	show := func(path []string, settings string) {
		var helpText strings.Builder
		help.Print(&helpText, app, path)
		fmt.Fprintf(&text, "\n## %s\n\n```text\n%s```\n%s", strings.Join(append([]string{"lockd"}, path...), " "),
			strings.TrimSuffix(helpText.String(), "\n"+help.Footer+"\n"), settings)
	}
	show(nil, "")
	var below func(commands []*cli.Command, before []string)
	below = func(commands []*cli.Command, before []string) {
		for _, c := range commands {
			if c.Hidden {
				continue
			}
			path := append(slices.Clone(before), c.Name)
			show(path, withoutSettings(c))
			below(c.Subcommands, path)
		}
	}
	below(app.Commands, nil)
	docgen.Check(t, docs("cli.md"), "commands", text.String()[1:])
}

// withoutSettings takes the settings of a node from the flags of a command, and returns a sentence that names them.
func withoutSettings(c *cli.Command) string {
	all, names := config.Settings(), []string{}
	c.Flags = slices.DeleteFunc(c.Flags, func(f cli.Flag) bool {
		// Some commands have a flag of their own with the name of a setting, such as break --no-wait.
		doc, ok := f.(cli.DocGenerationFlag)
		is := ok && slices.ContainsFunc(all, func(s config.Setting) bool {
			return s.Name == f.Names()[0] && s.Usage == doc.GetUsage()
		})
		if is {
			names = append(names, "`--"+f.Names()[0]+"`")
		}
		return is
	})
	switch len(names) {
	case 0:
		return ""
	case len(all):
		return "\nThe command also accepts every [node setting](configuration.md).\n"
	}
	return "\nThe command also accepts these [node settings](configuration.md): " + strings.Join(names, ", ") + ".\n"
}

// shown finds commands in a page: in scripts, but for lines that install files named lockd, and in sentences.
var shown = regexp.MustCompile("(?s)\n *```(?:sh|cron)\n(?:install[^\n]*\n)*(.*?)```|`(lockd [^`\n]*)`")

// TestManualHasCommands: every command that a page names is one, with flags that exist.
func TestManualHasCommands(t *testing.T) {
	pages, err := filepath.Glob(docs("*.md"))
	if err != nil {
		t.Fatal(err)
	}
	pages = append(pages, docs("../README.md"))
	var examples int
	for _, name := range pages {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range shown.FindAllStringSubmatch(string(text), -1) {
			n, err := readExamples(newProgram(nil, io.Discard, io.Discard).app(), m[1]+m[2])
			if examples += n; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if examples < 80 {
		t.Errorf("%d commands were found", examples)
	}
}

// TestTroublesPage: the page says what the program says.
func TestTroublesPage(t *testing.T) {
	var text strings.Builder
	heading := func(title string) {
		fmt.Fprintf(&text, "\n## %s\n\n| Message | Cause | Remedy | Exit code |\n|---|---|---|---|\n", title)
	}
	row := func(message, cause, remedy string, code int) {
		// A placeholder that directly follows a word stands for optional details, and is omitted.
		message = strings.ReplaceAll(strings.ReplaceAll(" "+message, " %s", " …"), "%s", "")[1:]
		remedy = asCode(strings.ReplaceAll(remedy, "\n", "; "))
		fmt.Fprintf(&text, "| %s | %s | %s | %d |\n", message, cause, remedy, code)
	}
	heading("Connection and availability errors")
	for _, p := range diagnose.Problems {
		row(p.Format, p.Cause, p.Remedy, p.Code)
	}
	heading("Rejected requests")
	for _, e := range apitypes.Troubles {
		row(e.Err.Error(), e.Cause, e.Remedy, e.Exit)
	}
	docgen.Check(t, docs("troubleshooting.md"), "messages", text.String()[1:])
}

var code = regexp.MustCompile(`LOCKD_\w+|lockd (cluster |session |snapshot )?(status|health|doctor|ls|list|show|version|serve|keyring|members|remove|restore|end-wait)( --?\w+)*( json| NAME)?|\B--?[a-z]+(-[a-z]+)*( [A-Z]+\b(:[A-Z0-9]+)?)?`)

// asCode marks the flags, variables and commands in a text that are not marked yet.
func asCode(text string) string {
	parts := strings.Split(text, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = code.ReplaceAllString(parts[i], "`$0`")
	}
	return strings.Join(parts, "`")
}
