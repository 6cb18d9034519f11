//go:build unix

package e2etest

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestElectSurvivesCertificateExpiry restarts the node after the leader's certificate has expired.
// The candidate must name the cause, and must be elected again after the certificate is renewed.
func TestElectSurvivesCertificateExpiry(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	node := testcluster.StartMTLS(t)
	flags := []string{"--cacert", node.CAFile, "--cert", node.CertFile, "--key", node.KeyFile, "--timeout", "5s"}
	p := clitest.NewProcess(t, node.Endpoints()[0], append(flags, "elect", "a", "--ttl", clitest.ShortTTL, "--",
		"sh", "-c", clitest.OpenPipe+`echo "$LOCKD_TOKEN" >&3; while :; do sleep 0.05; done`)...)
	name, lines := pipetest.Listen(t)
	p.Env = append(p.Env, "PIPE="+name)
	pipe, err := os.OpenFile(name, os.O_RDWR, 0) // keeps the pipe open between the commands
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = pipe.Close() }()
	p.Start()
	firstToken := pipetest.ReadLine(t, lines)

	node.AdvanceClock(2 * time.Hour)
	node.Restart()
	_, stderr, code := clitest.Run(t, node.Endpoints()[0], append(flags, "ls")...)
	if code != exit.Unavailable || !strings.Contains(stderr, "client certificate, which has expired") {
		t.Errorf("ls: got exit code %d and %q, want an error about the expired certificate", code, stderr)
	}
	clitest.WaitFor(t, "the cause of the outage", func() bool {
		return strings.Contains(p.ErrBuf.String(), "expired certificate")
	})
	node.Install(node.Issue(3 * time.Hour))
	if token := pipetest.ReadLine(t, lines); token <= firstToken {
		t.Errorf("got token %s after the renewal, want more than %s", token, firstToken)
	}
}
