package lockcmd

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// acquireLockPrefix is a script prefix that uses --for to acquire the lock "a" on behalf of the
// shell that runs the script.
const acquireLockPrefix = clitest.OpenPipe + `LOCKD_TOKEN=$(` + clitest.EnvRunMain +
	`=1 "$0" lock a "$@" --for $$) || exit; export LOCKD_TOKEN; `

// TestLockForScript checks that the lock is held until the script exits or, if the script is
// killed, until its children have exited.
func TestLockForScript(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	startScript := func(script string, args ...string) (*clitest.Process, <-chan string) {
		p := clitest.NewProcess(t, endpoint)
		p.Path, p.Args = "/bin/sh", append([]string{"sh", "-c", acquireLockPrefix + script, os.Args[0]}, args...)
		lines := p.WithPipe()
		return p.Start(), lines
	}
	tryLock := func() int {
		_, _, code := clitest.Run(t, endpoint, "lock", "a", "--try", "--", "true")
		return code
	}
	gate := pipetest.Mkfifo(t)
	p, lines := startScript(`echo "$LOCKD_TOKEN" >&3; sh -c 'read go <"` + gate + `"' >/dev/null 2>&1; exit 0`)
	if token := pipetest.ReadLine(t, lines); len(token) < 15 {
		t.Errorf("got token %q, want at least 15 digits", token)
	}
	if code := tryLock(); code != exit.NotAcquired {
		t.Errorf("--try while the script is running: got exit code %d, want %d", code, exit.NotAcquired)
	}
	secondScript, _ := startScript("exit 9", "--try")
	if code := secondScript.ExitCode(); code != exit.NotAcquired ||
		!strings.Contains(secondScript.ErrBuf.String(), `held by "`) {
		t.Errorf("second script: got exit code %d (want %d), stderr: %s",
			code, exit.NotAcquired, secondScript.ErrBuf.String())
	}
	if err := syscall.Kill(p.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if code := tryLock(); code != exit.NotAcquired {
		t.Errorf("--try while a child of the killed script is running: got exit code %d, want %d",
			code, exit.NotAcquired)
	}
	if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
		t.Fatal(err)
	}
	if _, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "true"); code != 0 {
		t.Errorf("after the child exited: got exit code %d (want 0), stderr: %s", code, stderr)
	}
}

// TestLockForScriptOutlastsStopOfJob checks that the lock stays held while the script handles a
// SIGTERM that was sent to every process of the job.
func TestLockForScriptOutlastsStopOfJob(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	p := clitest.NewProcess(t, endpoint, "lock", "outer", "--stop-time", "1m", "--ttl", "5m", "--", "sh", "-c",
		acquireLockPrefix+`trap 'sleep 2; `+clitest.EnvRunMain+`=1 "$0" lock a -n -- true; echo $? >&3; exit' TERM; `+
			clitest.LoopForever, os.Args[0])
	lines := p.WithPipe()
	p.Start()
	clitest.ExpectLine(t, lines, "ready")
	clitest.BreakHolder(t, clitest.NewClient(t, endpoint), "outer", client.BreakOptions{Now: true})
	clitest.ExpectLine(t, lines, strconv.Itoa(exit.NotAcquired))
	stdout, stderr, _ := clitest.Run(t, endpoint, "lock", "a", "-c", "echo $LOCKD_PREVIOUS_OUTCOME")
	if stdout != "interrupted\n" {
		t.Errorf("previous outcome = %q, want interrupted; stderr: %s", stdout, stderr)
	}
}

