//go:build unix

package inspectcmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestSessionVariableIsPublicID checks that LOCKD_SESSION contains the public ID of the session
// that holds the lock.
func TestSessionVariableIsPublicID(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	for _, subcommand := range []string{"lock", "elect"} {
		p := clitest.NewProcess(t, endpoint, subcommand, subcommand, "-c",
			clitest.OpenPipe+`echo "$LOCKD_SESSION" >&3; `+clitest.LoopForever)
		lines := p.WithPipe()
		p.Start()
		id := pipetest.ReadLine(t, lines)
		info, err := c.Get(t.Context(), subcommand)
		if err != nil || info.Holders[0].Session.String() != id {
			t.Errorf("%s: LOCKD_SESSION=%s does not match the holder in %+v (error %v)", subcommand, id, info, err)
		}
		stdout, stderr, code := runInProcess(t, "-e", endpoint, "session", "show", id)
		if code != 0 || !strings.Contains(stdout, id) {
			t.Errorf("%s: session show: got exit code %d (want 0), output:\n%s%s", subcommand, code, stdout, stderr)
		}
	}
}
