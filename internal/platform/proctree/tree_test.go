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
)

const patience = 30 * time.Second

// asProgram, in the environment, makes the test binary a program that runs a shell script as a tree, tells its events and ends as it does.
// TERM makes it kill the tree.
const asProgram = "PROCTREE_SCRIPT"

func TestMain(m *testing.M) {
	text := os.Getenv(asProgram)
	if text == "" {
		os.Exit(m.Run())
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	tree, err := proctree.Start(proctree.Command{Path: "/bin/sh", Args: []string{"sh", "-c", text}, Env: os.Environ()})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	for {
		select {
		case e := <-tree.Events:
			fmt.Fprintln(os.Stderr, e.What, e.Name)
			if e.What == proctree.Ended {
				os.Exit(e.Code)
			}
		case <-stop:
			tree.Kill()
		}
	}
}

// pipe is a named pipe. The lines end when no process has it open any more.
func pipe(t *testing.T) (name string, lines <-chan string) {
	t.Helper()
	name = filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	said := make(chan string, 100)
	go func() {
		defer close(said)
		f, err := os.Open(name) // waits for a writer
		if err != nil {
			return
		}
		defer func() { _ = f.Close() }()
		for s := bufio.NewScanner(f); s.Scan(); {
			said <- s.Text()
		}
	}()
	return name, said
}

// opened is the first line of a script that tells the test something on descriptor 3, which all that it starts inherit.
const opened = `exec 3>"$PIPE"; `

// run runs a shell script.
func run(t *testing.T, script string) (*proctree.Tree, <-chan string) {
	t.Helper()
	name, lines := pipe(t)
	tree, err := proctree.Start(proctree.Command{Path: "/bin/sh", Args: []string{"sh", "-c", opened + script}, Env: append(os.Environ(), "PIPE="+name)})
	if err != nil {
		t.Fatal(err)
	}
	return tree, lines
}

func next[T any](t *testing.T, from <-chan T) (got T) {
	t.Helper()
	select {
	case got = <-from:
	case <-time.After(patience):
		t.Fatal("nothing comes")
	}
	return got
}

// gone waits until no process of a script lives.
func gone(t *testing.T, lines <-chan string) {
	t.Helper()
	var said []string
	limit := time.After(patience)
	for {
		select {
		case line, ok := <-lines:
			if !ok {
				return
			}
			said = append(said, line)
		case <-limit:
			t.Fatalf("something still lives, and says %q", said)
		}
	}
}

// long is a loop that outlasts every test, but not the day on which one fails.
const long = `i=0; while [ $((i+=1)) -lt 2000 ]; do sleep 0.05; done`

// stubborn ignores all that can be ignored, says "ready" and goes on.
const stubborn = `trap "" TERM HUP INT; echo ready >&3; ` + long

// shapes are ways in which a command may get away from those who look for its process group only. Each says "ready" once.
var shapes = map[string]string{
	"alone":                          stubborn,
	"in the background":              `sh -c '` + stubborn + `' & sleep 100`,
	"in a session of its own":        `setsid sh -c '` + stubborn + `' & sleep 100`,
	"an orphan":                      `(setsid sh -c '` + stubborn + `' &) ; sleep 100`,
	"stopped":                        `sh -c 'echo ready >&3; kill -STOP $$' & sleep 100`,
	"its whole group stopped":        `echo ready >&3; kill -STOP 0`,
	"its whole group stopped late":   `echo ready >&3; sleep 0.2; kill -STOP 0`,
	"always starting another":        `setsid sh -c 'echo ready >&3; i=0; while [ $((i+=1)) -lt 2000 ]; do (sleep 10 &); done' & sleep 100`,
	"after the end of the first one": `setsid sh -c '` + stubborn + `' &`,
}

// TestKill ends everything, whatever it made of itself.
func TestKill(t *testing.T) {
	for shape, script := range shapes {
		t.Run(shape, func(t *testing.T) {
			tree, lines := run(t, script)
			next(t, lines)
			tree.Kill()
			gone(t, lines)
			for range tree.Events { // up to the end
			}
		})
	}
}

// TestProgramKilled: nothing goes on when the program that ran the command is killed.
func TestProgramKilled(t *testing.T) {
	for shape, script := range shapes {
		if shape == "after the end of the first one" {
			continue // the program ends then
		}
		t.Run(shape, func(t *testing.T) {
			name, lines := pipe(t)
			program := exec.CommandContext(t.Context(), os.Args[0])
			program.Env = append(os.Environ(), asProgram+"="+opened+script, "PIPE="+name)
			if err := program.Start(); err != nil {
				t.Fatal(err)
			}
			next(t, lines)
			if err := program.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			gone(t, lines)
			_ = program.Wait() // it was killed
		})
	}
}

// TestGuardianKilled: then the program itself kills everything.
func TestGuardianKilled(t *testing.T) {
	tree, lines := run(t, `echo $PPID >&3; setsid sh -c '`+stubborn+`' & sleep 100`)
	guardian, err := strconv.Atoi(next(t, lines))
	if err != nil {
		t.Fatal(err)
	}
	next(t, lines)
	if err := syscall.Kill(guardian, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	gone(t, lines)
	if e := next(t, tree.Events); e.What != proctree.Ended || e.Code != 128+9 {
		t.Errorf("%+v", e)
	}
}

// TestKillIn: the last call counts.
func TestKillIn(t *testing.T) {
	tree, lines := run(t, stubborn)
	next(t, lines)
	tree.KillIn(time.Hour)
	tree.KillIn(time.Millisecond)
	gone(t, lines)
	if e := next(t, tree.Events); e.Code != 128+9 {
		t.Errorf("%+v", e)
	}
}

// The deadline needs no order after the start: the program may be stopped before it can give one.
func TestDeadline(t *testing.T) {
	tree, err := proctree.Start(proctree.Command{Path: "/bin/sh", Args: []string{"sh", "-c", "sleep 10"}, Env: os.Environ(), Deadline: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	if e := next(t, tree.Events); e.Code != 128+9 {
		t.Errorf("%+v", e)
	}
}

// TestStop asks everything to end, wherever it runs, and kills what is left when the command has ended.
func TestStop(t *testing.T) {
	tree, lines := run(t, `trap 'echo first >&3' TERM; trap 'exit 4' USR1
		setsid sh -c 'trap "echo second >&3" TERM; echo ready >&3; `+long+`' &
		sh -c '`+stubborn+`' & `+long)
	next(t, lines)
	next(t, lines)
	tree.Stop()
	if said := map[string]bool{next(t, lines): true, next(t, lines): true}; !said["first"] || !said["second"] {
		t.Errorf("TERM reached %v", said)
	}
	if err := syscall.Kill(tree.PID, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	gone(t, lines)
	if e := next(t, tree.Events); e.What != proctree.Ended || e.Code != 4 {
		t.Errorf("%+v", e)
	}
}

// TestSignals: one that the program sends reaches the whole group and is not told, one that somebody sends to all processes is.
func TestSignals(t *testing.T) {
	tree, lines := run(t, `trap 'echo one >&3' USR1; trap 'exit 6' USR2; echo $PPID >&3
		sh -c 'trap "echo two >&3" USR1; trap exit USR2; echo ready >&3; `+long+`' & `+long)
	guardian, err := strconv.Atoi(next(t, lines))
	if err != nil {
		t.Fatal(err)
	}
	next(t, lines)
	tree.Signal(syscall.SIGUSR1)
	got := map[string]bool{next(t, lines): true, next(t, lines): true}
	if !got["one"] || !got["two"] {
		t.Error(got)
	}
	if err := syscall.Kill(guardian, syscall.SIGUSR2); err != nil { // systemd signals every process
		t.Fatal(err)
	}
	if e := next(t, tree.Events); e.What != proctree.Heard || e.Signal != syscall.SIGUSR2 {
		t.Errorf("%+v", e)
	}
	if err := syscall.Kill(-tree.PID, syscall.SIGUSR2); err != nil {
		t.Fatal(err)
	}
	if e := next(t, tree.Events); e.What != proctree.Ended || e.Code != 6 {
		t.Errorf("%+v", e)
	}
	gone(t, lines)
}

// TestLeft tells what still runs after the command, which then is waited for or left alone.
func TestLeft(t *testing.T) {
	for _, leave := range []bool{false, true} {
		gate := filepath.Join(t.TempDir(), "gate")
		if err := syscall.Mkfifo(gate, 0o600); err != nil {
			t.Fatal(err)
		}
		tree, lines := run(t, `sh -c 'read line <"$0"; echo "$line" >&3' "`+gate+`" & echo ready >&3`)
		next(t, lines)
		e := next(t, tree.Events)
		if diff := cmp.Diff(proctree.Event{What: proctree.Ended, Left: 1, PID: e.PID, Name: "sh"}, e); diff != "" {
			t.Error(diff)
		}
		if leave {
			tree.Leave()
			next(t, tree.Events)
		}
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		if line := next(t, lines); line != "go" {
			t.Errorf("it says %q", line)
		}
		gone(t, lines)
		next(t, tree.Events)
	}
}

// TestInheritedFiles: what a shell has opened for the command, as for <(...), is there under its number.
func TestInheritedFiles(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	program := exec.CommandContext(t.Context(), os.Args[0])
	program.Env = append(os.Environ(), asProgram+"=echo through >&5; for f in /proc/self/fd/*; do echo ${f##*/} >&5; done")
	program.ExtraFiles = []*os.File{nil, nil, write}
	if err := program.Run(); err != nil {
		t.Error(err)
	}
	_ = write.Close()
	said, err := io.ReadAll(read)
	if err != nil || !strings.HasPrefix(string(said), "through\n") {
		t.Errorf("%q, %v", said, err)
	}
	if runtime.GOOS == "linux" && strings.Contains(string(said), "\n6\n") {
		t.Errorf("the command inherits what is not for it: %q", said)
	}
}

func TestCommandsThatCannotBeExecuted(t *testing.T) {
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
		if _, err := proctree.Start(proctree.Command{Path: test.path, Args: []string{"x"}}); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", test.path, err, test.want)
		}
	}
	tree, err := proctree.Start(proctree.Command{Path: write("script", `[ "$1" = "a b" ] && exit 8`), Args: []string{"script", "a b"}})
	if err != nil {
		t.Fatal(err)
	}
	if e := next(t, tree.Events); e.Code != 8 {
		t.Errorf("a script without #! ends with %+v", e)
	}
}

// TestWatch: a process that runs already can be ended with what it started, also with what has lost its parents, and is over when that is.
func TestWatch(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells of processes that are no children")
	}
	for _, kill := range []bool{true, false} {
		name, lines := pipe(t)
		script := exec.CommandContext(t.Context(), "/bin/sh", "-c", opened+`(setsid sh -c 'echo ready >&3; read go <"$PIPE.gate"' &); `+stubborn)
		script.Env = append(os.Environ(), "PIPE="+name, "MARK="+name)
		if err := syscall.Mkfifo(name+".gate", 0o600); err != nil {
			t.Fatal(err)
		}
		if err := script.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_ = script.Wait() // it is killed
		}()
		next(t, lines)
		next(t, lines)
		running := proctree.Watch(script.Process.Pid, "MARK="+name, ended)
		if kill {
			running.KillIn(0)
			gone(t, lines)
			next(t, running.Events)
			next(t, running.Events)
			continue
		}
		if err := script.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		if e := next(t, running.Events); e.What != proctree.Ended || e.Left == 0 {
			t.Errorf("%+v", e)
		}
		if err := os.WriteFile(name+".gate", []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		gone(t, lines)
		next(t, running.Events)
	}
}
