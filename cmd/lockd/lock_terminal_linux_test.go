package main

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// openPTY opens a pseudoterminal. The test writes keystrokes to the master, and the shell runs on
// the slave.
func openPTY(t *testing.T) (master, slave *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("cannot open a pseudoterminal: %v", err)
	}
	t.Cleanup(func() { _ = master.Close() })
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	slave, err = os.OpenFile("/dev/pts/"+strconv.Itoa(number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = slave.Close() })
	return master, slave
}

// startOnTerminal runs a shell script with a pseudoterminal as its controlling terminal, and
// returns the lines of its output. In the script, $0 is lockd.
func startOnTerminal(t *testing.T, endpoint, script string) (p *process, master *os.File, screen <-chan string) {
	t.Helper()
	master, slave := openPTY(t)
	p = &process{t: t, exited: make(chan struct{})}
	p.Cmd = exec.CommandContext(t.Context(), "/bin/sh", "-c", script, os.Args[0])
	p.Env = append(os.Environ(), envRunMain+"=1", "LOCKD_ENDPOINTS="+endpoint, "TERM=dumb")
	p.Stdin, p.Stdout, p.Stderr = slave, slave, slave
	p.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 0}
	p.start()
	if err := slave.Close(); err != nil {
		t.Fatal(err)
	}
	lines := make(chan string, 100)
	go func() {
		defer close(lines)
		s := bufio.NewScanner(master)
		// Also split at carriage returns, which redraw a line.
		s.Split(func(data []byte, atEOF bool) (int, []byte, error) {
			if i := bytes.IndexAny(data, "\r\n"); i >= 0 {
				return i + 1, data[:i], nil
			}
			return bufio.ScanLines(data, atEOF)
		})
		for s.Scan() {
			lines <- s.Text()
		}
	}()
	return p, master, lines
}

// waitForLine returns the next line that contains text, and discards the lines before it.
func waitForLine(t *testing.T, screen <-chan string, text string) string {
	t.Helper()
	var skippedLines []string
	timeout := time.After(testTimeout)
	for {
		select {
		case line, ok := <-screen:
			if !ok {
				t.Fatalf("terminal output ended without %q; got %q", text, skippedLines)
			}
			if strings.Contains(line, text) {
				return line
			}
			skippedLines = append(skippedLines, line)
		case <-timeout:
			t.Fatalf("timed out waiting for %q on the terminal; got %q", text, skippedLines)
		}
	}
}

// TestLockCommandOwnsTerminal checks that the command runs in the foreground, where it reads input
// and receives Ctrl-C, and that the shell regains the terminal afterward.
func TestLockCommandOwnsTerminal(t *testing.T) {
	p, master, screen := startOnTerminal(t, startServer(t), `"$0" lock a -- sh -c '
		echo prompt; read line; echo "read <$line>"
		trap "echo interrupted; exit 3" INT; echo waiting; while :; do sleep 0.05; done'
		echo "code $?"; read line; echo "shell read <$line>"`)
	waitForLine(t, screen, "prompt")
	fmt.Fprintln(master, "typed")
	waitForLine(t, screen, "read <typed>")
	waitForLine(t, screen, "waiting")
	fmt.Fprint(master, "\x03")
	waitForLine(t, screen, "interrupted")
	waitForLine(t, screen, "code 3")
	fmt.Fprintln(master, "more")
	waitForLine(t, screen, "shell read <more>")
	if code := p.exitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

// TestLockSuspendAndResume checks that Ctrl-Z stops both the command and lockd, so that the shell
// continues, and that fg resumes both.
func TestLockSuspendAndResume(t *testing.T) {
	_, master, screen := startOnTerminal(t, startServer(t), `set -m
		"$0" lock a --ttl 5m -- sh -c 'echo running; read line; echo "read <$line>"; exit 4'
		echo "suspended $?"; fg >/dev/null; echo "code $?"`)
	waitForLine(t, screen, "running")
	fmt.Fprint(master, "\x1a")
	if line := waitForLine(t, screen, "suspended "); !strings.HasSuffix(line, "suspended 147") { // 128 + SIGSTOP
		t.Errorf("got line %q, want \"suspended 147\"", line)
	}
	fmt.Fprintln(master, "typed")
	waitForLine(t, screen, "read <typed>")
	waitForLine(t, screen, "code 4")
}

// TestLockLostWhileSuspended checks that if the lock expires while the command is suspended, the
// command is killed without being resumed.
func TestLockLostWhileSuspended(t *testing.T) {
	t.Parallel()
	endpoint := startServer(t)
	_, master, screen := startOnTerminal(t, endpoint, `set -m
		"$0" lock a --ttl 1s -- sh -c 'echo running; read line; echo "code of a command that must not run"; exit 4'
		echo "suspended $?"; "$0" lock a -- echo next holder; fg >/dev/null; echo "code $?"`)
	waitForLine(t, screen, "running")
	fmt.Fprint(master, "\x1a")
	waitForLine(t, screen, "suspended 147")
	waitForLine(t, screen, "next holder")
	fmt.Fprintln(master, "typed")
	// If the command had been resumed, its output would be the next line that contains "code".
	if line := waitForLine(t, screen, "code"); line != "code 76" {
		t.Errorf("got line %q, want \"code 76\"", line)
	}
}

// TestServeDevExitsOnHangup checks that a development node exits when its terminal is closed, so
// that it does not keep its ports.
func TestServeDevExitsOnHangup(t *testing.T) {
	p, master, screen := startOnTerminal(t, "",
		`exec "$0" serve --dev --listen-client 127.0.0.1:0 --listen-raft 127.0.0.1:0 --listen-http off`)
	waitForLine(t, screen, "msg=serving")
	if err := master.Close(); err != nil {
		t.Fatal(err)
	}
	if code := p.exitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

// TestLockCommandReadsDevTTY checks that a command with redirected standard input, such as a pager,
// can read from the terminal.
func TestLockCommandReadsDevTTY(t *testing.T) {
	_, master, screen := startOnTerminal(t, startServer(t),
		`echo text | "$0" lock a -- sh -c 'read line; echo "read <$line>"; read key </dev/tty; echo "typed <$key>"'`)
	waitForLine(t, screen, "read <text>")
	fmt.Fprintln(master, "q")
	waitForLine(t, screen, "typed <q>")
}

// TestLockProgressOnTerminal checks that the progress line names the holder.
func TestLockProgressOnTerminal(t *testing.T) {
	endpoint := startServer(t)
	mustLock(t, newTestClient(t, endpoint), "taken")
	p, _, screen := startOnTerminal(t, endpoint, `exec "$0" lock taken -- true`)
	for range 2 { // the line is redrawn
		waitForLine(t, screen, `waiting:  "taken" is held by the-test for `)
	}
	p.signal(syscall.SIGTERM)
}
