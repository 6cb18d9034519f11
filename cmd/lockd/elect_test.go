//go:build unix

package main

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/lockd"
)

// TestElectRunsCommandOnLeader checks that only the leader runs its command, and that the next
// candidate takes over when that command exits.
func TestElectRunsCommandOnLeader(t *testing.T) {
	endpoint := startServer(t)
	c := newTestClient(t, endpoint)
	start := func(value string) (*process, <-chan string) {
		p := newProcess(t, endpoint, "elect", "scheduler", "--value", value, "--", "sh", "-c",
			openPipe+`trap 'exit 6' TERM; echo "$LOCKD_TOKEN" >&3; `+loopForever)
		lines := p.withPipe()
		return p.start(), lines
	}
	first, firstLines := start("host1:80")
	firstToken := pipetest.ReadLine(t, firstLines)
	second, secondLines := start("host2:80")
	waitFor(t, "the second candidate to be queued",
		func() bool { w, _ := lockCounts(t, c, "scheduler"); return w == 1 })
	stdout, stderr, code := runSubprocess(t, endpoint, "leader", "scheduler")
	if stdout != "host1:80\n" || code != 0 {
		t.Errorf("leader: got stdout %q, exit code %d, stderr: %s; want host1:80 and 0", stdout, code, stderr)
	}
	stdout, _, _ = runSubprocess(t, endpoint, "leader", "scheduler", "-o", "json")
	checkJSONKeys(t, stdout, "host", "identity", "led_ms", "session", "token", "value")

	first.signal(syscall.SIGTERM)
	if code := first.exitCode(); code != 6 {
		t.Errorf("got exit code %d (want 6), stderr: %s", code, first.stderr.String())
	}
	if secondToken := pipetest.ReadLine(t, secondLines); secondToken <= firstToken {
		t.Errorf("got token %s for the second leader, want more than %s", secondToken, firstToken)
	}
	second.signal(syscall.SIGTERM)
	if code := second.exitCode(); code != 6 {
		t.Errorf("got exit code %d (want 6), stderr: %s", code, second.stderr.String())
	}
	_, stderr, code = runSubprocess(t, endpoint, "leader", "scheduler")
	if code != exit.Failure || stderr != "lockd: election \"scheduler\" has no leader\n" {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
}

// TestElectCampaignsAgain checks that a leader that loses its lock campaigns again and restarts the
// command with a higher token. With --once, it exits with exit.LockLost instead.
func TestElectCampaignsAgain(t *testing.T) {
	t.Parallel()
	proxy := newPartitionProxy(t)
	endpoint := startServer(t, func(_ int, c *lockd.Config) { c.AdvertiseClient = proxy.Addr().String() })
	proxy.start(t, endpoint)
	for _, onceFlag := range []string{"", "--once"} {
		name, lines := pipetest.Listen(t)
		args := append([]string{"elect", "a", "--ttl", "2s"}, strings.Fields(onceFlag)...)
		p := newProcess(t, proxy.Addr().String(),
			append(args, "--", "sh", "-c", openPipe+`echo "$LOCKD_TOKEN" >&3; while :; do sleep 0.05; done`)...)
		p.Env = append(p.Env, "PIPE="+name)
		// Keep the pipe open after the first command exits.
		pipe, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		p.start()
		firstToken := pipetest.ReadLine(t, lines)
		proxy.partition()
		c := newTestClient(t, endpoint)
		waitFor(t, "the leadership to expire", func() bool {
			_, err := c.Leader(t.Context(), "a")
			return errors.Is(err, client.ErrNoLeader)
		})
		proxy.heal()
		if onceFlag == "" {
			if secondToken := pipetest.ReadLine(t, lines); secondToken <= firstToken {
				t.Errorf("got token %s after reelection, want more than %s", secondToken, firstToken)
			}
			p.signal(syscall.SIGTERM)
			if code := p.exitCode(); code != 128+15 || !strings.Contains(p.stderr.String(), "campaigning again") {
				t.Errorf("got exit code %d (want %d), stderr: %s", code, 128+15, p.stderr.String())
			}
		} else if code := p.exitCode(); code != exit.LockLost {
			t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, p.stderr.String())
		}
		_ = pipe.Close()
	}
}

// TestElectDoesNotCampaignAgainDuringShutdown checks that elect exits if it loses leadership while
// the command is shutting down.
func TestElectDoesNotCampaignAgainDuringShutdown(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	for name, test := range map[string]struct {
		script string
		signal syscall.Signal
	}{
		"term":   {signal: syscall.SIGTERM},
		"int":    {signal: syscall.SIGINT},
		"parent": {script: `kill -TERM $PPID; `},
	} {
		const trap = `trap 'trap "exit 0" TERM; echo stopping >&3' TERM INT; echo ready >&3; `
		p := newProcess(t, endpoint, "elect", name, "-c", openPipe+trap+test.script+`while :; do sleep 0.05; done`)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		if test.signal != 0 {
			p.signal(test.signal)
		}
		expectLine(t, lines, "stopping")
		breakHolder(t, c, name, client.BreakOptions{Grace: time.Hour})
		waitFor(t, "lockd to report the loss of leadership",
			func() bool { return strings.Contains(p.stderr.String(), "leadership of") })
		if strings.Contains(p.stderr.String(), "campaigning again") {
			t.Fatalf("%s: lockd campaigned again during shutdown: %s", name, p.stderr.String())
		}
		if code := p.exitCode(); code != exit.LockLost {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", name, code, exit.LockLost, p.stderr.String())
		}
	}
}

// TestElectConflictIsNotRetried checks that "elect --try" exits if another client holds the lock.
// That failure must not be mistaken for lost leadership, even if -E gives it the same exit code.
func TestElectConflictIsNotRetried(t *testing.T) {
	endpoint := startServer(t)
	mustLock(t, newTestClient(t, endpoint), "a")
	if _, stderr, code := runSubprocess(t, endpoint, "elect", "a", "--try", "-E", "76"); code != exit.LockLost {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, stderr)
	}
}
