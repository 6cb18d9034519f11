// Lockd is the server and the command line client of the lockd distributed lock service.
//
// To start an in-memory node and run a command under a lock:
//
//	lockd serve --dev
//	lockd lock jobs/nightly -- ./nightly.sh
//
// Run "lockd help" for a list of commands, and "lockd help COMMAND" for details and examples.
//
// The code has three layers. This package only lists the commands. Each package under internal
// whose name ends in "cmd" implements a group of commands, and imports no other group. The
// remaining packages there support the groups, and import none of them.
package main

import (
	"context"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/accesscmd"
	"github.com/lockd/lockd/cmd/lockd/internal/benchcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/clustercmd"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/gatewaycmd"
	"github.com/lockd/lockd/cmd/lockd/internal/helpcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/inspectcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/cmd/lockd/internal/lockadmincmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/servecmd"
	"github.com/lockd/lockd/cmd/lockd/internal/snapshotcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/tlscmd"
)

func main() {
	p := newProgram(os.Stdin, os.Stdout, os.Stderr)
	os.Exit(p.Run(context.Background(), os.Args[1:]))
}

func newProgram(stdin *os.File, stdout, stderr io.Writer) *command.Program {
	p := command.NewProgram(commands, stdin, stdout, stderr)
	p.FindLocalNode = localnode.Find
	return p
}

// commands implements [command.Commands].
func commands(p *command.Program) []*cli.Command {
	return slices.Concat([]*cli.Command{
		lockcmd.Lock(p),
		lockcmd.Elect(p),
		lockcmd.Shards(p),
		lockcmd.Lease(p),
		lockadmincmd.Break(p),
		lockadmincmd.Slots(p),
	}, inspectcmd.Commands(p), []*cli.Command{
		clustercmd.Status(p),
		servecmd.Serve(p, gatewaycmd.CheckInstalled),
		gatewaycmd.Gateway(p),
		clustercmd.Health(p),
		clustercmd.Doctor(p),
		clustercmd.Cluster(p),
		clustercmd.Keyring(p),
		accesscmd.Access(p),
		tlscmd.TLS(p),
		tlscmd.Setup(p),
		snapshotcmd.Snapshot(p),
		benchcmd.Bench(p),
		helpcmd.Completion(p),
		helpcmd.Complete(p),
		tlscmd.KubernetesSecrets(p),
		helpcmd.Man(p),
		helpcmd.Version(p),
	})
}
