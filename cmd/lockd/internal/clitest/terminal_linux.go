package clitest

import (
	"bufio"
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// OpenPTY opens a pseudoterminal. The test writes keystrokes to the master, and the shell runs on
// the slave.
func OpenPTY(t *testing.T) (master, slave *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("cannot open a pseudoterminal: %v", err)
	}
	t.Cleanup(func() { _ = master.Close() })
	// Fd would make the file blocking, and Close would then have no effect until a read returns.
	conn, err := master.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var number int
	var unlockErr, numberErr error
	err = conn.Control(func(fd uintptr) {
		unlockErr = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0)
		number, numberErr = unix.IoctlGetInt(int(fd), unix.TIOCGPTN)
	})
	if err := errors.Join(err, unlockErr, numberErr); err != nil {
		t.Fatal(err)
	}
	slave, err = os.OpenFile("/dev/pts/"+strconv.Itoa(number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = slave.Close() })
	return master, slave
}

// StartOnTerminal runs a shell script with a pseudoterminal as its controlling terminal, and
// returns the lines of its output. In the script, $0 is lockd.
func StartOnTerminal(t *testing.T, endpoint, script string) (p *Process, master *os.File, screen <-chan string) {
	t.Helper()
	master, slave := OpenPTY(t)
	p = Wrap(t, exec.CommandContext(t.Context(), "/bin/sh", "-c", script, os.Args[0]))
	p.Env = append(os.Environ(), EnvRunMain+"=1", "LOCKD_ENDPOINTS="+endpoint, "TERM=dumb")
	p.Stdin = slave
	p.Stdout = slave
	p.Stderr = slave
	p.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 0}
	p.Start()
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

// WaitForLine returns the next line that contains text, and discards the lines before it.
func WaitForLine(t *testing.T, screen <-chan string, text string) string {
	t.Helper()
	var skippedLines []string
	timeout := time.After(Timeout)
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
