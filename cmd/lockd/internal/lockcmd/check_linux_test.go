package lockcmd

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/test/tier"
)

// startChecked starts a candidate with a check. Its command runs setup, and then never exits.
func startChecked(t *testing.T, endpoint, flags, check, setup string) (*clitest.Process, <-chan string) {
	t.Helper()
	args := strings.Fields("elect a --check-interval 200ms --check-startup 0 " + flags)
	args = append(args, "--check", check, "-c", clitest.OpenPipe+setup+clitest.LoopForever)
	p := clitest.NewProcess(t, endpoint, args...)
	lines := p.WithPipe()
	p.Start()
	clitest.ExpectLine(t, lines, "ready")
	return p, lines
}

func TestUnhealthyLeaderLosesItsPriority(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	p, _ := startChecked(t, endpoint, "--service --priority 90 --stop-time 100ms --check-interval 1s",
		`seq 50000; printf '\033[2J\n%s' "$LOCKD_TOKEN" >&2; exit 4`, "trap '' TERM; ")
	l, err := c.Lock(t.Context(), "a", client.MaxWait(clitest.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	if l.Previous().How != client.EndExpired || l.PreviousResult().Outcome != client.OutcomeInterrupted {
		t.Errorf("got previous hold %+v, %+v; want expired and interrupted", l.Previous(), l.PreviousResult())
	}
	waitForQueue(t, c, 1)
	if info, err := c.Get(t.Context(), "a"); err != nil || info.Waiters[0].Priority != 0 {
		t.Errorf("Get() = %+v, %v; want a waiter with priority 0", info, err)
	}
	p.Signal(syscall.SIGTERM)
	expectExit(t, p, 143, fmt.Sprintf(`50000\n\x1b[2J\n%d"`, l.Previous().Token))
	if n := len(p.OutBuf.String() + p.ErrBuf.String()); n > 5000 {
		t.Errorf("got %d bytes of output, want only the end of each check's output", n)
	}
}

func TestLeaderLosesItsPriorityAtTimeLimit(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	startShell(t, endpoint, "elect a --priority 90 --at-most 100ms --lock-delay 1m", "exec sleep 600")
	waitForQueue(t, c, 1)
	if info, err := c.Get(t.Context(), "a"); err != nil || info.Waiters[0].Priority != 0 {
		t.Errorf("Get() = %+v, %v; want a waiter with priority 0", info, err)
	}
}

func TestSignalEndsCheckBackoff(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := startShell(t, clitest.StartServer(t),
		"elect a --check false --check-interval 100ms --check-startup 0", "exec sleep 600")
	p.WaitForLog("campaigning again in 2s")
	p.Signal(syscall.SIGTERM)
	expectExit(t, p, 143, "campaigning again in 1s")
}

func TestHungCheckIsKilledWithDescendants(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, sig := range []syscall.Signal{0, syscall.SIGTERM, syscall.SIGKILL} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			p, lines := startChecked(t, clitest.StartServer(t), "--once --check-interval 1s",
				clitest.OpenPipe+`trap '' TERM; setsid sleep 600 & echo $! >&3; wait`, "")
			pid, err := strconv.Atoi(pipetest.ReadLine(t, lines))
			if err != nil {
				t.Fatal(err)
			}
			p.Signal(sig)
			clitest.WaitFor(t, "the check's child to exit", func() bool { return syscall.Kill(pid, 0) != nil })
			if sig == 0 {
				expectExit(t, p, exit.LockLost, "3 times in a row: timed out after 1s")
			}
		})
	}
}

func TestCheckDoesNotCutShutdownShort(t *testing.T) {
	tier.System(t)
	t.Parallel()
	gate := pipetest.Mkfifo(t)
	p, _ := startChecked(t, clitest.StartServer(t), "--check-interval 1s", `[ ! -e "$PIPE.stopping" ]`,
		`trap 'touch "$PIPE.stopping"; read go <"`+gate+`"; exit 7' TERM; `)
	p.Signal(syscall.SIGTERM)
	p.WaitForLog("ignoring the health check")
	clitest.OpenGate(t, gate)
	expectExit(t, p, 7, "3 of 3")
}

func TestKilledCheckGuardianSparesCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, _ := startChecked(t, clitest.StartServer(t), "--once", "kill -KILL $PPID", "")
	expectExit(t, p, exit.LockLost, "3 times in a row")
}

func TestCheckPenaltyLastsUntilRecovery(t *testing.T) {
	var p checkPenalty
	for i, term := range []struct {
		check    *supervise.Check
		pause    time.Duration
		isActive bool
	}{
		{&supervise.Check{}, 0, false},
		{&supervise.Check{Failed: true}, time.Second, true},
		{nil, 0, true},
		{&supervise.Check{HealthyFor: time.Second}, 0, true},
		{&supervise.Check{HealthyFor: time.Second, Failed: true}, 2 * time.Second, true},
		{&supervise.Check{HealthyFor: time.Hour, Failed: true}, time.Second, true},
		{&supervise.Check{HealthyFor: time.Hour}, 0, false},
	} {
		if pause := p.endTerm(term.check); pause != term.pause || p.isActive() != term.isActive {
			t.Errorf("term %d: got pause %v and active = %t, want %+v", i, pause, p.isActive(), term)
		}
	}
	for range 100 {
		p.endTerm(&supervise.Check{Failed: true})
	}
	if p.backoff != maxCheckBackoff {
		t.Errorf("got backoff %v after many failures, want %v", p.backoff, maxCheckBackoff)
	}
}

func TestMissingCheckIsRejectedAtStartup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := startShell(t, clitest.ClosedAddress(t), "elect a --check ./missing.sh", "true")
	expectExit(t, p, exit.Usage, "invalid --check: ./missing.sh: command not found")
}
