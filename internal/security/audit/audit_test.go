package audit_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/security/audit"
)

type record struct {
	Name string `json:"name"`
}

// run runs a Log until the function that it returns is called.
func run(t *testing.T, path string, with ...func(*audit.Log)) (l *audit.Log, end func()) {
	t.Helper()
	l, err := audit.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range with {
		change(l)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { l.Run(ctx, slog.New(slog.DiscardHandler)) })
	end = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(end)
	return l, end
}

func content(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestRotation: after a move, records go on in a new file, and none is lost or twice.
func TestRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(path, []byte("before\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, end := run(t, path)
	l.Write(record{"first \x1b[31m\n\u009b31m\u202e\x7f\U000e0001ä"})
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := l.Reopen(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.Write(record{"second"})
	end()
	all := content(t, path+".1") + content(t, path)
	if want := "before\n{\"name\":\"first \\u001b[31m\\n\\u009b31m\\u202e\\u007f\\udb40\\udc01ä\"}\n{\"name\":\"second\"}\n"; all != want || l.Lost() != 0 {
		t.Errorf("%q, %d lost; want %q", all, l.Lost(), want)
	}
	if !strings.Contains(content(t, path), "second") {
		t.Error("what came after the move is in the old file")
	}
}

// TestFullDisk: whoever writes goes on, and what is lost is counted.
func TestFullDisk(t *testing.T) {
	const records, full = 20_000, "/dev/full"
	if _, err := os.Stat(full); err != nil {
		t.Skipf("this system cannot pretend a full disk: %v", err)
	}
	l, end := run(t, full)
	for range records {
		l.Write(record{"x"})
	}
	end()
	if l.Lost() != records {
		t.Errorf("%d records are lost of %d", l.Lost(), records)
	}
}

// fillsUp takes half of what is first written, as a disk that is full then.
type fillsUp struct {
	io.WriteCloser
	full bool
}

func (f *fillsUp) Write(b []byte) (int, error) {
	if f.full {
		return f.WriteCloser.Write(b)
	}
	f.full = true
	n, err := f.WriteCloser.Write(b[:len(b)/2])
	return n, errors.Join(err, syscall.ENOSPC)
}

// TestTornLine: after a record that was written in part, the next one has a line of its own.
func TestTornLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	l, end := run(t, path, func(l *audit.Log) {
		audit.Wrap(l, func(file io.WriteCloser) io.WriteCloser { return &fillsUp{WriteCloser: file} })
	})
	l.Write(record{"first"})
	for l.Lost() == 0 {
		runtime.Gosched()
	}
	l.Write(record{"second"})
	end()
	if got, want := content(t, path), "{\"name\":\n{\"name\":\"second\"}\n"; got != want || l.Lost() != 1 {
		t.Errorf("%q, %d lost; want %q", got, l.Lost(), want)
	}
}

func TestNoFile(t *testing.T) {
	if _, err := audit.Open(t.TempDir()); err == nil {
		t.Error("a directory is taken for a file")
	}
}
