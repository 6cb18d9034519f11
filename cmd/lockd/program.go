package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
)

// A program is one run of lockd, with its standard streams.
type program struct {
	in       *os.File
	out, err io.Writer
	given    []string // names of the flags on the command line
}

// A cmdContext holds the parsed flags and the state of the running command.
type cmdContext struct {
	*program
	flags           *cli.Context
	given           []string
	json            bool
	quiet, verbose  bool
	connected       bool                 // a client was created
	terminating     bool                 // SIGTERM or SIGINT arrived during the command
	startWaitReport func() (stop func()) // starts reporting why a request is waiting
	stopWaitReport  func()               // stops that report; nil if none is running
	releaseTimedOut bool                 // a release timed out, so disconnect must not wait

	nodeSelection
}

// Command categories in the help.
const (
	groupLock      = "Lock commands"
	groupInspect   = "Inspection commands"
	groupLockAdmin = "Lock administration"
	groupCluster   = "Cluster administration"
	groupOther     = "Other commands"
)

// run executes the command line and returns the exit code.
func (p *program) run(ctx context.Context, args []string) int {
	reapOrphans()
	unsetEmptyVariables()
	app := p.app()
	if len(args) > 0 && args[0] == "--version" {
		args = append([]string{"version"}, args[1:]...)
	}
	line, err := read(app, args)
	switch {
	case line.help && (err == nil || !line.topic):
		printHelp(p.out, app, line.path())
		return 0
	case err != nil:
		return p.reportError(err)
	case len(line.last().commands) > 0: // a command or subcommand is missing
		if len(args) > 0 {
			return p.reportError(line.usage("missing command: use " + oneOf(line.last().commands)))
		}
		printHelp(p.out, app, nil)
		return 0
	}
	for _, name := range line.last().overridden() {
		switch {
		case name == "--command":
			return p.reportError(line.usage("--command may be given only once"))
		case line.levels[1].name == "serve":
			fmt.Fprintf(p.err, "lockd: %s was given more than once; using the last value\n", name)
		}
	}
	p.given = line.given()
	return p.reportError(app.RunContext(ctx, line.ordered()))
}

// unsetEmptyVariables removes empty LOCKD_* variables, so that they count as unset. Compose files
// and systemd units produce them when they expand an undefined variable.
func unsetEmptyVariables() {
	for _, v := range os.Environ() {
		if name, value, _ := strings.Cut(v, "="); value == "" && strings.HasPrefix(name, "LOCKD_") {
			_ = os.Unsetenv(name) // cannot fail for an existing name
		}
	}
}

func (p *program) app() *cli.App {
	app := &cli.App{
		Name:      "lockd",
		Usage:     "Distributed locks, leases and leader election",
		UsageText: "lockd [flags] COMMAND [flags] [ARGUMENT...]",
		Description: `Results go to standard output and messages to standard error.
Run "lockd help COMMAND" for details on a command.

Exit codes: 0 success, 1 failure, 2 usage error, 69 cluster unavailable, 75 lock
not acquired, 76 lock lost, 77 permission denied, 126 command not executable,
127 command not found, 128+n terminated by signal n. Otherwise lock and elect
return the command's exit code.

Examples:
lockd serve --dev                          # start an in-memory node
lockd lock jobs/nightly -- ./nightly.sh    # run a command under a lock
lockd show jobs/nightly                    # list holders and waiters`,
		Flags: globalFlags(),
		Commands: []*cli.Command{
			p.lockCommand(),
			p.electCommand(),
			p.leaseCommand(),
			p.breakCommand(),
			p.slotsCommand(),
			p.lsCommand(),
			p.showCommand(),
			p.whyCommand(),
			p.watchCommand(),
			p.historyCommand(),
			p.topCommand(),
			p.leaderCommand(),
			p.checkTokenCommand(),
			p.sessionCommand(),
			p.statusCommand(),
			p.serveCommand(),
			p.healthCommand(),
			p.doctorCommand(),
			p.clusterCommand(),
			p.keyringCommand(),
			p.accessCommand(),
			p.tlsCommand(),
			p.setupCommand(),
			p.snapshotCommand(),
			p.benchCommand(),
			p.completionCommand(),
			p.completeCommand(),
			p.manCommand(),
			p.versionCommand(),
		},
		HideHelp: true, HideVersion: true,
		Reader: p.in, Writer: p.out, ErrWriter: p.err,
		ExitErrHandler: func(*cli.Context, error) {}, // run handles errors
	}
	app.OnUsageError = onUsageError
	var configure func(commands []*cli.Command)
	configure = func(commands []*cli.Command) {
		for _, c := range commands {
			c.HideHelp, c.OnUsageError = true, onUsageError
			configure(c.Subcommands)
		}
	}
	configure(app.Commands)
	return app
}

// onUsageError converts a flag error from package cli, which would otherwise print the whole help.
func onUsageError(flags *cli.Context, err error, _ bool) error {
	return &usageError{text: strings.Replace(err.Error(), " for flag -", " for --", 1), path: commandPath(flags)}
}