// TestLockForScriptReleasedBySignal checks that SIGTERM to the keeper alone releases the lock and
// lets the script continue.
func TestLockForScriptReleasedBySignal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	p := clitest.NewProcess(t, endpoint)
	p.Path, p.Args = "/bin/sh", []string{
		"sh", "-c", acquireLockPrefix + `trap 'exit 7' USR1; ` + clitest.LoopForever, os.Args[0],
	}
	lines := p.WithPipe()
	p.Start()
	clitest.ExpectLine(t, lines, "ready")
	info, err := clitest.NewClient(t, endpoint).Get(t.Context(), "a")
	if err != nil || len(info.Holders) != 1 {
		t.Fatalf("Get() = %+v, %v; want one holder", info, err)
	}
	match := regexp.MustCompile(`:(\d+)`).FindStringSubmatch(info.Holders[0].Identity)
	if match == nil {
		t.Fatalf("identity %q has no PID", info.Holders[0].Identity)
	}
	keeper, _ := strconv.Atoi(match[1])
	if err := syscall.Kill(keeper, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if _, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "true"); code != 0 {
		t.Errorf("after the signal: got exit code %d (want 0), stderr: %s", code, stderr)
	}
	p.Signal(syscall.SIGUSR1)
	if code := p.ExitCode(); code != 7 {
		t.Errorf("script: got exit code %d, want 7", code)
	}
}

// TestLockForScriptLost checks that the script and its descendants are killed before the lock is
// granted to the next waiter.
func TestLockForScriptLost(t *testing.T) {
	tier.System(t)
	t.Parallel()
	proxy, endpoint := clitest.StartProxiedServer(t)
	p := clitest.NewProcess(t, proxy.Addr().String())
	p.Path, p.Args = "/bin/sh", []string{
		"sh", "-c", acquireLockPrefix + `(` + detachedWorker + `)`, os.Args[0], "--ttl", clitest.ShortTTL,
	}
	lines := p.WithPipe()
	p.Start()
	workerPID := pipetest.ReadLine(t, lines)
	proxy.Partition()
	stdout, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "sh", "-c",
		`grep -qs ") [^Z]" /proc/`+workerPID+`/stat && echo alive || echo dead`)
	if code != 0 || stdout != "dead\n" {
		t.Errorf("worker state seen by the next holder = %q (exit code %d, stderr: %s), want dead",
			stdout, code, stderr)
	}
}

// TestLockForScriptWithLogger checks that the lock is released if the keeper's standard error is a
// pipe to a child of the script, which exits only when every writer has closed the pipe.
func TestLockForScriptWithLogger(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const logger = `mkfifo "$PIPE.log"; (trap '' TERM; exec cat "$PIPE.log") & exec 2>"$PIPE.log"; `
	for scenario, ending := range map[string]string{
		"normal exit": `echo ready >&3`,
		"stopped":     clitest.LoopForever,
	} {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			p := clitest.NewProcess(t, endpoint)
			p.Path, p.Args = "/bin/sh", []string{
				"sh", "-c", logger + acquireLockPrefix + ending, os.Args[0], "--ttl", "5m",
			}
			lines := p.WithPipe()
			p.Start()
			clitest.ExpectLine(t, lines, "ready")
			if scenario == "stopped" {
				clitest.BreakHolder(t, c, "a", client.BreakOptions{Grace: 3 * clitest.Timeout / 2})
			}
			clitest.WaitFor(t, "the lock to be released",
				func() bool { _, holders := clitest.LockCounts(t, c, "a"); return holders == 0 })
		})
	}
}

