package lockadmincmd

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/inspectcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
)

func TestMain(m *testing.M) { clitest.Main(m, commands) }

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return append(inspectcmd.Commands(p), Break(p), lockcmd.Lease(p))
}

// runAgainst runs lockd in the test process, with an endpoint. It takes a tenth of the CPU time of
// a subprocess.
func runAgainst(t *testing.T, endpoint string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return clitest.RunInProcess(t, commands, append([]string{"-e", endpoint}, args...)...)
}
