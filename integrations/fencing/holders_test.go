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

// firstToken is as large as real tokens. The next one has another digit, which a comparison of text would get wrong.
const firstToken = 999_999_999_999_999

// An update reads a number under a token, and writes what change makes of it. A refusal is a guard.ErrStale.
type update func(token uint64, change func([]byte) []byte) error

func increment(data []byte) []byte {
	n, _ := strconv.Atoi(string(data)) // empty is 0
	return fmt.Append(nil, n+1)
}

// pauseAfterRead begins an increment. The result lets it write.
func pauseAfterRead(t *testing.T, u update, token uint64) func() error {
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
		t.Fatalf("token %d has not read: %v", token, err)
	case <-read:
	}
	write := sync.OnceValue(func() error { close(resume); return <-done })
	t.Cleanup(func() { _ = write() })
	return write
}

func wantStale(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, guard.ErrStale) {
		t.Errorf("%s: got %v, want a refusal", what, err)
	}
}

// testHolders requires that no accepted write is lost, and that no refused one lands. Holders take turns among the ways to update.
func testHolders(t *testing.T, ways ...update) {
	t.Helper()
	var accepted atomic.Int64
	token := uint64(firstToken)
	for i, old := range ways {
		next := ways[(i+1)%len(ways)]
		oldWrite := pauseAfterRead(t, old, token)
		nextWrite := pauseAfterRead(t, next, token+1)
		wantStale(t, "a write after the next holder has read", oldWrite())
		check.OK(t, nextWrite())
		wantStale(t, "an update after the next holder has written", old(token, increment))
		check.OK(t, next(token+1, increment))
		accepted.Add(2)
		token += 2
	}

	const crowd = 8
	var all sync.WaitGroup
	for i := range crowd {
		all.Go(func() {
			if err := ways[i%len(ways)](token+uint64(i), increment); err != nil {
				wantStale(t, "one of many holders", err)
			} else {
				accepted.Add(1)
			}
		})
	}
	all.Wait()
	check.OK(t, ways[0](token+crowd, func(data []byte) []byte {
		if string(data) != strconv.FormatInt(accepted.Load(), 10) {
			t.Errorf("the number is %q after %d accepted increments", data, accepted.Load())
		}
		return data
	}))
}

// update runs an example that calls "change FILE".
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
