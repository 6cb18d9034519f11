package servecmd

import (
	"os"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/accesscmd"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/clustercmd"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/gatewaycmd"
	"github.com/lockd/lockd/cmd/lockd/internal/inspectcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/snapshotcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/tlscmd"
)

// originalEnv contains the LOCKD_ variables that TestMain has removed. Some configure the tests.
var originalEnv map[string]string

func TestMain(m *testing.M) {
	clitest.RunCommands(commands)
	originalEnv = clitest.Isolate()
	os.Exit(m.Run())
}

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return append(inspectcmd.Commands(p),
		Serve(p, gatewaycmd.CheckInstalled), gatewaycmd.Gateway(p), lockcmd.Lock(p), lockcmd.Lease(p),
		clustercmd.Status(p), clustercmd.Health(p), clustercmd.Doctor(p), clustercmd.Cluster(p), accesscmd.Access(p),
		tlscmd.TLS(p), tlscmd.Setup(p), snapshotcmd.Snapshot(p))
}

// runInProcess runs lockd in the test process.
func runInProcess(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return clitest.RunInProcess(t, commands, args...)
}
