//go:build unix

package lockcmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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

// The TestLock tests check how lockd runs a command, with flock(1), consul lock and etcdctl lock as
// the reference for expected behavior.

// TestLockSetsEnvironment checks the variables that the command receives. They replace inherited
// values, so that the innermost of nested locks takes precedence.
func TestLockSetsEnvironment(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	p := clitest.NewProcess(t, endpoint, "lock", "jobs/a", "--ttl", "20s", "--", "sh", "-c",
		`echo "$LOCKD_LOCK|$LOCKD_TOKEN|$LOCKD_SESSION|$LOCKD_ENDPOINTS|$LOCKD_TTL_MS|$TRACEPARENT"`)
	p.Env = append(p.Env, "LOCKD_TOKEN=1", "LOCKD_LOCK=outer", "LOCKD_SESSION=x",
		"LOCKD_TTL_MS=1", "TRACEPARENT=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	if code := p.Start().ExitCode(); code != 0 {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, p.ErrBuf.String())
	}
	want := regexp.MustCompile(`^jobs/a\|(\d{15,16})\|[0-9a-f]{32}\|` + regexp.QuoteMeta(endpoint) +
		`\|20000\|00-0af7651916cd43dd8448eb211c80319c-[0-9a-f]{16}-01\n$`)
	m := want.FindStringSubmatch(p.OutBuf.String())
	if m == nil {
		t.Fatalf("got environment %q, want a match for %s", p.OutBuf.String(), want)
	}
	if token, err := strconv.ParseUint(m[1], 10, 53); err != nil || token < 1<<49 {
		t.Errorf("got token %d, error %v; want a 53-bit token of at least 2^49", token, err)
	}
}

// TestLockUsesNoShell checks that arguments are passed verbatim, and that only -c uses a shell.
func TestLockUsesNoShell(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	stdout, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "printf", "%s|", "$HOME", "a b", "*", "--ttl")
	if stdout != "$HOME|a b|*|--ttl|" || code != 0 {
		t.Errorf("got stdout %q, exit code %d, stderr: %s; want the arguments verbatim", stdout, code, stderr)
	}
	stdout, stderr, code = clitest.Run(t, endpoint, "lock", "a", "-c", `echo $((40 + 2)) | cat`)
	if stdout != "42\n" || code != 0 {
		t.Errorf("-c: got stdout %q, exit code %d, stderr: %s; want 42", stdout, code, stderr)
	}
}

// TestLockInheritsStdin checks that the command inherits standard input, as it does with flock but
// not with consul or etcdctl.
func TestLockInheritsStdin(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := clitest.NewProcess(t, clitest.StartServer(t), "lock", "a", "--", "tr", "a-z", "A-Z")
	p.Stdin = strings.NewReader("through the lock\n")
	if code := p.Start().ExitCode(); code != 0 || p.OutBuf.String() != "THROUGH THE LOCK\n" {
		t.Errorf("got exit code %d, stdout %q, stderr: %s; want 0 and the input in upper case",
			code, p.OutBuf.String(), p.ErrBuf.String())
	}
}

