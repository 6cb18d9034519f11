package clustercmd

import (
	"bytes"
	"io"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/gatewaycmd"
	"github.com/lockd/lockd/cmd/lockd/internal/inspectcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/snapshotcmd"
)

func TestMain(m *testing.M) { clitest.Main(m, commands) }

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return append(inspectcmd.Commands(p),
		Status(p), Health(p), Doctor(p), Cluster(p), Keyring(p), lockcmd.Lease(p), snapshotcmd.Snapshot(p),
		gatewaycmd.Gateway(p))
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

func captureOutput(asJSON bool, f func(*cmdContext) error) (string, error) {
	var out bytes.Buffer
	c := &cmdContext{Context: &command.Context{Program: clitest.NewProgram(commands, nil, &out, io.Discard)}}
	c.JSON = asJSON
	err := f(c)
	return out.String(), err
}