// fullPipe returns a named pipe that blocks its writers until drain is called.
func fullPipe(t *testing.T) (path string, drain func()) {
	t.Helper()
	path = pipetest.Mkfifo(t)
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	buffer := make([]byte, 1<<20)
	for err == nil {
		_, err = syscall.Write(fd, buffer)
	}
	return path, func() {
		if _, err := syscall.Read(fd, buffer); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLockForScriptInterruptedAfterGrant signals lockd between the grant and the output of the
// token. The keeper then releases the lock, so the script must not receive the token.
func TestLockForScriptInterruptedAfterGrant(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	fifo, drain := fullPipe(t)
	p := clitest.NewProcess(t, endpoint)
	p.Path, p.Args = "/bin/sh", []string{
		"sh", "-c", `exec "$0" --verbose lock a --ttl 5m --for $PPID 2>"$1"`, os.Args[0], fifo,
	}
	p.Start()
	var keeper int
	clitest.WaitFor(t, "the grant", func() bool {
		info, _ := c.Get(t.Context(), "a")
		if len(info.Holders) > 0 {
			keeper = info.Holders[0].PID
		}
		return keeper != 0
	})
	// A suspended keeper shows the forwarded signal as pending.
	status := func() string { text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", keeper)); return string(text) }
	_ = syscall.Kill(keeper, syscall.SIGSTOP)
	defer func() { _ = syscall.Kill(keeper, syscall.SIGCONT) }()
	clitest.WaitFor(t, "the suspension", func() bool { return strings.Contains(status(), "State:\tT") })
	p.Signal(syscall.SIGTERM)
	clitest.WaitFor(t, "the signal", func() bool { return strings.Contains(status(), "ShdPnd:\t0000000000004000") })
	drain()
	_ = syscall.Kill(keeper, syscall.SIGCONT)
	if code := p.ExitCode(); code == 0 || p.OutBuf.String() != "" {
		t.Errorf("got exit code %d and output %q, want a failure and none", code, p.OutBuf.String())
	}
	clitest.WaitFor(t, "the release", func() bool { _, holders := clitest.LockCounts(t, c, "a"); return holders == 0 })
}

// TestLostLockIsNotPrinted checks that lockd prints no token if the lock was lost while a message
// about the grant was blocked.
func TestLostLockIsNotPrinted(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for scenario, flags := range map[string]string{"for": "--for $$", "no command": ""} {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			fifo, drain := fullPipe(t)
			p := clitest.NewProcess(t, endpoint)
			p.Path, p.Args = "/bin/sh", []string{
				"sh", "-c", `"$0" --verbose lock a --ttl "$1" ` + flags + ` 2>"$2"; exit`,
				os.Args[0], clitest.ShortTTL, fifo,
			}
			p.Start()
			isHeld := func() bool { _, holders := clitest.LockCounts(t, c, "a"); return holders > 0 }
			clitest.WaitFor(t, "the grant", isHeld)
			// A graceful break ends the hold for its holder before it frees the lock.
			clitest.BreakHolder(t, c, "a", client.BreakOptions{Grace: time.Second})
			clitest.WaitFor(t, "the end of the hold", func() bool { return !isHeld() })
			drain()
			if code := p.ExitCode(); code != exit.LockLost || p.OutBuf.String() != "" {
				t.Errorf("got exit code %d and output %q, want %d and none", code, p.OutBuf.String(), exit.LockLost)
			}
		})
	}
}

// TestWarnsAboutLockThatMayNeverBeReleased covers the scripts that lockd cannot reject.
func TestWarnsAboutLockThatMayNeverBeReleased(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const lockd = `env ` + clitest.EnvRunMain + `=1 "$0" lock a `
	for script, want := range map[string]string{
		acquireLockPrefix + lockd + `-- true`:       "waits for itself",
		lockd + `-- ` + lockd + `--wait 1m -- true`: "waits for itself",
		acquireLockPrefix + `(read go <"$GATE") &`:  "env -u LOCKD_TOKEN sh -c",
	} {
		endpoint, c := clitest.StartServerAndClient(t)
		p := clitest.NewProcess(t, endpoint)
		p.Path, p.Args = "/bin/sh", []string{"sh", "-c", script, os.Args[0]}
		p.Env = append(p.Env, "GATE="+pipetest.Mkfifo(t))
		p.WithPipe()
		p.Start()
		clitest.WaitFor(t, "a warning for "+script, func() bool { return strings.Contains(p.ErrBuf.String(), want) })
		clitest.BreakHolder(t, c, "a", client.BreakOptions{Grace: clitest.Timeout})
		p.ExitCode()
	}
}
