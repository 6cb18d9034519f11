package inspectcmd

import (
	"bytes"
	"flag"
	"io"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/clustercmd"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/lockadmincmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
)

func TestMain(m *testing.M) { clitest.Main(m, commands) }

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return append(Commands(p),
		lockcmd.Lock(p), lockcmd.Elect(p), lockcmd.Lease(p), lockadmincmd.Break(p), lockadmincmd.Slots(p),
		clustercmd.Status(p), clustercmd.Doctor(p))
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

// newTestContext returns the context of a command with the given flags, which may be nil.
func newTestContext(stdout, stderr io.Writer, flags *flag.FlagSet) *cmdContext {
	p := clitest.NewProgram(commands, nil, stdout, stderr)
	return &cmdContext{&command.Context{Program: p, Flags: cli.NewContext(nil, flags, nil)}}
}

func captureOutput(asJSON bool, f func(*cmdContext) error) (string, error) {
	var out bytes.Buffer
	c := newTestContext(&out, io.Discard, nil)
	c.JSON = asJSON
	err := f(c)
	return out.String(), err
}

// noShard is the argument for a lock that is not an item of a pool.
var noShard lockview.Shard
