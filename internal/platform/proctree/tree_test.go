//go:build unix

package proctree_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/test/tier"
)

const testTimeout = 30 * time.Second

// scriptEnv names an environment variable that turns the test binary into a supervisor. The
// supervisor runs the variable's value as a shell script, prints the events and exits with the
// script's code. SIGTERM makes it kill the tree.
const scriptEnv = "PROCTREE_SCRIPT"

// shellEnv names an environment variable that replaces the shell of that supervisor.
const shellEnv = "PROCTREE_SHELL"

func TestMain(m *testing.M) {
	text := os.Getenv(scriptEnv)
	if text == "" {
		os.Exit(m.Run())
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	shell, ok := os.LookupEnv(shellEnv)
	if !ok {
		shell = "/bin/sh"
	}
	tree, err := proctree.Start(proctree.Command{Path: shell, Args: []string{"sh", "-c", text}, Env: os.Environ()})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	for {
		select {
		case e := <-tree.Events:
			fmt.Fprintln(os.Stderr, e.Kind, e.Name)
			if e.Kind == proctree.Exited {
				os.Exit(e.Code)
			}
		case <-stop:
			tree.Kill()
		}
	}
}

// newPipe creates a named pipe and returns its lines. The channel is closed when the last writer
// closes the pipe.
func newPipe(t *testing.T) (name string, lines <-chan string) {
	t.Helper()
	name = filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	ch := make(chan string, 100)
	go func() {
		defer close(ch)
		f, err := os.Open(name) // blocks until there is a writer
		if err != nil {
			return
		}
		defer func() { _ = f.Close() }()
		for s := bufio.NewScanner(f); s.Scan(); {
			ch <- s.Text()
		}
	}()
	return name, ch
}

// openPipe is a script prefix that opens the pipe as descriptor 3. All descendants inherit it.
const openPipe = `exec 3>"$PIPE"; `

// startScript starts a shell script as a tree and returns the lines that it writes to descriptor 3.
func startScript(t *testing.T, script string) (*proctree.Tree, <-chan string) {
	t.Helper()
	name, lines := newPipe(t)
	tree, err := proctree.Start(proctree.Command{
		Path: "/bin/sh",
		Args: []string{"sh", "-c", openPipe + script},
		Env:  append(os.Environ(), "PIPE="+name),
	})
	if err != nil {
		t.Fatal(err)
	}
	return tree, lines
}

func receive[T any](t *testing.T, ch <-chan T) (got T) {
	t.Helper()
	select {
	case got = <-ch:
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting to receive from the channel")
	}
	return got
}

// waitForExit waits until every process of a script has exited and thereby closed the pipe.
func waitForExit(t *testing.T, lines <-chan string) {
	t.Helper()
	var output []string
	timeout := time.After(testTimeout)
	for {
		select {
		case line, ok := <-lines:
			if !ok {
				return
			}
			output = append(output, line)
		case <-timeout:
			t.Fatalf("timed out waiting for the processes to exit; output: %q", output)
		}
	}
}

// longLoopScript outlasts every test, but is bounded so that a failed test does not leak a process.
const longLoopScript = `i=0; while [ $((i+=1)) -lt 2000 ]; do sleep 0.05; done`

// ignoreSignalsScript ignores termination signals, prints "ready" and keeps running.
const ignoreSignalsScript = `trap "" TERM HUP INT; echo ready >&3; ` + longLoopScript

// escapeScripts are scripts that could survive a signal to their process group. Each prints "ready"
// once.
var escapeScripts = map[string]string{
	"alone":               ignoreSignalsScript,
	"background job":      `sh -c '` + ignoreSignalsScript + `' & sleep 100`,
	"new session":         escape + `sh -c '` + ignoreSignalsScript + `' & sleep 100`,
	"an orphan":           `(` + escape + `sh -c '` + ignoreSignalsScript + `' &) ; sleep 100`,
	"stopped":             `sh -c 'echo ready >&3; kill -STOP $$' & sleep 100`,
	"group stopped":       `echo ready >&3; kill -STOP 0`,
	"group stopped later": `echo ready >&3; sleep 0.2; kill -STOP 0`,
	"forking continuously": escape + `sh -c 'echo ready >&3; ` +
		`i=0; while [ $((i+=1)) -lt 2000 ]; do (sleep 10 &); done' & sleep 100`,
	"outlives the command": escape + `sh -c '` + ignoreSignalsScript + `' &`,
}

// TestKill checks that Kill terminates every descendant.
func TestKill(t *testing.T) {
	tier.System(t)
	for scenario, script := range escapeScripts {
		t.Run(scenario, func(t *testing.T) {
			tree, lines := startScript(t, script)
			receive(t, lines)
			tree.Kill()
			waitForExit(t, lines)
			for range tree.Events { // drain the events
			}
		})
	}
}

// TestSupervisorKilled checks that the guardian kills the tree if the supervisor is killed.
func TestSupervisorKilled(t *testing.T) {
	tier.System(t)
	for scenario, script := range escapeScripts {
		if scenario == "outlives the command" {
			continue // the supervisor would exit by itself
		}
		t.Run(scenario, func(t *testing.T) {
			name, lines := newPipe(t)
			supervisor := exec.CommandContext(t.Context(), os.Args[0])
			supervisor.Env = append(os.Environ(), scriptEnv+"="+openPipe+script, "PIPE="+name)
			if err := supervisor.Start(); err != nil {
				t.Fatal(err)
			}
			receive(t, lines)
			if err := supervisor.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			waitForExit(t, lines)
			_ = supervisor.Wait() // the error only reports the signal
		})
	}
}

// TestGuardianKilled checks that the supervisor kills the tree if the guardian is killed.
func TestGuardianKilled(t *testing.T) {
	tier.System(t)
	tree, lines := startScript(t, `echo $PPID >&3; `+escape+`sh -c '`+ignoreSignalsScript+`' & sleep 100`)
	guardian, err := strconv.Atoi(receive(t, lines))
	if err != nil {
		t.Fatal(err)
	}
	receive(t, lines)
	if err := syscall.Kill(guardian, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	waitForExit(t, lines)
	if e := receive(t, tree.Events); e.Kind != proctree.Exited || e.Code != 128+9 {
		t.Errorf("got event %+v, want an exit by SIGKILL", e)
	}
}

// TestGuardianKilledAfterCommand checks that the supervisor kills the descendants that have
// outlived the command, and reports that.
func TestGuardianKilledAfterCommand(t *testing.T) {
	tier.System(t)
	killGuardianAfterCommand(t)
	signal.Ignore(syscall.SIGCHLD) // as lockd does if it is PID 1
	defer signal.Notify(make(chan os.Signal, 1), syscall.SIGCHLD)
	killGuardianAfterCommand(t)
}

func killGuardianAfterCommand(t *testing.T) {
	t.Helper()
	tree, lines := startScript(t, `echo $PPID >&3; sh -c '`+ignoreSignalsScript+`' &`)
	guardian, err := strconv.Atoi(receive(t, lines))
	if err != nil {
		t.Fatal(err)
	}
	receive(t, tree.Events)
	if err := syscall.Kill(guardian, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if e := receive(t, tree.Events); e.Code != 128+9 {
		t.Fatalf("got event %+v, want an exit by SIGKILL", e)
	}
	waitForExit(t, lines)
}

// TestKillIn checks that a later call replaces the deadline.
func TestKillIn(t *testing.T) {
	tier.System(t)
	tree, lines := startScript(t, ignoreSignalsScript)
	receive(t, lines)
	tree.KillIn(time.Hour)
	tree.KillIn(time.Millisecond)
	waitForExit(t, lines)
	if e := receive(t, tree.Events); e.Kind != proctree.DeadlineReached {
		t.Fatalf("got event %+v, want the deadline", e)
	}
	if e := receive(t, tree.Events); e.Code != 128+9 {
		t.Errorf("got event %+v, want an exit by SIGKILL", e)
	}
}

// TestDeadline checks that no command starts after Command.Deadline, because the supervisor may be
// suspended just before it starts the guardian.
func TestDeadline(t *testing.T) {
	_, err := proctree.Start(proctree.Command{Path: "/bin/sh", Args: []string{"sh", "-c", ":"}, Deadline: time.Now()})
	if !errors.Is(err, proctree.ErrDeadline) {
		t.Errorf("got error %v, want ErrDeadline", err)
	}
}

// TestStop checks that Stop sends SIGTERM to descendants in every session, and kills the remaining
// ones once the command exits.
func TestStop(t *testing.T) {
	tier.System(t)
	tree, lines := startScript(t, `trap 'echo first >&3' TERM; trap 'exit 4' USR1
		`+escape+`sh -c 'trap "echo second >&3" TERM; echo ready >&3; `+longLoopScript+`' &
		sh -c '`+ignoreSignalsScript+`' & `+longLoopScript)
	receive(t, lines)
	receive(t, lines)
	tree.Stop()
	if got := map[string]bool{receive(t, lines): true, receive(t, lines): true}; !got["first"] || !got["second"] {
		t.Errorf("SIGTERM reached %v, want first and second", got)
	}
	if err := syscall.Kill(tree.PID, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	waitForExit(t, lines)
	if e := receive(t, tree.Events); e.Kind != proctree.Exited || e.Code != 4 {
		t.Errorf("got event %+v, want exit code 4", e)
	}
}

// TestSignals checks that a signal from the supervisor reaches the whole group without an event,
// and that an external signal to the guardian is reported.
func TestSignals(t *testing.T) {
	tier.System(t)
	tree, lines := startScript(t, `trap 'echo one >&3' USR1; trap 'exit 6' USR2; echo $PPID >&3
		sh -c 'trap "echo two >&3" USR1; trap exit USR2; echo ready >&3; `+longLoopScript+`' & `+longLoopScript)
	guardian, err := strconv.Atoi(receive(t, lines))
	if err != nil {
		t.Fatal(err)
	}
	receive(t, lines)
	tree.Signal(syscall.SIGUSR1)
	got := map[string]bool{receive(t, lines): true, receive(t, lines): true}
	if !got["one"] || !got["two"] {
		t.Errorf("SIGUSR1 reached %v, want one and two", got)
	}
	if err := syscall.Kill(guardian, syscall.SIGUSR2); err != nil { // systemd signals every process
		t.Fatal(err)
	}
	if e := receive(t, tree.Events); e.Kind != proctree.ParentSignaled || e.Signal != syscall.SIGUSR2 {
		t.Errorf("got event %+v, want ParentSignaled with SIGUSR2", e)
	}
	if err := syscall.Kill(-tree.PID, syscall.SIGUSR2); err != nil {
		t.Fatal(err)
	}
	if e := receive(t, tree.Events); e.Kind != proctree.Exited || e.Code != 6 {
		t.Errorf("got event %+v, want exit code 6", e)
	}
	waitForExit(t, lines)
}

// TestRemainingProcesses checks that the exit event reports descendants that are still running, and
// that they keep running with or without Detach.
func TestRemainingProcesses(t *testing.T) {
	tier.System(t)
	for _, detach := range []bool{false, true} {
		gate := filepath.Join(t.TempDir(), "gate")
		if err := syscall.Mkfifo(gate, 0o600); err != nil {
			t.Fatal(err)
		}
		tree, lines := startScript(t, `sh -c 'read line <"$0"; echo "$line" >&3' "`+gate+`" & echo ready >&3`)
		receive(t, lines)
		e := receive(t, tree.Events)
		want := proctree.Event{Kind: proctree.Exited, Remaining: 1, PID: e.PID, Name: "sh"}
		if !listsProcesses {
			want.PID, want.Name = tree.PID, "process group"
		}
		if diff := cmp.Diff(want, e); diff != "" {
			t.Error(diff)
		}
		if detach {
			tree.Detach()
			receive(t, tree.Events)
		}
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		if line := receive(t, lines); line != "go" {
			t.Errorf("got output %q, want go", line)
		}
		waitForExit(t, lines)
		receive(t, tree.Events)
	}
}

// TestInheritedFiles checks that descriptors opened for the command, as by <(...), keep their
// numbers.
func TestInheritedFiles(t *testing.T) {
	tier.System(t)
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	supervisor := exec.CommandContext(t.Context(), os.Args[0])
	supervisor.Env = append(os.Environ(),
		scriptEnv+"=echo through >&5; for f in /proc/self/fd/*; do echo ${f##*/} >&5; done")
	supervisor.ExtraFiles = []*os.File{nil, nil, write}
	if err := supervisor.Run(); err != nil {
		t.Error(err)
	}
	_ = write.Close()
	output, err := io.ReadAll(read)
	if err != nil || !strings.HasPrefix(string(output), "through\n") {
		t.Errorf("read descriptor 5: got %q, %v; want prefix %q", output, err, "through\n")
	}
	if runtime.GOOS == "linux" && strings.Contains(string(output), "\n6\n") {
		t.Errorf("command inherited unexpected descriptor 6: %q", output)
	}
}

func TestStartErrors(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
		return file
	}
	for _, test := range []struct {
		path string
		want error
	}{
		{filepath.Join(dir, "none"), syscall.ENOENT},
		{dir, syscall.EACCES},
		{write("binary", "\x7fELF\x00\x01"), syscall.ENOEXEC},
	} {
		_, err := proctree.Start(proctree.Command{Path: test.path, Args: []string{"x"}})
		if !errors.Is(err, test.want) {
			t.Errorf("Start(%s) = %v, want %v", test.path, err, test.want)
		}
	}
	script := write("script", `[ "$1" = "a b" ] && exit 8`)
	tree, err := proctree.Start(proctree.Command{Path: script, Args: []string{"script", "a b"}})
	if err != nil {
		t.Fatal(err)
	}
	if e := receive(t, tree.Events); e.Code != 8 {
		t.Errorf("script without #!: got %+v, want exit code 8", e)
	}
}

// TestWatch checks that an existing process can be killed with its descendants, including orphans,
// and that the event channel is closed once they have all exited.
func TestWatch(t *testing.T) {
	tier.System(t)
	if !listsProcesses {
		t.Skip("listing processes requires Linux")
	}
	for _, kill := range []bool{true, false} {
		name, lines := newPipe(t)
		script := exec.CommandContext(t.Context(), "/bin/sh", "-c",
			openPipe+`(setsid sh -c 'echo ready >&3; read go <"$PIPE.gate"' &); `+ignoreSignalsScript)
		script.Env = append(os.Environ(), "PIPE="+name, "MARK="+name)
		if err := syscall.Mkfifo(name+".gate", 0o600); err != nil {
			t.Fatal(err)
		}
		if err := script.Start(); err != nil {
			t.Fatal(err)
		}
		exited := make(chan struct{})
		go func() {
			defer close(exited)
			_ = script.Wait() // the error only reports the signal
		}()
		receive(t, lines)
		receive(t, lines)
		attached := proctree.Watch(script.Process.Pid, "MARK="+name, exited)
		if kill {
			attached.KillIn(0)
			waitForExit(t, lines)
			receive(t, attached.Events)
			receive(t, attached.Events)
			continue
		}
		if err := script.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		if e := receive(t, attached.Events); e.Kind != proctree.Exited || e.Remaining == 0 {
			t.Errorf("got event %+v, want an exit with remaining processes", e)
		}
		if err := os.WriteFile(name+".gate", []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		waitForExit(t, lines)
		receive(t, attached.Events)
	}
}

// TestDeadlineWithUnreadEvents floods the guardian with signals while no event is read.
func TestDeadlineWithUnreadEvents(t *testing.T) {
	tier.System(t)
	t.Parallel()
	tree, lines := startScript(t, `echo ready >&3; while :; do kill -USR1 $PPID; done`)
	receive(t, lines)
	tree.KillIn(2 * time.Second)
	defer tree.Kill()
	waitForExit(t, lines)
	var last proctree.Event
	for e := range tree.Events {
		last = e
	}
	if last.Kind != proctree.Exited {
		t.Errorf("the last event is %+v, want the command's exit", last)
	}
}