// TestLockExitCodes checks the exit codes, and compares them with flock(1) where it has an
// equivalent.
func TestLockExitCodes(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	clitest.MustLock(t, c, "taken")
	flock, flockErr := exec.LookPath("flock")
	if flockErr != nil {
		t.Log("flock(1) is not installed; skipping the comparison")
	}
	file := clitest.WriteFile(t, "lock", "")
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	for _, test := range []struct {
		lockd, flock string // arguments; FREE and TAKEN are placeholders for locks
		code         int
	}{
		{"FREE -- true", "FREE true", 0},
		{"FREE -- false", "FREE false", 1},
		{"FREE -c exit${IFS}7", "FREE -c exit${IFS}7", 7},
		{"FREE -c exit${IFS}255", "FREE -c exit${IFS}255", 255},
		{"FREE -c kill${IFS}-9${IFS}$$", "FREE -c kill${IFS}-9${IFS}$$", 128 + 9},
		{"FREE -c kill${IFS}$$", "FREE -c kill${IFS}$$", 128 + 15},
		{"TAKEN --try -E 33 -- true", "-n -E 33 TAKEN true", 33},
		{"TAKEN -n -E 0 -- true", "-n -E 0 TAKEN true", 0},
		{"TAKEN -w 0.2s -E 44 -- true", "-w 0.2 -E 44 TAKEN true", 44},
		{"TAKEN --try --shared -E 5 -- true", "-n -s -E 5 TAKEN true", 5},
		{"TAKEN --try -- true", "", exit.NotAcquired},
		{"FREE -- /etc", "", exit.NotExecutable},
		{"FREE -- no-such-command-here", "", exit.NotFound},
		{"FREE extra -- true", "", exit.Usage},
	} {
		args := strings.Fields(strings.NewReplacer("FREE", "free", "TAKEN", "taken").Replace(test.lockd))
		if _, stderr, code := clitest.Run(t, endpoint, append([]string{"lock"}, args...)...); code != test.code {
			t.Errorf("lockd lock %s: got exit code %d, want %d; stderr: %s", test.lockd, code, test.code, stderr)
		}
		if flockErr != nil || test.flock == "" {
			continue
		}
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
			t.Fatal(err)
		}
		args = strings.Fields(strings.NewReplacer("FREE", clitest.WriteFile(t, "free", ""), "TAKEN",
			file).Replace(test.flock))
		flockCmd := exec.CommandContext(t.Context(), flock, args...)
		_ = flockCmd.Run() // the exit code is checked below
		if code := flockCmd.ProcessState.ExitCode(); code != test.code {
			t.Errorf("flock %s: got exit code %d, want %d", test.flock, code, test.code)
		}
	}
}

// TestLockErrorMessages checks that errors state the cause and suggest a next step.
func TestLockErrorMessages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	clitest.Run(t, endpoint, "lease", "acquire", "taken", "--ttl", "1h", "--identity", "web 1")
	_, stderr, _ := clitest.Run(t, endpoint, "lock", "taken", "--try", "--", "true")
	want := "lockd: \"taken\" not acquired: held by \"web 1\"\n       list the holders with: lockd show taken\n"
	if stderr != want {
		t.Errorf("got stderr %q, want %q", stderr, want)
	}
	_, stderr, code := clitest.Run(t, "127.0.0.1:1", "lock", "a", "--timeout", "100ms", "--", "true")
	if code != exit.Unavailable || !strings.Contains(stderr, "connection refused") ||
		strings.Contains(stderr, "lockd serve --dev") {
		t.Errorf("no node: got exit code %d (want %d), stderr: %s", code, exit.Unavailable, stderr)
	}
	_, stderr, code = clitest.Run(t, endpoint, "lock", "taken", "--slots", "3", "--try", "--", "true")
	if code != exit.Failure || !strings.Contains(stderr, "different kind") || !strings.Contains(stderr, "lockd show") {
		t.Errorf("different lock kind: got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
}

// TestLockForwardsSignals checks that signals reach the command and that lockd returns its exit
// code.
func TestLockForwardsSignals(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, sig := range []syscall.Signal{
		syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGWINCH,
	} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--", "sh", "-c",
			fmt.Sprintf(clitest.OpenPipe+`trap 'echo got >&3; exit 42' %d; `+clitest.LoopForever, int(sig)))
		lines := p.WithPipe()
		p.Start()
		pipetest.ReadLine(t, lines)
		p.Signal(sig)
		if line := pipetest.ReadLine(t, lines); line != "got" {
			t.Errorf("%v: command printed %q, want \"got\"", sig, line)
		}
		if code := p.ExitCode(); code != 42 {
			t.Errorf("%v: got exit code %d (want 42), stderr: %s", sig, code, p.ErrBuf.String())
		}
	}
}

// TestLockSecondInterruptKillsCommand checks that a second SIGINT kills a command that survives the
// first.
func TestLockSecondInterruptKillsCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := clitest.NewProcess(t, clitest.StartServer(t), "lock", "a", "--", "sh", "-c",
		clitest.OpenPipe+`trap 'echo first >&3' INT; `+clitest.LoopForever)
	lines := p.WithPipe()
	p.Start()
	pipetest.ReadLine(t, lines)
	p.Signal(os.Interrupt)
	if line := pipetest.ReadLine(t, lines); line != "first" {
		t.Errorf("command printed %q, want \"first\"", line)
	}
	p.Signal(os.Interrupt)
	if code := p.ExitCode(); code != 128+9 {
		t.Errorf("got exit code %d, want %d", code, 128+9)
	}
	pipetest.WaitClosed(t, lines)
}

