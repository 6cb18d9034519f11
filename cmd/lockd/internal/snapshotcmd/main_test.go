package snapshotcmd

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/clustercmd"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/inspectcmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockadmincmd"
	"github.com/lockd/lockd/cmd/lockd/internal/lockcmd"
)

func TestMain(m *testing.M) { clitest.Main(m, commands) }

// commands returns the commands of the lockd that these tests run.
func commands(p *command.Program) []*cli.Command {
	return append(inspectcmd.Commands(p), Snapshot(p), lockcmd.Lease(p), lockadmincmd.Break(p), clustercmd.Cluster(p))
}
