package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/cmd/lockd/internal/terminal"
)

// A cmdContext holds the parsed flags and the state of the running lockd subcommand.
type cmdContext struct {
	*program
	flags *cli.Context
	admin *adminclient.Client

	clientCreated bool // connect has been called
	// terminating is true if SIGTERM or SIGINT arrived while a child command was running.
	terminating bool
	// startWaitReport starts a wait report: a goroutine that prints why a lock request is still
	// queued. It is set by withSession.
	startWaitReport func() (stop func())
	// stopWaitReport stops the wait report. It is nil if none is running.
	stopWaitReport func()
	// releaseTimedOut is true if a request to release a lock timed out. In that case, disconnect
	// does not wait for the cluster again.
	releaseTimedOut bool
	// tracing is set by withSession.
	tracing tracing
	// deferredWarnings collects the messages of warnf, if it is not nil.
	deferredWarnings    *[]string
	warnEmptyCredential sync.Once
}

// noticef is like Infof, but prints only on a terminal or with --verbose. Use it for messages about
// a command that succeeds, because cron emails any output.
func (c *cmdContext) noticef(format string, args ...any) {
	if c.Verbose || terminal.IsTerminal(c.Stderr) {
		c.Infof(format, args...)
	}
}

// action adapts run to a cli.ActionFunc. SIGINT and SIGTERM cancel the context that is passed to
// run. If run then fails, the signal determines the exit code.
func (p *program) action(run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return p.rawAction(func(ctx context.Context, c *cmdContext) error {
		ctx, stop := supervise.InterruptContext(ctx)
		defer stop()
		err := run(ctx, c)
		if s := supervise.SignalCause(ctx); err != nil && s != nil {
			return s
		}
		return err
	})
}

// rawAction is like action, for a command that handles signals itself.
func (p *program) rawAction(run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return func(flags *cli.Context) error {
		p.Quiet, p.Verbose = flags.Bool("quiet"), flags.Bool("verbose")
		c := &cmdContext{program: p, flags: flags}
		c.admin = c.newAdminClient()
		switch format := flags.String("output"); strings.ToLower(format) {
		case "json":
			c.JSON = true
		case "table":
		default:
			return c.usageErrorf("invalid output format %q (use table or json)", format)
		}
		// A command that reads node settings checks its input in loadSettings.
		if cmdline.Lookup(flags.Command.Flags, "config") == nil {
			if err := c.checkInput(nil); err != nil {
				return err
			}
		}
		return c.withIdentityHint(c.diagnoseError(flags.Context, run(flags.Context, c)))
	}
}

// usageErrorf returns a usage error for the running command.
func (c *cmdContext) usageErrorf(format string, args ...any) error {
	return &exit.UsageError{Message: fmt.Sprintf(format, args...), Command: commandPath(c.flags)}
}

// positionalArgs returns the positional arguments, without the "--" that may separate them.
func (c *cmdContext) positionalArgs() []string {
	args := c.flags.Args().Slice()
	if i := slices.Index(args, "--"); i >= 0 { // arguments after "--" may start with a dash
		args = slices.Delete(args, i, i+1)
	}
	return args
}

// args returns the positional arguments. It fails unless there is exactly one for each name.
func (c *cmdContext) args(names ...string) ([]string, error) {
	args := c.positionalArgs()
	if len(args) < len(names) {
		return nil, c.usageErrorf("missing %s", names[len(args)])
	}
	if len(args) > len(names) {
		return nil, c.unexpectedArg(args[len(names)], "")
	}
	return args, nil
}

// argList returns the arguments of a command that takes one or more of the same kind.
func (c *cmdContext) argList(name string) ([]string, error) {
	args := slices.DeleteFunc(c.flags.Args().Slice(), func(arg string) bool { return arg == "--" })
	if len(args) == 0 {
		return nil, c.usageErrorf("missing %s", name)
	}
	for _, arg := range args {
		if strings.IndexAny(arg, "–—") == 0 {
			return nil, c.unexpectedArg(arg, "")
		}
	}
	return args, nil
}

// unexpectedArg returns the error for an extra argument. It detects the typographic dashes that
// word processors substitute for "--".
func (c *cmdContext) unexpectedArg(arg, remedy string) error {
	if strings.IndexAny(arg, "–—") == 0 {
		return c.usageErrorf("%q starts with a typographic dash; use --%s", arg, strings.TrimLeft(arg, "-–—"))
	}
	return c.usageErrorf("unexpected argument %q%s", arg, remedy)
}

// isOnCommandLine reports whether a flag was set on the command line, as opposed to in the
// environment.
func (c *cmdContext) isOnCommandLine(name string) bool { return slices.Contains(c.flagNames, name) }

func httpFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "http", EnvVars: []string{"LOCKD_HTTP"}, Value: "127.0.0.1:" + adminclient.DefaultHTTPPort,
		Usage: "Use the node whose HTTP address is `HOST:PORT` instead of --endpoints. Add https:// to require TLS",
	}
}

// configFlag returns the --config flag for commands that read a node's settings without running it.
func configFlag() cli.Flag {
	return &cli.StringFlag{
		Name:    "config",
		EnvVars: []string{"LOCKD_CONFIG"},
		Usage:   "Node configuration `FILE` (YAML), as for lockd serve",
	}
}

// loadSettings loads the node settings from --config, the environment and the command's flags.
// It then calls checkInput, which depends on them.
func (c *cmdContext) loadSettings() (*config.Config, error) {
	settings, err := config.Load(c.flags.String("config"), c.flags, c.isOnCommandLine)
	if err != nil {
		return nil, &exit.Error{
			Code: exit.Usage,
			Err:  err,
			Hint: (&exit.UsageError{Command: commandPath(c.flags)}).Hint(),
		}
	}
	return settings, c.checkInput(settings)
}

// hasNodeSettings reports whether the command line or the environment configures a node.
func (c *cmdContext) hasNodeSettings() bool {
	return c.flags.IsSet("config") || slices.ContainsFunc(config.Settings(), func(s config.Setting) bool {
		return c.isOnCommandLine(s.Name) || os.Getenv(s.EnvVar()) != ""
	})
}
