//go:build unix

package pipetest

import (
	"bufio"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// Mkfifo creates a named pipe in a temporary directory and returns its path.
func Mkfifo(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// Listen creates a named pipe and returns its path and the lines that are written to it. The
// channel is closed when the last writer closes the pipe.
func Listen(t *testing.T) (name string, lines <-chan string) {
	t.Helper()
	name = Mkfifo(t)
	c := make(chan string, 100)
	go func() {
		defer close(c)
		f, err := os.Open(name) // blocks until a writer opens the pipe
		if err != nil {
			return
		}
		defer func() { _ = f.Close() }()
		for s := bufio.NewScanner(f); s.Scan(); {
			c <- s.Text()
		}
	}()
	t.Cleanup(func() { // unblock the reader if no writer opened the pipe
		if f, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil {
			_ = f.Close()
		}
	})
	return name, c
}

// ReadLine returns the next line, or "" if the pipe is closed. It fails the test after a timeout.
func ReadLine(t *testing.T, lines <-chan string) string {
	t.Helper()
	select {
	case line := <-lines:
		return line
	case <-time.After(30 * time.Second):
		t.Fatal("timed out waiting for a line")
		return ""
	}
}

// WaitClosed discards lines until every writer has closed the pipe. It fails the test after a
// timeout.
func WaitClosed(t *testing.T, lines <-chan string) {
	t.Helper()
	timeout := time.After(30 * time.Second)
	for {
		select {
		case _, ok := <-lines:
			if !ok {
				return
			}
		case <-timeout:
			t.Fatal("timed out waiting for all processes to close the pipe")
		}
	}
}
