//go:build unix

package main

import (
	"os"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// TestAtLeastIsBrokenLikeAnyLock, immediately or gracefully, and the break ends the minimum too.
func TestAtLeastIsBrokenLikeAnyLock(t *testing.T) {
	t.Parallel()
	endpoint, c := currentServer(t)
	for name, o := range map[string]client.BreakOptions{"now": {Now: true}, "graceful": {Grace: patience}} {
		p := command(t, endpoint, "lock", name, "--at-least", "1h", "--ttl", "10m", "-c", opened+forever)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		breakHolder(t, c, name, o)
		if code := p.code(); code != exit.LockLost {
			t.Errorf("%s: code %d, %s", name, code, p.err.String())
		}
		mustLock(t, c, name)
	}
}

// TestAtLeastEndsAsARelease after a clean run, so that no lock-delay follows.
func TestAtLeastEndsAsARelease(t *testing.T) {
	t.Parallel()
	endpoint, c := currentServer(t)
	gate := pipetest.Mkfifo(t)
	script := opened + `echo ready >&3; read go <"` + gate + `"`
	p := command(t, endpoint, "lock", "a", "--at-least", "2s", "--lock-delay", "1m", "-c", script)
	lines := p.withPipe()
	p.start()
	expectLine(t, lines, "ready")
	// Only a request that is already queued is notified of a release.
	l, err := c.Lock(t.Context(), "a", client.MaxWait(patience), client.OnQueued(func(client.Queued) {
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Error(err)
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	if how := l.Previous().How; how != client.HowReleased {
		t.Errorf("the previous hold is recorded as %v", how)
	}
	if code := p.code(); code != 0 {
		t.Errorf("code %d, %s", code, p.err.String())
	}
}

func TestInvalidTakeIsRejected(t *testing.T) {
	for _, args := range []string{"--take 2", "--slots 2 --take 3", "--slots 2 --take -1"} {
		_, errs, code := runHere(t, append([]string{"lock", "a"}, strings.Fields(args)...)...)
		if code != exit.Usage || !strings.Contains(errs, "--take") || !strings.Contains(errs, "--slots") {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
}
