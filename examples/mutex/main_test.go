package main

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestMutex runs eight clients concurrently, and checks that they never overlap and that each gets
// a distinct token.
func TestMutex(t *testing.T) {
	tier.System(t)
	testcluster.Start(t, 3).Setenv()
	var (
		mu     sync.Mutex
		active int
		tokens = map[uint64]bool{}
	)
	work := func(ctx context.Context, token uint64) error {
		mu.Lock()
		active++
		exclusive := active == 1
		tokens[token] = true
		mu.Unlock()
		for range 3 {
			if err := ctx.Err(); err != nil {
				return err
			}
		}
		mu.Lock()
		defer mu.Unlock()
		active--
		if !exclusive {
			return errors.New("two clients held the lock at the same time")
		}
		return nil
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if err := run(t.Context(), io.Discard, work); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if len(tokens) != 8 {
		t.Errorf("got %d distinct tokens, want 8", len(tokens))
	}
}
