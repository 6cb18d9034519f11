package lockdtest

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
)

// maxLogLines is the number of log lines that are kept for a failed test.
const maxLogLines = 100

// newLogger returns a logger whose last lines are printed at the end of the test if it has failed.
func newLogger(t testing.TB) *slog.Logger {
	tail := &logTail{}
	t.Cleanup(func() {
		if text := tail.String(); t.Failed() && text != "" {
			t.Logf("lockdtest: log of the node and its clients:\n%s", text)
		}
	})
	return slog.New(slog.NewTextHandler(tail, nil))
}

// A logTail keeps the last lines of a log. It is safe for concurrent use.
type logTail struct {
	mu    sync.Mutex // guards lines
	lines []string
}

// Write implements io.Writer. A slog handler writes one line per call.
func (l *logTail) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lines) == maxLogLines {
		l.lines = l.lines[1:]
	}
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

// String returns the lines.
func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.TrimSpace(strings.Join(l.lines, ""))
}
