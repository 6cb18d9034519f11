package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

// A Context holds the parsed flags and the state of the running lockd subcommand.
type Context struct {
	*Program
	Flags *cli.Context

	// ClientCreated is true once the command has created a client, which permits ExplainError to
	// probe the endpoints. Connect sets it.
	ClientCreated atomic.Bool
	// ReleaseTimedOut is true if a request to release a lock timed out. In that case, Disconnect
	// does not wait for the cluster again.
	ReleaseTimedOut bool
	// DeferredWarnings collects the messages of Warnf, if it is not nil.
	DeferredWarnings *[]string

	local LocalNode // nil if the program does not look for one
}

// Path returns the names of the running command and its parents, outermost first.
func (c *Context) Path() []string { return commandPath(c.Flags) }

// Noticef is like Infof, but prints only on a terminal or with --verbose. Use it for messages about
// a command that succeeds, because cron emails any output.
func (c *Context) Noticef(format string, args ...any) {
	if c.Verbose || output.IsTerminal(c.Stderr) {
		c.Infof(format, args...)
	}
}

// Action adapts run to a cli.ActionFunc. SIGINT and SIGTERM cancel the context that is passed to
// run. If run then fails, the signal determines the exit code.
func (p *Program) Action(run func(context.Context, *Context) error) cli.ActionFunc {
	return p.RawAction(func(ctx context.Context, c *Context) error {
		ctx, stop := supervise.InterruptContext(ctx)
		defer stop()
		err := run(ctx, c)
		if s := supervise.SignalCause(ctx); err != nil && s != nil {
			return s
		}
		return err
	})
}

// RawAction is like Action, for a command that handles signals itself.
func (p *Program) RawAction(run func(context.Context, *Context) error) cli.ActionFunc {
	return func(flags *cli.Context) error {
		p.Quiet, p.Verbose = flags.Bool("quiet"), flags.Bool("verbose")
		c := &Context{Program: p, Flags: flags}
		switch format := flags.String("output"); strings.ToLower(format) {
		case "json":
			c.JSON = true
		case "table":
		default:
			return c.UsageErrorf("invalid output format %q (use table or json)", format)
		}
		// A command that reads node settings calls CheckInput once it has loaded them.
		if !c.HasFlag("config") {
			if err := c.CheckInput(nil); err != nil {
				return c.UsageErrorf("%v", err)
			}
		}
		if p.FindLocalNode != nil {
			var err error
			if c.local, err = p.FindLocalNode(flags.Context, c); err != nil {
				return err
			}
		}
		return c.ExplainError(flags.Context, run(flags.Context, c))
	}
}

// UsageErrorf returns a usage error for the running command.
func (c *Context) UsageErrorf(format string, args ...any) error {
	return &exit.UsageError{Message: fmt.Sprintf(format, args...), Command: commandPath(c.Flags)}
}

// PositionalArgs returns the positional arguments, without the "--" that may separate them.
func (c *Context) PositionalArgs() []string {
	args := c.Flags.Args().Slice()
	if i := slices.Index(args, "--"); i >= 0 { // arguments after "--" may start with a dash
		args = slices.Delete(args, i, i+1)
	}
	return args
}

// Args returns the positional arguments. It fails unless there is exactly one for each name.
func (c *Context) Args(names ...string) ([]string, error) {
	args := c.PositionalArgs()
	if len(args) < len(names) {
		return nil, c.UsageErrorf("missing %s", names[len(args)])
	}
	if len(args) > len(names) {
		return nil, c.UnexpectedArg(args[len(names)], "")
	}
	return args, nil
}

// ArgList returns the arguments of a command that takes one or more of the same kind.
func (c *Context) ArgList(name string) ([]string, error) {
	args := slices.DeleteFunc(c.Flags.Args().Slice(), func(arg string) bool { return arg == "--" })
	if len(args) == 0 {
		return nil, c.UsageErrorf("missing %s", name)
	}
	for _, arg := range args {
		if strings.IndexAny(arg, "–—") == 0 {
			return nil, c.UnexpectedArg(arg, "")
		}
	}
	return args, nil
}

// UnexpectedArg returns the error for an extra argument. It detects the typographic dashes that
// word processors substitute for "--".
func (c *Context) UnexpectedArg(arg, remedy string) error {
	if strings.IndexAny(arg, "–—") == 0 {
		return c.UsageErrorf("%q starts with a typographic dash; use --%s", arg, strings.TrimLeft(arg, "-–—"))
	}
	return c.UsageErrorf("unexpected argument %q%s", arg, remedy)
}

// IsOnCommandLine reports whether a flag was set on the command line, as opposed to in the
// environment.
func (c *Context) IsOnCommandLine(name string) bool {
	return slices.Contains(c.Line.FlagNames(), name)
}

// HasFlag reports whether the running command defines the named flag.
func (c *Context) HasFlag(name string) bool {
	return cmdline.Lookup(c.Flags.Command.Flags, name) != nil
}
