package inspectcmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

func TestDurationFormat(t *testing.T) {
	for want, d := range map[string]time.Duration{
		"12ms": 12_345 * time.Microsecond, "1.3s": 1342 * time.Millisecond, "1m15s": 75 * time.Second,
		"1h30m": 90 * time.Minute,
		"2h":    2 * time.Hour, "3d4h": 76*time.Hour + 59*time.Minute,
	} {
		if got := textvalue.ApproxDuration(d); got != want {
			t.Errorf("formatting %v: got %q, want %q", d, got, want)
		}
	}
}

// TestUntrustedTextIsSanitized checks that text from other clients cannot inject control sequences
// into the terminal.
func TestUntrustedTextIsSanitized(t *testing.T) {
	const untrusted = "a\x1b[2Jb\rc\u009bd\u202ee"
	var stdout, stderr strings.Builder
	c := newTestContext(&stdout, &stderr, nil)
	l := c.NewList("CLIENT")
	if err := errors.Join(l.Add(nil, untrusted), l.Flush()); err != nil {
		t.Fatal(err)
	}
	c.Infof("held by %s", untrusted)
	if code := c.ReportError(errors.New(untrusted + "\nnext")); code != exit.Failure {
		t.Errorf("got exit code %d, want %d", code, exit.Failure)
	}
	if want := "CLIENT\na [2Jb c d e\n"; stdout.String() != want {
		t.Errorf("got table %q, want %q", stdout.String(), want)
	}
	if want := "lockd: held by a [2Jb c d e\nlockd: a [2Jb c d e\n       next\n"; stderr.String() != want {
		t.Errorf("got messages %q, want %q", stderr.String(), want)
	}
}