// TestLockSignalWhileWaiting checks that a signal cancels the queued request immediately and that
// the command is not started.
func TestLockSignalWhileWaiting(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	l := clitest.MustLock(t, c, "a")
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--", "echo", "started").Start()
		clitest.WaitFor(t, "the request to be queued",
			func() bool { w, _ := clitest.LockCounts(t, c, "a"); return w == 1 })
		p.Signal(syscall.SIGUSR1) // ignored until the command has started
		p.Signal(sig)
		if code := p.ExitCode(); code != 128+int(sig) || p.OutBuf.String() != "" {
			t.Errorf("%v: got exit code %d and stdout %q, want 128 plus the signal and no output",
				sig, code, p.OutBuf.String())
		}
		if w, _ := clitest.LockCounts(t, c, "a"); w != 0 {
			t.Errorf("%v: got %d waiters, want 0", sig, w)
		}
	}
	if err := l.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestUnconfirmedGrantStartsNoCommand delivers a grant when less than --stop-time of its validity
// remains, and drops the keepalives that follow.
func TestUnconfirmedGrantStartsNoCommand(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	proxy, endpoint := clitest.StartProxiedServer(t)
	c := clitest.NewClient(t, endpoint)
	holder := clitest.MustLock(t, c, "a")
	p := clitest.NewProcess(t, proxy.Addr().String(),
		"lock", "a", "--ttl", "12s", "--stop-time", "6s", "--", "sleep", "600").Start()
	clitest.WaitFor(t, "the waiter", func() bool { waiters, _ := clitest.LockCounts(t, c, "a"); return waiters > 0 })
	p.Signal(syscall.SIGSTOP)
	clitest.WaitFor(t, "all threads to stop", func() bool {
		pid, _ := syscall.Wait4(p.Process.Pid, nil, syscall.WUNTRACED|syscall.WNOHANG, nil)
		return pid > 0
	})
	if err := holder.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	clitest.WaitFor(t, "the validity to fall below --stop-time", func() bool {
		info, err := c.Get(t.Context(), "a", client.WithLiveness())
		return err == nil && len(info.Holders) == 1 && info.Holders[0].Liveness.KeepAliveAge > 5*time.Second
	})
	proxy.Partition()
	p.Signal(syscall.SIGCONT)
	if code := p.ExitCode(); code != exit.LockLost || strings.Contains(p.ErrBuf.String(), "stopping the command") {
		t.Errorf("got exit code %d, want %d without a command to stop: %s", code, exit.LockLost, p.ErrBuf.String())
	}
}

// TestLockLossKillsBeforeNextGrant partitions the holder from the node, so the holder is never
// notified that it has lost the lock. Its command ignores SIGTERM, and must still be killed before
// the lock is granted to the next waiter.
func TestLockLossKillsBeforeNextGrant(t *testing.T) {
	tier.System(t)
	t.Parallel()
	proxy, endpoint := clitest.StartProxiedServer(t)
	p := clitest.NewProcess(t, proxy.Addr().String(), "lock", "a", "--ttl", clitest.ShortTTL, "--", "sh", "-c",
		clitest.OpenPipe+`trap 'echo TERM >&3' TERM; (trap '' TERM; while :; do sleep 0.05; done) & `+
			`echo $$ >&3; while :; do sleep 0.05; done`)
	lines := p.WithPipe()
	p.Start()
	pid := pipetest.ReadLine(t, lines)
	nextHolder := clitest.NewProcess(t, endpoint, "lock", "a", "--", "sh", "-c",
		"kill -0 "+pid+" && echo alive || echo dead")
	nextHolder.Start()
	c := clitest.NewClient(t, endpoint)
	clitest.WaitFor(t, "the second request to be queued",
		func() bool { w, _ := clitest.LockCounts(t, c, "a"); return w == 1 })
	proxy.Partition()
	if line := pipetest.ReadLine(t, lines); line != "TERM" {
		t.Errorf("command printed %q, want \"TERM\"", line)
	}
	if code := p.ExitCode(); code != exit.LockLost ||
		!strings.Contains(p.ErrBuf.String(), `lost "a" while sh was running`) {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, p.ErrBuf.String())
	}
	pipetest.WaitClosed(t, lines)
	if code := nextHolder.ExitCode(); code != 0 || nextHolder.OutBuf.String() != "dead\n" {
		t.Errorf("state of the previous command seen by the next holder = %q (exit code %d, stderr: %s), want dead",
			nextHolder.OutBuf.String(), code, nextHolder.ErrBuf.String())
	}
}

