package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

// A Line is a parsed command line.
//
// Package cli stops parsing flags at the first positional argument, so it would silently treat the
// flags in "ls jobs/ -o json" as arguments. A Line accepts flags anywhere before "--", including
// global flags after the command, and Normalize puts them in the order that package cli requires.
type words struct {
	levels []level  // the program, followed by each subcommand
	names  []string // positional arguments before "--"
	rest   []string // "--" and everything after it
	help   bool     // help was requested
	topic  bool     // help was requested as "help COMMAND", so COMMAND must exist
}

// A Level is the program or one subcommand on a command line.
type level struct {
	name     string
	flags    []cli.Flag
	commands []*cli.Command
	args     []string // flags on the command line, as --name=value
}

// Overridden returns the single-value flags that were repeated with different values. The last
// value of such a flag takes effect.
func (l *level) overridden() []string {
	var names []string
	last := map[string]string{}
	for _, g := range l.args {
		name, _, _ := strings.Cut(g, "=")
		i := slices.IndexFunc(l.flags, func(f cli.Flag) bool { return "--"+f.Names()[0] == name })
		if _, isList := l.flags[i].(*cli.StringSliceFlag); isList {
			continue
		}
		if previous, ok := last[name]; ok && previous != g && !slices.Contains(names, name) {
			names = append(names, name)
		}
		last[name] = g
	}
	return names
}

// Path returns the names of the subcommands, outermost first.
func (w *words) path() []string {
	var path []string
	for _, l := range w.levels[1:] {
		path = append(path, l.name)
	}
	return path
}

func (w *words) last() *level { return &w.levels[len(w.levels)-1] }

// FlagNames returns the names of all flags on the command line.
func (w *words) given() []string {
	var names []string
	for _, l := range w.levels {
		for _, f := range l.args {
			name, _, _ := strings.Cut(strings.TrimPrefix(f, "--"), "=")
			names = append(names, name)
		}
	}
	return names
}

// Normalize returns the arguments in the order that package cli requires: each flag directly after
// its command, and all positional arguments after "--".
func (w *words) ordered() []string {
	var out []string
	for _, l := range w.levels {
		out = append(out, l.name)
		out = append(out, l.args...)
	}
	out = append(out, "--")
	out = append(out, w.names...)
	return append(out, w.rest...)
}

// Parse parses args, which must not include the program name. On error it also returns the part of
// the line that was parsed.
func read(app *cli.App, args []string) (*words, error) {
	w := &words{levels: []level{{name: app.Name, flags: app.Flags, commands: app.Commands}}}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--":
			w.rest = args[i:]
			return w, nil
		case arg == "-h" || arg == "--help":
			w.help = true
		case len(arg) > 1 && arg[0] == '-':
			next, err := w.parseFlag(args, i)
			if err != nil {
				return w, err
			}
			i = next
		default:
			if err := w.parseWord(arg); err != nil {
				return w, err
			}
		}
	}
	return w, nil
}

// parseFlag consumes the flag args[i] and its value. It returns the index of the last argument
// consumed.
func (w *words) parseFlag(args []string, i int) (int, error) {
	name, value, hasValue := strings.Cut(args[i], "=")
	bare := strings.TrimLeft(name, "-")
	l, f := w.findFlag(bare)
	switch {
	case f == nil:
		return i, w.unknownFlag(name)
	case hasValue:
	case takesValue(f):
		if i+1 == len(args) || args[i+1] == "--" {
			return i, w.usage(fmt.Sprintf("missing value for %s", name))
		}
		i++
		value = args[i]
	default:
		value = "true"
	}
	if _, ok := f.(*cli.DurationFlag); ok {
		value = withUnit(value)
		if _, err := time.ParseDuration(value); err != nil {
			return i, w.usage(fmt.Sprintf("invalid duration %q for %s (use e.g. 500ms, 10s or 24h)", value, name))
		}
	}
	l.args = append(l.args, "--"+f.Names()[0]+"="+value)
	return i, nil
}

// withUnit appends "s" to a bare number. This matches flock(1), timeout(1) and sleep(1).
func withUnit(value string) string {
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		return value + "s"
	}
	return value
}

// findFlag looks up a flag by name, starting at the innermost command.
func (w *words) findFlag(name string) (*level, cli.Flag) {
	for i := len(w.levels) - 1; i >= 0; i-- {
		for _, f := range w.levels[i].flags {
			if slices.Contains(f.Names(), name) {
				return &w.levels[i], f
			}
		}
	}
	return nil, nil
}

// parseWord consumes an argument that is not a flag. It selects a subcommand if the current command
// has any, and is a positional argument otherwise.
func (w *words) parseWord(word string) error {
	l := w.last()
	if len(l.commands) == 0 {
		w.names = append(w.names, word)
		return nil
	}
	if word == "help" && len(w.levels) == 1 {
		w.help, w.topic = true, true
		return nil
	}
	for _, c := range l.commands {
		if c.HasName(word) {
			w.levels = append(w.levels, level{name: c.Name, flags: c.Flags, commands: c.Subcommands})
			return nil
		}
	}
	return w.usage(fmt.Sprintf("unknown command %q%s", word, didYouMean(word, visibleNames(l.commands), "")))
}

// visibleNames returns the names of the commands that are not hidden.
func visibleNames(commands []*cli.Command) []string {
	var names []string
	for _, c := range commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	return names
}

func oneOf(commands []*cli.Command) string {
	names := visibleNames(commands)
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

func (w *words) unknownFlag(name string) error {
	var candidates []string
	for _, l := range w.levels {
		for _, f := range l.flags {
			candidates = append(candidates, f.Names()...)
		}
	}
	return w.usage(fmt.Sprintf("unknown flag %s%s", name, didYouMean(strings.TrimLeft(name, "-"), candidates, "--")))
}

// UsageError returns a usage error that refers to the help of the command parsed so far.
func (w *words) usage(text string) error { return &usageError{text: text, path: w.path()} }

func takesValue(f cli.Flag) bool {
	d, ok := f.(cli.DocGenerationFlag)
	return ok && d.TakesValue()
}

// Suggest returns a "did you mean" suffix for the candidate closest to word, or "" if no candidate
// is close.
func didYouMean(word string, candidates []string, prefix string) string {
	best, minDistance := "", max(1, len(word)/3)+1
	for _, k := range candidates {
		if d := editDistance(word, k); d < minDistance && len(k) > 1 {
			best, minDistance = k, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %s%s?", prefix, best)
}

// editDistance returns the number of insertions, deletions, substitutions and adjacent
// transpositions needed to turn a into b.
func editDistance(a, b string) int {
	previousRow, row := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		next := make([]int, len(b)+1)
		next[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			next[j+1] = min(row[j]+cost, row[j+1]+1, next[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				next[j+1] = min(next[j+1], previousRow[j-1]+1)
			}
		}
		previousRow, row = row, next
	}
	return row[len(b)]
}