// commandPath returns the names of the running command and its parents, outermost first.
func commandPath(flags *cli.Context) []string {
	var path []string
	for _, parent := range flags.Lineage() {
		if parent.Command != nil && parent.Command.Name != "" && parent.Command.Name != "lockd" {
			path = append(path, parent.Command.Name)
		}
	}
	slices.Reverse(path)
	return path
}

func globalFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{
			Name: "endpoints", Aliases: []string{"e"}, EnvVars: []string{"LOCKD_ENDPOINTS"},
			Usage: "Client addresses of one or more nodes, `HOST:PORT`,...",
			Value: cli.NewStringSlice("127.0.0.1:7400"),
		},
		&cli.StringFlag{
			Name: "prefer", EnvVars: []string{"LOCKD_PREFER"}, Value: string(client.PreferLeader),
			Usage: "Preferred `NODES` to connect to: leader, or learners for very many clients",
		},
		&cli.DurationFlag{
			Name: "timeout", EnvVars: []string{"LOCKD_TIMEOUT"}, Value: defaultTimeout,
			Usage: "Request timeout `DURATION`; does not limit the wait for a lock",
		},
		&cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, EnvVars: []string{"LOCKD_OUTPUT"}, Value: "table",
			Usage: "Output `FORMAT`: table or json",
		},
		&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "Print only errors to standard error"},
		&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "Print queue and connection details"},
		&cli.BoolFlag{
			Name:     "tls",
			EnvVars:  []string{"LOCKD_TLS"},
			Usage:    "Connect with TLS; implied by --cacert and --cert",
			Category: securityCategory,
		},
		&cli.StringFlag{
			Name:     "cacert",
			EnvVars:  []string{"LOCKD_CACERT"},
			Usage:    "CA certificate `FILE` for verifying nodes (PEM)",
			Category: securityCategory,
		},
		&cli.StringFlag{
			Name:     "cert",
			EnvVars:  []string{"LOCKD_CERT"},
			Usage:    "Client certificate `FILE` for mTLS (PEM)",
			Category: securityCategory,
		},
		&cli.StringFlag{
			Name:     "key",
			EnvVars:  []string{"LOCKD_KEY"},
			Usage:    "Client private key `FILE` for mTLS (PEM)",
			Category: securityCategory,
		},
		&cli.StringFlag{
			Name:     "server-name",
			EnvVars:  []string{"LOCKD_SERVER_NAME"},
			Usage:    "Verify node certificates against `NAME` instead of the host name",
			Category: securityCategory,
		},
		&cli.StringFlag{
			Name:     "credential-file",
			EnvVars:  []string{"LOCKD_CREDENTIAL_FILE"},
			Usage:    "Authenticate with the credential in `FILE`",
			Category: securityCategory,
		},
	}
}

const securityCategory = "Security"

// action adapts run to a cli.ActionFunc. SIGINT and SIGTERM cancel its context and determine the
// exit code.
func (p *program) action(run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return p.rawAction(func(ctx context.Context, c *cmdContext) error {
		ctx, stop := untilSignal(ctx)
		defer stop()
		err := run(ctx, c)
		if s := stoppedBy(ctx); err != nil && s != nil {
			return s
		}
		return err
	})
}

// rawAction is like action, for a command that handles signals itself.
func (p *program) rawAction(run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return func(flags *cli.Context) error {
		c := &cmdContext{
			program: p,
			flags:   flags,
			given:   p.given,
			quiet:   flags.Bool("quiet"),
			verbose: flags.Bool("verbose"),
		}
		switch format := flags.String("output"); format {
		case "json":
			c.json = true
		case "table":
		default:
			return c.usageErrorf("invalid output format %q (use table or json)", format)
		}
		return c.withIdentityHint(c.diagnoseError(flags.Context, run(flags.Context, c)))
	}
}

// usageErrorf returns a usage error for the running command.
func (c *cmdContext) usageErrorf(format string, args ...any) error {
	return &usageError{text: fmt.Sprintf(format, args...), path: commandPath(c.flags)}
}

// args returns the positional arguments. It fails unless there is exactly one for each name.
func (c *cmdContext) args(names ...string) ([]string, error) {
	args := c.flags.Args().Slice()
	if i := slices.Index(args, "--"); i >= 0 { // arguments after "--" may start with a dash
		args = slices.Delete(args, i, i+1)
	}
	if len(args) < len(names) {
		return nil, c.usageErrorf("missing %s", names[len(args)])
	}
	if len(args) > len(names) {
		return nil, c.unexpectedArg(args[len(names)], "")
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

// Infof prints a message to standard error unless Quiet is set.
func (c *cmdContext) say(format string, args ...any) {
	if !c.quiet {
		fmt.Fprintln(c.err, "lockd: "+plain(fmt.Sprintf(format, args...)))
	}
}

// Verbosef prints a message to standard error if Verbose is set.
func (c *cmdContext) detail(format string, args ...any) {
	if c.verbose {
		fmt.Fprintln(c.err, "lockd: "+plain(fmt.Sprintf(format, args...)))
	}
}

const (
	defaultTimeout = 5 * time.Second
	closeTimeout   = 3 * time.Second // for releasing locks on exit
)
