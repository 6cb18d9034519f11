package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/help"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/buildinfo"
)

// A Program is one run of lockd, with its standard streams.
type Program struct {
	output.Printer
	Stdin   *os.File
	Version string       // version of the binary, for logs and traces
	Line    cmdline.Line // set by Run
	// FindLocalNode is called before the action of a command. If it is nil, commands ignore the
	// node on this host.
	FindLocalNode func(context.Context, *Context) (LocalNode, error)

	commands Commands
}

// Commands returns new top-level commands whose actions run in p, in the order of the help.
type Commands func(p *Program) []*cli.Command

// NewProgram returns a program that consists of the given commands.
func NewProgram(commands Commands, stdin *os.File, stdout, stderr io.Writer) *Program {
	return &Program{
		Stdout: stdout, Stderr: stderr, Stdin: stdin,
		Version: buildinfo.Read().Version, commands: commands,
	}
}

// Command categories in the help.
const (
	GroupLock      = "Lock commands"
	GroupInspect   = "Inspection commands"
	GroupLockAdmin = "Lock administration"
	GroupCluster   = "Cluster administration"
	GroupOther     = "Other commands"
)

// Run executes the command line and returns the exit code.
func (p *Program) Run(ctx context.Context, args []string) int {
	supervise.ReapOrphans()
	cleanVariables()
	app := p.App()
	if len(args) > 0 && args[0] == "--version" {
		args = append([]string{"version"}, args[1:]...)
	}
	line, err := cmdline.Parse(app, args)
	switch {
	case line.Help && (err == nil || !line.HelpTopic):
		help.Print(p.Stdout, app, line.Path())
		return 0
	case err != nil:
		return p.ReportError(err)
	case line.Last().NeedsSubcommand(): // a command or subcommand is missing
		if len(args) > 0 {
			return p.ReportError(line.UsageError("missing command: use " + cmdline.JoinNames(line.Last().Commands)))
		}
		help.Print(p.Stdout, app, nil)
		return 0
	}
	if slices.Contains(line.Last().OverriddenFlags(), "--command") {
		return p.ReportError(line.UsageError("--command may be given only once"))
	}
	if err := line.NormalizeEnv(); err != nil {
		return p.ReportError(err)
	}
	p.Line = *line
	return p.ReportError(app.RunContext(ctx, line.Normalize()))
}

// cleanVariables removes empty LOCKD_* variables, so that they count as unset. Compose files and
// systemd units produce them when they expand an undefined variable. It also trims the identity,
// which ends with a carriage return if its environment file has CRLF.
func cleanVariables() {
	_ = os.Setenv(IdentityVariable, strings.TrimSpace(os.Getenv(IdentityVariable))) // the name is valid
	for _, v := range os.Environ() {
		if name, value, _ := strings.Cut(v, "="); value == "" && strings.HasPrefix(name, "LOCKD_") {
			_ = os.Unsetenv(name) // cannot fail for an existing name
		}
	}
}

// App returns a new command tree, whose flags have their default values.
func (p *Program) App() *cli.App {
	app := &cli.App{
		Name:      "lockd",
		Usage:     "Distributed locks, leases and leader election",
		UsageText: "lockd [flags] COMMAND [flags] [ARGUMENT...]",
		Description: `Results go to standard output and messages to standard error.

Exit codes: 0 success, 1 failure, 2 usage error, 69 cluster unavailable, 75 lock
not acquired, 76 lock lost, 77 permission denied, 126 command not executable,
127 command not found, 128+n terminated by signal n.

"lockd lock" and "lockd elect" run a command of your choice. Unless one of these
errors occurs, they exit with the exit code of that command.

Run "lockd help COMMAND" for details on a command.

Examples:
lockd serve --dev                          # start an in-memory node
lockd lock jobs/nightly -- ./nightly.sh    # run a command under a lock
lockd show jobs/nightly                    # list holders and waiters`,
		Flags:    GlobalFlags(),
		Commands: p.commands(p),
		HideHelp: true, HideVersion: true,
		Reader: p.Stdin, Writer: p.Stdout, ErrWriter: p.Stderr,
		ExitErrHandler: func(*cli.Context, error) {}, // Run handles errors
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

// onUsageError converts a flag parsing error to an exit.UsageError. Without it, package cli would
// print the whole help text.
func onUsageError(flags *cli.Context, err error, _ bool) error {
	return &exit.UsageError{
		Message: strings.Replace(err.Error(), " for flag -", " for --", 1),
		Command: commandPath(flags),
	}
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

// GlobalFlags returns the flags that every command accepts.
func GlobalFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{
			Name: "endpoints", Aliases: []string{"e"}, EnvVars: []string{"LOCKD_ENDPOINTS"},
			Usage: "Client addresses of one or more nodes, `HOST:PORT`,...",
			Value: cli.NewStringSlice(DefaultEndpoint),
		},
		&cli.StringFlag{
			Name: "prefer", EnvVars: []string{"LOCKD_PREFER"}, Value: string(client.PreferLeader),
			Usage: "Preferred `NODES` to connect to: leader or learners (non-voting nodes). Use learners to keep " +
				"client connections off a busy leader",
		},
		&cli.DurationFlag{
			Name: "timeout", EnvVars: []string{"LOCKD_TIMEOUT"}, Value: defaultTimeout,
			Usage: "Maximum `DURATION` of each request. To limit the wait for a lock, use --wait instead",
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
		&cli.BoolFlag{
			Name:     "insecure",
			EnvVars:  []string{"LOCKD_INSECURE"},
			Usage:    "Allow unprotected traffic beyond loopback; certificates are still verified",
			Category: securityCategory,
		},
	}
}

const securityCategory = "Security"

// ReportError prints err and its hint to standard error, and returns the exit code.
func (p *Program) ReportError(err error) int {
	code, hint := exit.Status(err)
	_, signaled := errors.AsType[*exit.SignalError](err)
	if f, ok := errors.AsType[*exit.Error](err); err == nil || signaled || (ok && f.Err == nil) {
		return code
	}
	label := "lockd: "
	if output.UseColor(p.Stderr) {
		label = "\x1b[1;31mlockd:\x1b[0m "
	}
	text := strings.TrimPrefix(err.Error(), "lockd: ")
	if hint != "" {
		text += "\n" + hint
	}
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = output.Sanitize(lines[i]) // errors from a node may quote untrusted text
	}
	fmt.Fprintln(p.Stderr, label+strings.Join(lines, "\n       "))
	return code
}
