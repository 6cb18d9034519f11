package accesscmd

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/gatewaycmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/servecmd"
)

func TestMain(m *testing.M) { clitest.Main(m, commands) }

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return []*cli.Command{Access(p), lockcmd.Lock(p), servecmd.Serve(p, gatewaycmd.CheckInstalled)}
}
