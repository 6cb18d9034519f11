package cmdline

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// A Line is a parsed command line.
//
// Package cli stops parsing flags at the first positional argument, so it would silently treat the
// flags in "ls jobs/ -o json" as arguments. A Line accepts flags anywhere before "--", including
// global flags after the command, and Normalize puts them in the order that package cli requires.
type Line struct {
	Levels    []Level  // the program, followed by each subcommand
	Args      []string // positional arguments before "--"
	Rest      []string // "--" and everything after it
	Help      bool     // help was requested
	HelpTopic bool     // help was requested as "help COMMAND", so COMMAND must exist
	// UnknownFlag is the error for the first unknown flag that was added to Args because it may be
	// part of a [SplitArgument]. The command must return it if that is not the case.
	UnknownFlag error
}

// SplitArgument is the ArgsUsage of a command whose only argument is a lease reference, which
// arrives as several words if a script has not quoted it.
const SplitArgument = "WORD..."

// ArgumentOrCommand is the ArgsUsage of a command that takes either a subcommand or arguments.
const ArgumentOrCommand = "ARGUMENT | COMMAND"

// A Level is the program or one subcommand on a command line.
type Level struct {
	Name             string
	Flags            []cli.Flag
	Commands         []*cli.Command
	args             []string // flags on the command line, as --name=value
	hasSplitArgument bool
	hasAction        bool
	takesArguments   bool // see ArgumentOrCommand
	runsCommand      bool // the usage has the form "NAME -- COMMAND"
}

// NeedsSubcommand reports whether the command only groups its subcommands.
func (l *Level) NeedsSubcommand() bool { return len(l.Commands) > 0 && !l.hasAction }

// OverriddenFlags returns the single-value flags that were repeated with different values. The last
// value of such a flag takes effect.
func (l *Level) OverriddenFlags() []string {
	var names []string
	lastArgs := map[string]string{}
	for _, arg := range l.args {
		name, _, _ := strings.Cut(arg, "=")
		i := slices.IndexFunc(l.Flags, func(f cli.Flag) bool { return "--"+f.Names()[0] == name })
		if _, isList := l.Flags[i].(*cli.StringSliceFlag); isList {
			continue
		}
		if previous, ok := lastArgs[name]; ok && previous != arg && !slices.Contains(names, name) {
			names = append(names, name)
		}
		lastArgs[name] = arg
	}
	return names
}

// Notices describes the parts of the command line that have no effect, but are usual in wrapper
// scripts.
func (line *Line) Notices() (notices []string) {
	for _, l := range line.Levels {
		for _, name := range l.OverriddenFlags() {
			notices = append(notices, name+" was given more than once; using the last value")
		}
		for _, arg := range l.args {
			name, value, _ := strings.Cut(arg, "=")
			f, _ := Lookup(l.Flags, name[len("--"):]).(*cli.StringFlag)
			if value == "" && f != nil && strings.Contains(f.Usage, "`FILE`") {
				notices = append(notices, name+" is empty, so no file is used")
			}
		}
	}
	return notices
}

// Path returns the names of the subcommands, outermost first.
func (line *Line) Path() []string {
	var path []string
	for _, l := range line.Levels[1:] {
		path = append(path, l.Name)
	}
	return path
}

// Last returns the innermost command.
func (line *Line) Last() *Level { return &line.Levels[len(line.Levels)-1] }

// FlagNames returns the names of all flags on the command line.
func (line *Line) FlagNames() []string {
	var names []string
	for _, l := range line.Levels {
		for _, f := range l.args {
			name, _, _ := strings.Cut(strings.TrimPrefix(f, "--"), "=")
			names = append(names, name)
		}
	}
	return names
}

// Normalize returns the arguments in the order that package cli requires: each flag directly after
// its command, and all positional arguments after "--".
func (line *Line) Normalize() []string {
	var out []string
	for _, l := range line.Levels {
		out = append(out, l.Name)
		out = append(out, l.args...)
	}
	out = append(out, "--")
	out = append(out, line.Args...)
	return append(out, line.Rest...)
}

// Parse parses args, which must not include the program name. On error it also returns the part of
// the line that was parsed.
func Parse(app *cli.App, args []string) (*Line, error) {
	line := &Line{Levels: []Level{{Name: app.Name, Flags: app.Flags, Commands: app.Commands}}}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--":
			line.Rest = args[i:]
			return line, nil
		case (arg == "-h" || arg == "--help") && line.isInSplitArgument():
			line.addFlagAsWord(arg, line.UsageError(
				fmt.Sprintf("%s after a reference is a word of the lock name, not a request for help", arg)))
		case arg == "-h" || arg == "--help":
			line.Help = true
		case len(arg) > 1 && arg[0] == '-':
			next, err := line.parseFlag(args, i)
			if err != nil && line.lacksSeparator(args) {
				err = line.UsageError(fmt.Sprintf("unexpected argument %q: put the command after --", line.Args[1]))
			}
			if err != nil {
				return line, err
			}
			i = next
		default:
			if err := line.parseWord(arg); err != nil {
				return line, err
			}
		}
	}
	return line, nil
}