// TestLockKillsCommandAtValidityDeadline checks that the whole process group is killed, and that
// lockd exits with exit.LockLost regardless of how the command handles SIGTERM.
func TestLockKillsCommandAtValidityDeadline(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, script := range map[string]string{
		"ignores SIGTERM": `trap '' TERM; sh -c 'while :; do sleep 0.05; done' & ` + clitest.LoopForever,
		"exits with 0":    `trap 'exit 0' TERM; ` + clitest.LoopForever,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, _ := clitest.StartProxiedServer(t)
			p := clitest.NewProcess(t, proxy.Addr().String(), "lock", "a", "--ttl", clitest.ShortTTL, "--", "sh", "-c",
				clitest.OpenPipe+script)
			lines := p.WithPipe()
			p.Start()
			pipetest.ReadLine(t, lines)
			proxy.Partition()
			if code := p.ExitCode(); code != exit.LockLost {
				t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, p.ErrBuf.String())
			}
			pipetest.WaitClosed(t, lines)
		})
	}
}

// TestLockHeldUntilCommandExits checks that the lock stays held while the command shuts down after
// SIGTERM.
func TestLockHeldUntilCommandExits(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, args := range [][]string{{"lock", "a"}, {"elect", "a"}} {
		p := clitest.NewProcess(t, endpoint, append(args, "--", "sh", "-c",
			clitest.OpenPipe+`trap 'echo stopping >&3; read go <"$GO"; echo stopped >&3; exit 0' TERM; `+
				clitest.LoopForever)...)
		lines := p.WithPipe()
		gate := pipetest.Mkfifo(t)
		p.Env = append(p.Env, "GO="+gate)
		p.Start()
		pipetest.ReadLine(t, lines)
		p.Signal(syscall.SIGTERM)
		pipetest.ReadLine(t, lines)
		if _, _, code := clitest.Run(t, endpoint, "lock", "a", "--try", "--", "true"); code != exit.NotAcquired {
			t.Errorf("%v: --try during shutdown: got exit code %d, want %d", args, code, exit.NotAcquired)
		}
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		pipetest.ReadLine(t, lines)
		if code := p.ExitCode(); code != 0 {
			t.Errorf("%v: got exit code %d (want 0), stderr: %s", args, code, p.ErrBuf.String())
		}
		if _, _, code := clitest.Run(t, endpoint, "lock", "a", "--try", "--", "true"); code != 0 {
			t.Errorf("%v: --try after the command exited: got exit code %d, want 0", args, code)
		}
	}
}

// TestLockQueueOrder checks that waiters are granted the lock in order of arrival, and that -v
// prints the holder and the queue position.
func TestLockQueueOrder(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	l := clitest.MustLock(t, c, "a")
	var waiters []*clitest.Process
	name, lines := pipetest.Listen(t)
	for i := range 3 {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "-v", "--", "sh", "-c", fmt.Sprintf(`echo %d >"$PIPE"`, i))
		p.Env = append(p.Env, "PIPE="+name)
		waiters = append(waiters, p.Start())
		clitest.WaitFor(t, "lockd to print its queue position",
			func() bool { return strings.Contains(p.ErrBuf.String(), "in the queue") })
	}
	// Keep the pipe open after the first command exits.
	pipe, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = pipe.Close() }()
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, p := range waiters {
		if line := pipetest.ReadLine(t, lines); line != strconv.Itoa(i) {
			t.Errorf("got waiter %s, want waiter %d", line, i)
		}
		if code := p.ExitCode(); code != 0 {
			t.Errorf("got exit code %d (want 0), stderr: %s", code, p.ErrBuf.String())
		}
		position := []string{"next", "1 ahead", "2 ahead"}[i]
		want := "waiting: held by the-test for [0-9.]+m?s, " + position + " in the queue"
		if !regexp.MustCompile(want).MatchString(p.ErrBuf.String()) {
			t.Errorf("got stderr %q, want a match for %q", p.ErrBuf.String(), want)
		}
	}
}

