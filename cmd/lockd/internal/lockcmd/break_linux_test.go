package lockcmd

import (
	"fmt"
	"io"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestNextHolderSeesBreakOnTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	l := clitest.MustLock(t, c, "x")
	clitest.BreakHolder(t, c, "x", client.BreakOptions{Now: true})
	master, slave := clitest.OpenPTY(t)
	p := clitest.NewProcess(t, endpoint, "lock", "x", "--", "true")
	p.Stderr = slave
	p.Start().ExitCode()
	if err := slave.Close(); err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(master) // the read ends with EIO, because the slave is closed
	want := fmt.Sprintf(`the previous hold of "x" (token %d) was broken and may have left work unfinished`, l.Token())
	if !strings.Contains(string(text), want) {
		t.Errorf("got %q, want %q", text, want)
	}
}
