package e2etest

import (
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestVersionExplainsFormatsOnTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, _, screen := clitest.StartOnTerminal(t, clitest.ClosedAddress(t), `"$0" version`)
	clitest.WaitForLine(t, screen, "client protocol 1, cluster version 1-")
}
