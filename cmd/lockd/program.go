package main

import (
	"context"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/gatewaycmd"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/tlscmd"
)

// A program is one run of lockd. Its methods return the commands that this package defines.
type program struct{ *command.Program }

func newProgram(stdin *os.File, stdout, stderr io.Writer) *command.Program {
	p := command.NewProgram(commands, stdin, stdout, stderr)
	p.FindLocalNode = localnode.Find
	return p
}

// Command categories in the help.
const (
	groupLock      = command.GroupLock
	groupInspect   = "Inspection commands"
	groupLockAdmin = "Lock administration"
	groupCluster   = command.GroupCluster
	groupOther     = "Other commands"
)

// commands implements [command.Commands].
func commands(base *command.Program) []*cli.Command {
	p := &program{base}
	return []*cli.Command{
		lockcmd.Lock(p.Program),
		lockcmd.Elect(p.Program),
		p.leaseCommand(),
		p.breakCommand(),
		p.slotsCommand(),
		p.lsCommand(),
		p.showCommand(),
		p.whyCommand(),
		p.watchCommand(),
		p.jobsCommand(),
		p.historyCommand(),
		p.topCommand(),
		p.leaderCommand(),
		p.checkTokenCommand(),
		p.sessionCommand(),
		p.statusCommand(),
		p.serveCommand(),
		gatewaycmd.Gateway(p.Program),
		p.healthCommand(),
		p.doctorCommand(),
		p.clusterCommand(),
		p.keyringCommand(),
		p.accessCommand(),
		tlscmd.TLS(p.Program),
		tlscmd.Setup(p.Program),
		p.snapshotCommand(),
		p.benchCommand(),
		p.completionCommand(),
		p.completeCommand(),
		p.kubernetesSecretsCommand(),
		p.manCommand(),
		p.versionCommand(),
	}
}

// A cmdContext is the context of a running command that this package defines.
type cmdContext struct {
	*command.Context
	admin *adminclient.Client
}

// action is like [command.Program.Action], for a command of this package.
func (p *program) action(run func(context.Context, *cmdContext) error) cli.ActionFunc {
	return p.Action(func(ctx context.Context, c *command.Context) error {
		return run(ctx, &cmdContext{Context: c, admin: c.NewAdminClient()})
	})
}