// TestLockSkipsKilledWaiter checks that a killed waiter is removed from the queue immediately. The
// next waiter must not have to wait ten minutes for the killed waiter's session to expire.
func TestLockSkipsKilledWaiter(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	l := clitest.MustLock(t, c, "a")
	waitForQueueLength := func(n int) {
		t.Helper()
		clitest.WaitFor(t, fmt.Sprintf("a queue length of %d", n), func() bool {
			info, err := c.Get(t.Context(), "a")
			return err == nil && info.Waiting == n
		})
	}
	killedWaiter := clitest.NewProcess(t, endpoint, "lock", "a", "--ttl", "10m", "--", "true").Start()
	waitForQueueLength(1)
	nextWaiter := clitest.NewProcess(t, endpoint, "lock", "a", "--", "true").Start()
	waitForQueueLength(2)
	if err := killedWaiter.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	waitForQueueLength(1)
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if code := nextWaiter.ExitCode(); code != 0 {
		t.Errorf("next waiter: got exit code %d (want 0), stderr: %s", code, nextWaiter.ErrBuf.String())
	}
}

// TestLockModes covers shared locks, semaphores and multi-name locks.
func TestLockModes(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	clitest.MustLock(t, c, "shared", client.Shared())
	clitest.MustLock(t, c, "slots", client.Slots(2))
	clitest.MustLock(t, c, "b")
	for _, test := range []struct {
		args string
		code int
	}{
		{"shared --shared", 0},
		{"shared", exit.NotAcquired},
		{"slots --slots 2", 0},
		{"--all a c", 0},
		{"--all a b c", exit.NotAcquired},
		{"b --wait 0s", exit.NotAcquired},
	} {
		args := append([]string{"lock"}, strings.Fields(test.args)...)
		if !strings.Contains(test.args, "--wait") {
			args = append(args, "--try")
		}
		if _, stderr, code := clitest.Run(t, endpoint, append(args, "--", "true")...); code != test.code {
			t.Errorf("%s: got exit code %d, want %d; stderr: %s", test.args, code, test.code, stderr)
		}
	}
	stdout, _, code := clitest.Run(t, endpoint, "lock", "--all", "x", "y", "-c", `echo "$LOCKD_LOCK"`)
	if code != 0 || stdout != "x\ny\n" {
		t.Errorf("--all: got exit code %d and LOCKD_LOCK %q, want 0 and both names", code, stdout)
	}
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "slots", client.Slots(2))
	_, _, code = clitest.Run(t, endpoint, "lock", "slots", "--slots", "2", "--try", "--", "true")
	if code != exit.NotAcquired {
		t.Errorf("all slots held: got exit code %d, want %d", code, exit.NotAcquired)
	}
}

// TestLockWithoutCommand checks that lockd prints the grant and holds the lock until it receives a
// signal.
func TestLockWithoutCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	p := clitest.NewProcess(t, endpoint, "lock", "a", "-o", "json")
	p.Start()
	clitest.WaitFor(t, "lockd to print the grant", func() bool { return p.OutBuf.String() != "" })
	if _, held := clitest.LockCounts(t, c, "a"); held != 1 {
		t.Error("lock is not held after the grant")
	}
	p.Signal(syscall.SIGTERM)
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, p.ErrBuf.String())
	}
	if _, held := clitest.LockCounts(t, c, "a"); held != 0 {
		t.Error("lock is still held after SIGTERM")
	}
	clitest.CheckJSONKeys(t, p.OutBuf.String(), "behind", "names", "previous", "session", "token", "valid_until")
}

// TestLockReleasedWhenCommandExits checks that lockd releases the lock and closes its session
// instead of letting it expire.
func TestLockReleasedWhenCommandExits(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	if _, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "false"); code != 1 {
		t.Fatalf("got exit code %d (want 1), stderr: %s", code, stderr)
	}
	l := clitest.MustLock(t, c, "a")
	for s, err := range c.Sessions(t.Context()) {
		if err != nil || s.ID != l.Session().ID() {
			t.Errorf("unexpected session %+v, error %v", s, err)
		}
	}
}