// lacksSeparator reports whether the user's command has started without a "--" before it, as in
// "lock NAME ls -l". The remaining flags are then meant for that command.
func (line *Line) lacksSeparator(args []string) bool {
	return line.Last().runsCommand && len(line.Args) > 1 &&
		!slices.Contains(args, "--") && !slices.Contains(args, "--all")
}

// unquotedReference matches the first word of a lease reference that may continue in the next word.
var unquotedReference = regexp.MustCompile(`^[[:xdigit:]]+\.\d+\.[^ ]*$`)

// isInSplitArgument reports whether the next word may continue a [SplitArgument].
func (line *Line) isInSplitArgument() bool {
	return line.Last().hasSplitArgument && len(line.Args) > 0 && unquotedReference.MatchString(line.Args[0])
}

// addFlagAsWord adds arg to a [SplitArgument]. err is the error if arg is not a part of it.
func (line *Line) addFlagAsWord(arg string, err error) {
	line.Args, line.UnknownFlag = append(line.Args, arg), cmp.Or(line.UnknownFlag, err)
}

// parseFlag consumes the flag args[i] and its value. It returns the index of the last argument
// consumed.
func (line *Line) parseFlag(args []string, i int) (int, error) {
	name, value, hasValue := strings.Cut(args[i], "=")
	bareName := strings.TrimLeft(name, "-")
	l, f := line.findFlag(bareName)
	switch {
	case f == nil && line.isInSplitArgument():
		line.addFlagAsWord(args[i], line.unknownFlag(name))
		return i, nil
	case f == nil:
		return i, line.unknownFlag(name)
	case hasValue:
	case takesValue(f):
		if i+1 == len(args) || args[i+1] == "--" {
			return i, line.UsageError(fmt.Sprintf("missing value for %s", name))
		}
		i++
		value = args[i]
	case i+1 < len(args) && (args[i+1] == "true" || args[i+1] == "false"):
		return i, line.UsageError(fmt.Sprintf(
			"%q is an argument, not the value of %s; to set the flag, use %[2]s=%[1]s", args[i+1], name))
	default:
		value = "true"
	}
	value, err := normalizeValue(f, name, value)
	if err != nil {
		return i, line.UsageError(err.Error() + line.explainUnknown(name, ""))
	}
	l.args = append(l.args, "--"+f.Names()[0]+"="+value)
	return i, nil
}

// findFlag looks up a flag by name, starting at the innermost command.
func (line *Line) findFlag(name string) (*Level, cli.Flag) {
	for i := len(line.Levels) - 1; i >= 0; i-- {
		if f := Lookup(line.Levels[i].Flags, name); f != nil {
			return &line.Levels[i], f
		}
	}
	return nil, nil
}

// parseWord consumes an argument that is not a flag. It selects a subcommand if the current command
// has any, and is a positional argument otherwise.
func (line *Line) parseWord(word string) error {
	l := line.Last()
	if len(l.Commands) == 0 || len(line.Args) > 0 {
		line.Args = append(line.Args, word)
		return nil
	}
	if word == "help" && len(line.Levels) == 1 {
		line.Help, line.HelpTopic = true, true
		return nil
	}
	for _, c := range l.Commands {
		if c.HasName(word) {
			line.Levels = append(line.Levels, Level{
				Name: c.Name, Flags: c.Flags, Commands: c.Subcommands, hasSplitArgument: c.ArgsUsage == SplitArgument,
				hasAction: c.Action != nil, takesArguments: c.ArgsUsage == ArgumentOrCommand,
				runsCommand: strings.Contains(c.UsageText, " -- COMMAND"),
			})
			return nil
		}
	}
	if l.takesArguments {
		line.Args = append(line.Args, word)
		return nil
	}
	return line.UsageError(fmt.Sprintf("unknown command %q%s",
		word, line.explainUnknown(word, Suggest(word, visibleNames(l.Commands), ""))))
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

// JoinNames lists the visible commands as "a, b or c".
func JoinNames(commands []*cli.Command) string {
	names := visibleNames(commands)
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

func (line *Line) unknownFlag(name string) error {
	var candidates []string
	for _, l := range line.Levels {
		for _, f := range l.Flags {
			candidates = append(candidates, f.Names()...)
		}
	}
	return line.UsageError(fmt.Sprintf("unknown flag %s%s",
		name, line.explainUnknown(name, Suggest(strings.TrimLeft(name, "-"), candidates, "--"))))
}

// UsageError returns a usage error that refers to the help of the command parsed so far.
func (line *Line) UsageError(text string) error {
	return &exit.UsageError{Message: text, Command: line.Path()}
}

func takesValue(f cli.Flag) bool {
	d, ok := f.(cli.DocGenerationFlag)
	return ok && d.TakesValue()
}

// SplitCommand splits args at the first "--".
func SplitCommand(args []string) (names, argv []string) {
	i := slices.Index(args, "--")
	if i < 0 {
		return args, nil
	}
	return args[:i], args[i+1:]
}
