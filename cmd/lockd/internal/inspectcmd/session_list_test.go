package inspectcmd

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"
)

// TestListTimeoutAppliesPerPage checks that the timeout limits each response, not the whole list or
// the time that the callback takes.
func TestListTimeoutAppliesPerPage(t *testing.T) {
	const timeout = 5 * time.Second
	pages := func(delays ...time.Duration) func(context.Context) iter.Seq2[int, error] {
		return func(ctx context.Context) iter.Seq2[int, error] {
			return func(yield func(int, error) bool) {
				for i, delay := range delays {
					select {
					case <-time.After(delay):
					case <-ctx.Done():
						yield(0, context.Cause(ctx))
						return
					}
					if !yield(i, nil) {
						return
					}
				}
			}
		}
	}
	synctest.Test(t, func(t *testing.T) {
		n := 0
		slowCallback := func(int) error { n++; time.Sleep(time.Minute); return nil }
		err := forEach(t.Context(), timeout, pages(4*time.Second, 4*time.Second, 4*time.Second), slowCallback)
		if err != nil || n != 3 {
			t.Errorf("got %d items and error %v, want 3 and nil", n, err)
		}
		n = 0
		err = forEach(t.Context(), timeout, pages(time.Second, 6*time.Second), slowCallback)
		if !errors.Is(err, context.DeadlineExceeded) || n != 1 {
			t.Errorf("slow page: got %d items and error %v, want 1 and a deadline error", n, err)
		}
	})
}
