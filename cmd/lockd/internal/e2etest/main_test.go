package e2etest

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/accesscmd"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/clustercmd"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/gatewaycmd"
	"github.com/lockd/lockd/cmd/lockd/internal/helpcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/inspectcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockadmincmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/servecmd"
	"github.com/lockd/lockd/cmd/lockd/internal/snapshotcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/tlscmd"
)

func TestMain(m *testing.M) { clitest.Main(m, commands) }

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return append(inspectcmd.Commands(p),
		lockcmd.Lock(p), lockcmd.Elect(p), lockcmd.Lease(p), lockadmincmd.Break(p), lockadmincmd.Slots(p),
		servecmd.Serve(p, gatewaycmd.CheckInstalled), gatewaycmd.Gateway(p), clustercmd.Status(p),
		clustercmd.Health(p), clustercmd.Doctor(p), clustercmd.Cluster(p), clustercmd.Keyring(p), accesscmd.Access(p),
		tlscmd.TLS(p), tlscmd.Setup(p), snapshotcmd.Snapshot(p), helpcmd.Completion(p), helpcmd.Complete(p),
		helpcmd.Version(p))
}

// runInProcess runs lockd in the test process.
func runInProcess(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return clitest.RunInProcess(t, commands, args...)
}

// runAgainst is like runInProcess, with an endpoint. It takes a tenth of the CPU time of a
// subprocess.
func runAgainst(t *testing.T, endpoint string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return runInProcess(t, append([]string{"-e", endpoint}, args...)...)
}
