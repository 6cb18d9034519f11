package main

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestSemaphore runs six clients and checks that exactly three hold a slot concurrently. The first
// holders block until all three slots are taken.
func TestSemaphore(t *testing.T) {
	tier.System(t)
	cluster := testcluster.Start(t, 3)
	t.Setenv("LOCKD_ENDPOINTS", strings.Join(cluster.Endpoints(), ","))
	var (
		mu                sync.Mutex
		active, maxActive int
		full              = make(chan struct{})
	)
	work := func(ctx context.Context) error {
		mu.Lock()
		active++
		maxActive = max(maxActive, active)
		if active == 3 && maxActive == 3 {
			select {
			case <-full:
			default:
				close(full)
			}
		}
		mu.Unlock()
		select {
		case <-full:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		mu.Lock()
		defer mu.Unlock()
		active--
		return nil
	}
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			if err := run(t.Context(), io.Discard, work); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if maxActive != 3 {
		t.Errorf("got at most %d concurrent holders, want 3", maxActive)
	}
}
