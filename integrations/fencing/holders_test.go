//go:build linux

package fencing_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockd/lockd/client/go/guard"
	"github.com/lockd/lockd/integrations/internal/check"
)

// firstToken has the magnitude of a real token. The next token has one more digit, which exposes
// code that compares tokens as strings.
const firstToken = 999_999_999_999_999

// An updateFunc reads a value using a fencing token and writes back the result of change. It
// returns guard.ErrStale if the token is rejected.
type updateFunc func(token uint64, change func([]byte) []byte) error

func increment(data []byte) []byte {
	n, _ := strconv.Atoi(string(data)) // empty data counts as 0
	return fmt.Append(nil, n+1)
}

// pauseAfterRead starts an increment and pauses it after the read. The returned function resumes
// the increment and returns its error.
func pauseAfterRead(t *testing.T, u updateFunc, token uint64) func() error {
	t.Helper()
	read, resume, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		done <- u(token, func(data []byte) []byte {
			close(read)
			<-resume
			return increment(data)
		})
	}()
	select {
	case err := <-done:
		t.Fatalf("update with token %d returned before reading: %v", token, err)
	case <-read:
	}
	write := sync.OnceValue(func() error { close(resume); return <-done })
	t.Cleanup(func() { _ = write() })
	return write
}

func wantStale(t *testing.T, name string, err error) {
	t.Helper()
	if !errors.Is(err, guard.ErrStale) {
		t.Errorf("%s: got %v, want guard.ErrStale", name, err)
	}
}

// testHolders verifies that no accepted write is lost and no rejected write takes effect.
// Successive holders use the updaters in round-robin order.
func testHolders(t *testing.T, updaters ...updateFunc) {
	t.Helper()
	var accepted atomic.Int64
	token := uint64(firstToken)
	for i, old := range updaters {
		next := updaters[(i+1)%len(updaters)]
		oldWrite := pauseAfterRead(t, old, token)
		nextWrite := pauseAfterRead(t, next, token+1)
		wantStale(t, "write after the next holder's read", oldWrite())
		check.OK(t, nextWrite())
		wantStale(t, "update after the next holder's write", old(token, increment))
		check.OK(t, next(token+1, increment))
		accepted.Add(2)
		token += 2
	}

	const concurrency = 8
	var wg sync.WaitGroup
	for i := range concurrency {
		wg.Go(func() {
			if err := updaters[i%len(updaters)](token+uint64(i), increment); err != nil {
				wantStale(t, "concurrent update", err)
			} else {
				accepted.Add(1)
			}
		})
	}
	wg.Wait()
	check.OK(t, updaters[0](token+concurrency, func(data []byte) []byte {
		if string(data) != strconv.FormatInt(accepted.Load(), 10) {
			t.Errorf("got counter %q, want %d (the number of accepted increments)", data, accepted.Load())
		}
		return data
	}))
}

// update runs an example script. It defines the script's "change FILE" command to call change.
func (s shell) update(script string, token uint64, change func([]byte) []byte) error {
	cmd := s.command(token, `change() { echo "=$(cat "$1")"; read -r new; printf %s "$new" > "$1"; }`+"\n"+script)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return err
	}
	var line []byte
	if _, err := fmt.Fscanln(stdout, &line); err == nil {
		fmt.Fprintf(stdin, "%s\n", change(line[1:]))
	}
	err := cmd.Wait()
	if err == nil {
		return nil
	}
	if strings.Contains(stderr.String(), "stale token") || strings.Contains(stderr.String(), "error: 412") {
		err = guard.ErrStale
	}
	return fmt.Errorf("%w: %s", err, &stderr)
}
