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

	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/security/audit"
)

type record struct {
	Name string `json:"name"`
}

// startLog opens and runs a Log until stop is called.
func startLog(t *testing.T, path string, options ...func(*audit.Log)) (l *audit.Log, stop func()) {
	t.Helper()
	l, err := audit.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, option := range options {
		option(l)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { l.Run(ctx, slog.New(slog.DiscardHandler)) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return l, stop
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestRotation checks that records go to a new file after Reopen, and that none is lost or
// duplicated.
func TestRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(path, []byte("before\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, stop := startLog(t, path)
	l.Write(record{"first \x1b[31m\n\u009b31m\u202e\x7f\U000e0001ä"})
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := l.Reopen(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.Write(record{"second"})
	stop()
	got := readFile(t, path+".1") + readFile(t, path)
	want := "before\n{\"name\":\"first \\u001b[31m\\n\\u009b31m\\u202e\\u007f\\udb40\\udc01ä\"}\n" +
		"{\"name\":\"second\"}\n"
	if got != want || l.Lost() != 0 {
		t.Errorf("got %q with %d lost, want %q with none lost", got, l.Lost(), want)
	}
	if !strings.Contains(readFile(t, path), "second") {
		t.Error("the record written after Reopen is missing from the new file")
	}
}

// TestFullDisk checks that Write does not block on a full disk, and that dropped records are
// counted.
func TestFullDisk(t *testing.T) {
	const records, fullDevice = 20_000, "/dev/full"
	if _, err := os.Stat(fullDevice); err != nil {
		t.Skipf("cannot simulate a full disk: %v", err)
	}
	l, stop := startLog(t, fullDevice)
	for range records {
		l.Write(record{"x"})
	}
	stop()
	if l.Lost() != records {
		t.Errorf("Lost() = %d, want %d", l.Lost(), records)
	}
}

// TestLogDoesNotFillVolume checks that records are dropped only while the volume is nearly full.
func TestLogDoesNotFillVolume(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if _, err := diskspace.Total(path); err != nil {
		t.Skipf("the size of the volume is unknown: %v", err)
	}
	free := make(chan uint64)
	l, stop := startLog(t, path, func(l *audit.Log) {
		audit.SetFreeSpace(l, func(string) (uint64, error) { return <-free, nil })
	})
	l.Write(record{"dropped"})
	free <- 1 << 20
	l.Write(record{"kept"})
	free <- 1 << 30
	close(free)
	stop()
	if got, want := readFile(t, path), "{\"name\":\"kept\"}\n"; got != want || l.Lost() != 1 {
		t.Errorf("got %q with %d lost, want %q with 1 lost", got, l.Lost(), want)
	}
}

// shortWriter simulates a full disk. Its first Write stores half of the data and fails, and later
// writes succeed.
type shortWriter struct {
	io.WriteCloser
	failed bool
}

func (f *shortWriter) Write(b []byte) (int, error) {
	if f.failed {
		return f.WriteCloser.Write(b)
	}
	f.failed = true
	n, err := f.WriteCloser.Write(b[:len(b)/2])
	return n, errors.Join(err, syscall.ENOSPC)
}

// TestTornLine checks that the record after a partial write starts on a new line.
func TestTornLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	l, stop := startLog(t, path, func(l *audit.Log) {
		audit.Wrap(l, func(file io.WriteCloser) io.WriteCloser { return &shortWriter{WriteCloser: file} })
	})
	l.Write(record{"first"})
	for l.Lost() == 0 {
		runtime.Gosched()
	}
	l.Write(record{"second"})
	stop()
	if got, want := readFile(t, path), "{\"name\":\n{\"name\":\"second\"}\n"; got != want || l.Lost() != 1 {
		t.Errorf("got %q with %d lost, want %q with 1 lost", got, l.Lost(), want)
	}
}

func TestOpenRejectsDirectory(t *testing.T) {
	if _, err := audit.Open(t.TempDir()); err == nil {
		t.Error("Open of a directory succeeded, want an error")
	}
}
