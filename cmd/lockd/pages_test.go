package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/test/docgen"
)

func docs(name string) string { return filepath.Join("..", "..", "docs", name) }

// TestConfigurationPage: the page lists every setting as lockd serve knows it.
func TestConfigurationPage(t *testing.T) {
	var text strings.Builder
	defaults, category := defaultSettings(), "-"
	for _, s := range everySetting() {
		if s.category != category {
			category = s.category
			fmt.Fprintf(&text, "\n### %s\n\n| Setting | Default | Description |\n|---|---|---|\n", orElse(category, "General"))
		}
		usual := ""
		if f, ok := s.flag(defaults).(cli.DocGenerationFlag); ok && defaultOf(f) != "" {
			usual = "`" + defaultOf(f) + "`"
		}
		fmt.Fprintf(&text, "| `--%s` | %s | %s |\n", s.name, usual, asCode(s.usage))
	}
	docgen.Check(t, docs("configuration.md"), "settings", text.String()[1:])
}

// TestCommandPage: the page shows the help of every command. Settings of a node are named there, and explained on their own page.
func TestCommandPage(t *testing.T) {
	app := (&program{out: io.Discard, err: io.Discard}).app()
	var text strings.Builder
	show := func(path []string, settings string) {
		var help strings.Builder
		printHelp(&help, app, path)
		fmt.Fprintf(&text, "\n## %s\n\n```text\n%s```\n%s", strings.Join(append([]string{"lockd"}, path...), " "),
			strings.TrimSuffix(help.String(), "\n"+everyCommand+"\n"), settings)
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
	all, names := everySetting(), []string{}
	c.Flags = slices.DeleteFunc(c.Flags, func(f cli.Flag) bool {
		is := slices.ContainsFunc(all, func(s setting) bool { return s.name == f.Names()[0] })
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
var shown = regexp.MustCompile("(?s)\n```(?:sh|cron)\n(?:install[^\n]*\n)*(.*?)```|`(lockd [^`\n]*)`")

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
			n, err := readExamples((&program{out: io.Discard, err: io.Discard}).app(), m[1]+m[2])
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
	for _, group := range []struct {
		title string
		list  []*trouble
	}{{"Connection and availability errors", foundTroubles}, {"Rejected requests", toldTroubles}} {
		fmt.Fprintf(&text, "\n## %s\n\n| Message | Cause | Remedy | Exit code |\n|---|---|---|---|\n", group.title)
		for _, one := range group.list {
			says := one.says
			if one.err != nil {
				says = one.err.Error()
			}
			says = strings.ReplaceAll(strings.TrimSuffix(says, "%s"), "%s", "…")
			fmt.Fprintf(&text, "| %s | %s | %s | %d |\n", says, one.cause, asCode(strings.ReplaceAll(one.remedy, "\n", "; ")), one.code)
		}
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
