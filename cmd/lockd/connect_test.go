package main

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"
)

// TestLongListsAreNotCutOff: the time limit is for each answer, neither for the whole list nor for whoever reads it.
func TestLongListsAreNotCutOff(t *testing.T) {
	const limit = 5 * time.Second
	pages := func(takes ...time.Duration) func(context.Context) iter.Seq2[int, error] {
		return func(ctx context.Context) iter.Seq2[int, error] {
			return func(yield func(int, error) bool) {
				for i, long := range takes {
					select {
					case <-time.After(long):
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
		read := func(int) error { n++; time.Sleep(time.Minute); return nil }
		if err := forEach(t.Context(), limit, pages(4*time.Second, 4*time.Second, 4*time.Second), read); err != nil || n != 3 {
			t.Errorf("%d of 3, %v", n, err)
		}
		n = 0
		if err := forEach(t.Context(), limit, pages(time.Second, 6*time.Second), read); !errors.Is(err, context.DeadlineExceeded) || n != 1 {
			t.Errorf("an answer that is late: %d, %v", n, err)
		}
	})
}
