//go:build unix

package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/lockd/locktable"
)

// currentServer runs one node and waits until it supports every feature.
func currentServer(t *testing.T) (endpoint string, c *client.Client) {
	t.Helper()
	endpoint = server(t)
	c = holder(t, endpoint)
	awaitNewestVersion(t, c, endpoint)
	return endpoint, c
}

// awaitNewestVersion waits until a node has the highest cluster version.
func awaitNewestVersion(t *testing.T, c *client.Client, endpoint string) {
	t.Helper()
	until(t, "the cluster has its newest version", func() bool {
		s, err := c.Status(t.Context(), endpoint)
		return err == nil && s.ClusterVersion == locktable.VersionMax
	})
}

// breakHolder breaks the first hold of a lock.
func breakHolder(t *testing.T, c *client.Client, name string, o client.BreakOptions) {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if err != nil || len(info.Holders) == 0 {
		t.Fatalf("holders of %s: %+v, %v", name, info, err)
	}
	if err := c.Break(t.Context(), name, info.Holders[0].Token, o); err != nil {
		t.Fatal(err)
	}
}

// expectLine fails unless the command's next line is want.
func expectLine(t *testing.T, lines <-chan string, want string) {
	t.Helper()
	if got := pipetest.ReadLine(t, lines); got != want {
		t.Fatalf("the command printed %q, want %q", got, want)
	}
}

// TestBreakNowKillsACommandThatIgnoresTerm also covers a break with a long grace period that is
// followed by an immediate one.
func TestBreakNowKillsACommandThatIgnoresTerm(t *testing.T) {
	t.Parallel()
	endpoint, c := currentServer(t)
	for _, test := range []struct {
		args     string
		graceful bool
	}{
		{"lock a", false},
		{"lock b", true},
		{"elect c --once", false},
	} {
		args := strings.Fields(test.args)
		args = append(args, "--ttl", "10m", "--stop-time", "200ms", "-c", opened+`trap '' TERM; `+forever)
		p := command(t, endpoint, args...)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		if test.graceful {
			breakHolder(t, c, args[1], client.BreakOptions{Grace: time.Hour})
			until(t, "the command is being stopped", func() bool { return strings.Contains(p.err.String(), "stopping the command") })
		}
		breakHolder(t, c, args[1], client.BreakOptions{Now: true})
		if code := p.code(); code != exit.LockLost || !strings.Contains(p.err.String(), "was killed") {
			t.Errorf("%s: code %d, %s", test.args, code, p.err.String())
		}
		pipetest.WaitClosed(t, lines)
	}
}

// TestBrokenCommandCanCleanUp for its stop time after an immediate break, and for the whole grace
// period after a graceful one.
func TestBrokenCommandCanCleanUp(t *testing.T) {
	t.Parallel()
	endpoint, c := currentServer(t)
	for stopTime, o := range map[string]client.BreakOptions{"1m": {Now: true}, "1ms": {Grace: time.Hour}} {
		p := command(t, endpoint, "lock", "a", "--ttl", "10m", "--stop-time", stopTime,
			"-c", opened+`trap 'sleep 0.2; echo clean >&3; exit' TERM; `+forever)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		breakHolder(t, c, "a", o)
		expectLine(t, lines, "clean")
		if code := p.code(); code != exit.LockLost || strings.Contains(p.err.String(), "killed") {
			t.Errorf("%+v: code %d, %s", o, code, p.err.String())
		}
	}
}

// TestElectExitsIfTheTermEndsDuringShutdown instead of starting the command again.
func TestElectExitsIfTheTermEndsDuringShutdown(t *testing.T) {
	t.Parallel()
	endpoint, c := currentServer(t)
	for name, test := range map[string]struct {
		script string
		signal syscall.Signal
	}{
		"term":   {signal: syscall.SIGTERM},
		"int":    {signal: syscall.SIGINT},
		"parent": {script: `kill -TERM $PPID; `},
	} {
		const trap = `trap 'trap "exit 0" TERM; echo stopping >&3' TERM INT; echo ready >&3; `
		p := command(t, endpoint, "elect", name, "-c", opened+trap+test.script+`while :; do sleep 0.05; done`)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		if test.signal != 0 {
			p.signal(test.signal)
		}
		expectLine(t, lines, "stopping")
		breakHolder(t, c, name, client.BreakOptions{Grace: time.Hour})
		until(t, "the term has ended", func() bool { return strings.Contains(p.err.String(), "leadership of") })
		if strings.Contains(p.err.String(), "campaigning again") {
			t.Fatalf("%s: %s", name, p.err.String())
		}
		if code := p.code(); code != exit.LockLost {
			t.Errorf("%s: code %d, %s", name, code, p.err.String())
		}
	}
}

// TestElectConflictCodeIsNoLoss, even if -E selects the exit code of a loss.
func TestElectConflictCodeIsNoLoss(t *testing.T) {
	endpoint := server(t)
	mustLock(t, holder(t, endpoint), "a")
	if _, errs, code := runProcess(t, endpoint, "elect", "a", "--try", "-E", "76"); code != exit.LockLost {
		t.Errorf("code %d, %s", code, errs)
	}
}

// TestSessionVariableIsThePublicID of the session that holds the lock.
func TestSessionVariableIsThePublicID(t *testing.T) {
	endpoint := server(t)
	c := holder(t, endpoint)
	for _, verb := range []string{"lock", "elect"} {
		p := command(t, endpoint, verb, verb, "-c", opened+`echo "$LOCKD_SESSION" >&3; `+forever)
		lines := p.withPipe()
		p.start()
		id := pipetest.ReadLine(t, lines)
		info, err := c.Get(t.Context(), verb)
		if err != nil || info.Holders[0].Session.String() != id {
			t.Errorf("%s: LOCKD_SESSION=%s, but the lock is %+v, %v", verb, id, info, err)
		}
		if out, errs, code := runHere(t, "-e", endpoint, "session", "show", id); code != 0 || !strings.Contains(out, id) {
			t.Errorf("%s: session show: code %d, %s%s", verb, code, out, errs)
		}
	}
}