// TestLockWithUnresponsiveServer checks that lockd does not block on releasing the lock if the
// server stops responding. The command exits while the lock is still valid, so lockd must return
// the command's exit code.
func TestLockWithUnresponsiveServer(t *testing.T) {
	tier.System(t)
	t.Parallel()
	proxy, _ := clitest.StartProxiedServer(t)
	p := clitest.NewProcess(t, proxy.Addr().String(), "lock", "a", "--ttl", "1m", "--", "sh", "-c",
		clitest.OpenPipe+`echo ready >&3; read go <"$GO"; exit 9`)
	lines := p.WithPipe()
	gate := pipetest.Mkfifo(t)
	p.Env = append(p.Env, "GO="+gate)
	p.Start()
	pipetest.ReadLine(t, lines)
	proxy.Partition()
	if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
		t.Fatal(err)
	}
	if code := p.ExitCode(); code != 9 || !strings.Contains(p.ErrBuf.String(), "did not confirm the release") {
		t.Errorf("got exit code %d (want 9), stderr: %s", code, p.ErrBuf.String())
	}
}

// TestQuietSuppressesConflictMessage checks that -q prints nothing if the lock is held. Cron sends
// an email for any output, and it is not an error that the job is already running on another host.
func TestQuietSuppressesConflictMessage(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "taken")
	for _, args := range []string{
		"lock taken -n -E 0 -- true", "lock taken -w 0.1 -E 0 -- true", "elect taken -n -E 0 -- true",
		"lease acquire taken -n -E 0",
	} {
		stdout, stderr, code := clitest.Run(t, endpoint, append([]string{"-q"}, strings.Fields(args)...)...)
		if stdout != "" || stderr != "" || code != 0 {
			t.Errorf("%s: got exit code %d, stdout %q, stderr %q; want 0 and no output", args, code, stdout, stderr)
		}
	}
}

// TestCommandInheritsSecuritySettings checks that the command receives lockd's TLS and credential
// settings, so that it can connect to the same cluster.
func TestCommandInheritsSecuritySettings(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := clitest.NewProcess(t, clitest.StartServer(t), "--tls=false", "--server-name", "n1", "--credential-file",
		"credential", "lock", "a",
		"-c", `echo "$LOCKD_TLS|$LOCKD_SERVER_NAME|$LOCKD_CREDENTIAL_FILE|${LOCKD_CACERT-unset}"`)
	file := clitest.WriteFile(t, "credential", "secret")
	p.Dir = filepath.Dir(file)
	if code := p.Start().ExitCode(); code != 0 || p.OutBuf.String() != "false|n1|"+file+"|unset\n" {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, p.OutBuf.String(), p.ErrBuf.String())
	}
}

// TestNestedLockOnSameName checks that a nested request that conflicts with an enclosing lock fails
// instead of blocking forever, even if another lock is nested between them.
func TestNestedLockOnSameName(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, inner := range []string{
		`"$0" lock a -- true`, `"$0" lock b -- env ` + clitest.EnvRunMain + `=1 "$0" lock a --shared -- true`,
		`"$0" lease acquire a`,
	} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--", "sh", "-c",
			clitest.EnvRunMain+"=1; export "+clitest.EnvRunMain+"; "+inner, os.Args[0])
		if code := p.Start().ExitCode(); code != exit.Failure ||
			!strings.Contains(p.ErrBuf.String(), "waiting would deadlock") {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", inner, code, exit.Failure, p.ErrBuf.String())
		}
	}
	for _, inner := range []string{`"$0" lock b -- true`, `"$0" lock a --shared -- true`} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--shared", "--", "sh", "-c",
			clitest.EnvRunMain+"=1; export "+clitest.EnvRunMain+"; "+inner, os.Args[0])
		if code := p.Start().ExitCode(); code != 0 {
			t.Errorf("%s: got exit code %d (want 0), stderr: %s", inner, code, p.ErrBuf.String())
		}
	}
}

func TestInvalidIdentity(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for value, want := range map[string]string{
		strings.Repeat("x", 1025): "--identity is too long (1025 bytes, maximum 1024)",
		"a\nb":                    `invalid --identity "a\nb": contains a control character`,
		"a\xff":                   `invalid --identity "a\xff": not valid UTF-8`,
	} {
		_, stderr, code := clitest.Run(t, "127.0.0.1:1", "lock", "x", "--identity", value, "--", "true")
		if code != exit.Usage || !strings.Contains(stderr, want) {
			t.Errorf("got exit code %d and %q, want a usage error with %q", code, stderr, want)
		}
	}
}
