package proctree_test

import (
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/test/tier"
)

// threadEnv names an environment variable that makes the test binary exit its main thread and keep
// running. The binary then prints "ready" to descriptor 3.
const threadEnv = "PROCTREE_EXIT_MAIN_THREAD"

func init() { //nolint:gochecknoinits // only initialization is certain to run on the main thread
	if os.Getenv(threadEnv) == "" {
		return
	}
	runtime.GOMAXPROCS(2)
	go func() {
		time.AfterFunc(2*testTimeout, func() { os.Exit(0) }) // in case the test fails to kill it
		for range time.Tick(time.Millisecond) {
			if stat, _ := os.ReadFile("/proc/self/stat"); strings.Contains(string(stat), ") Z ") {
				break
			}
		}
		_, _ = syscall.Write(3, []byte("ready\n"))
	}()
	_, _, _ = syscall.Syscall(syscall.SYS_EXIT, 0, 0, 0)
}

func TestKillWithoutMainThread(t *testing.T) {
	tier.System(t)
	tree, lines := startScript(t, threadEnv+`=1 setsid "`+os.Args[0]+`" & sleep 100`)
	receive(t, lines)
	tree.Kill()
	waitForExit(t, lines)
	for range tree.Events { // drain the events
	}
}

// watchScript starts a script that runs before, is then watched, and runs after. $TOKEN is the
// value that the script can export as MARK. A read from descriptor 4 blocks until the test ends.
func watchScript(t *testing.T, before, after string) (*proctree.Attached, <-chan string) {
	t.Helper()
	name, lines := newPipe(t)
	script := exec.CommandContext(t.Context(), "/bin/sh", "-c",
		openPipe+"exec 4<&0; "+before+"\necho started >&3; read TOKEN; "+after, os.Args[0])
	script.Env = append(os.Environ(), "PIPE="+name)
	stdin, token, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = stdin.Close(), token.Close() })
	script.Stdin = stdin
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = script.Wait() // the error only reports the signal
	}()
	receive(t, lines)
	attached := proctree.Watch(script.Process.Pid, "MARK="+name, exited)
	t.Cleanup(attached.Kill)
	if _, err := io.WriteString(token, name+"\n"); err != nil {
		t.Fatal(err)
	}
	return attached, lines
}

// skipWithoutRandomAddresses skips a test that needs to recognize an orphaned subshell.
func skipWithoutRandomAddresses(t *testing.T) {
	t.Helper()
	if setting, _ := os.ReadFile("/proc/sys/kernel/randomize_va_space"); string(setting) != "2\n" {
		t.Skip("address space layout randomization is off")
	}
}

// TestWatchStopsDescendants checks that descendants without the variable in /proc stay tracked
// after SIGTERM has ended the script.
func TestWatchStopsDescendants(t *testing.T) {
	tier.System(t)
	skipWithoutRandomAddresses(t)
	const worker = `trap "" TERM; echo ready >&3; read go <&4`
	for scenario, script := range map[string]string{
		"not exported":        `sh -c '` + worker + `'; :`,
		"pipeline":            `export MARK=$TOKEN; : | { ` + worker + `; }`,
		"orphaned subshell":   `( (` + worker + `) & ); read go`,
		"cleared environment": `export MARK=$TOKEN; (env -i sh -c '` + worker + `'; :) & wait`,
	} {
		t.Run(scenario, func(t *testing.T) {
			attached, lines := watchScript(t, "", script)
			receive(t, lines)
			attached.Stop()
			if e := receive(t, attached.Events); e.Remaining == 0 {
				t.Fatalf("got event %+v, want remaining processes", e)
			}
			attached.Kill()
			waitForExit(t, lines)
		})
	}
}

// TestWatchAfterNormalExit checks which background processes keep the event channel open.
func TestWatchAfterNormalExit(t *testing.T) {
	tier.System(t)
	skipWithoutRandomAddresses(t)
	// awaitWorker waits until a worker has started. The worker signals the script, whose PID is $S.
	const setup, worker, awaitWorker = `export S=$$; trap exit USR1; `, `kill -USR1 $S; read go <&4`, ` & wait`
	for _, test := range []struct {
		name, before, after string
		wantAwaited         bool
	}{
		{"subshell", "", `export MARK=$TOKEN; (read go <&4) &`, true},
		{"program", "", `export MARK=$TOKEN; sh -c 'read go <&4' &`, true},
		{"no main thread", "", `export MARK=$TOKEN; (` + threadEnv + `=1 "$0" 3>&1 &) | read ready`, true},
		{"not exported", "", `sh -c '` + worker + `'` + awaitWorker, false},
		{"subshell without export", "", `(sh -c '` + worker + `'; :)` + awaitWorker, false},
		{"removed", "", `export MARK=$TOKEN; env -u MARK sh -c '` + worker + `'` + awaitWorker, false},
		{"pipeline without export", "", `sh -c '` + worker + `' | read line` + awaitWorker, false},
		{"exempt stage", "", `export MARK=$TOKEN; env -u MARK sh -c '` + worker + `' | read line` + awaitWorker, true},
		{"unrelated pipe", "", `: | read go <&4 & sh -c '` + worker + `'` + awaitWorker, true},
		{"earlier subshell", `mkfifo "$PIPE.gate"; (read go <"$PIPE.gate") &`, `export MARK=$TOKEN`, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			attached, _ := watchScript(t, test.before, setup+test.after)
			if e := receive(t, attached.Events); (e.Remaining > 0) != test.wantAwaited {
				t.Errorf("got event %+v, want remaining processes: %t", e, test.wantAwaited)
			}
		})
	}
}
