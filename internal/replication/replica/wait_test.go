package replica_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// With thousands of waiters, an entry wakes only those that wait for it.
func TestEntryWakesOnlyItsWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perIndex = 100
		h := newHistory(1, 100)
		r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
		var woken [101]atomic.Int64
		for range perIndex {
			for index := range woken {
				go func() {
					if err := r.Wait(t.Context(), raft.Index(index)); err != nil {
						t.Errorf("Wait(%d): %v", index, err)
					}
					if r.AppliedIndex() < raft.Index(index) {
						t.Errorf("Wait(%d) returned at applied index %d", index, r.AppliedIndex())
					}
					woken[index].Add(1)
				}()
			}
		}
		synctest.Wait()
		for lo := raft.Index(1); lo <= h.last(); lo += 7 {
			hi := min(lo+6, h.last())
			h.apply(t, r, lo, hi)
			synctest.Wait()
			for index := range woken {
				want := int64(0)
				if raft.Index(index) <= hi {
					want = perIndex
				}
				if got := woken[index].Load(); got != want {
					t.Fatalf("after entry %d: %d waiters for entry %d have returned, want %d", hi, got, index, want)
				}
			}
			if n := r.Waiting(); n != perIndex*int(h.last()-hi) {
				t.Fatalf("after entry %d: got %d blocked waiters, want only those for later entries", hi, n)
			}
		}
	})
}

// A canceled Wait removes its waiter.
func TestWaitReturnsOnCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
		cause := errors.New("enough")
		ctx, cancel := context.WithCancelCause(t.Context())
		done := make(chan error)
		for index := range raft.Index(1000) {
			go func() { done <- r.Wait(ctx, index%50+1) }()
		}
		synctest.Wait()
		if n := r.Waiting(); n != 1000 {
			t.Fatalf("got %d waiters, want 1000", n)
		}
		cancel(cause)
		for range 1000 {
			if err := <-done; !errors.Is(err, cause) {
				t.Fatal(err)
			}
		}
		if n := r.Waiting(); n != 0 {
			t.Errorf("got %d waiters after cancellation, want 0", n)
		}
	})
}

// Installing a snapshot wakes the waiters for the entries that it covers.
func TestWaitReturnsOnSnapshotInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(6, 200)
		source := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
		h.apply(t, source, 1, 200)
		meta, stream := snapshotOf(t, source)
		done := make(chan error, 1)
		installs := 0
		r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{}), Installed: func() {
			synctest.Wait()
			if installs++; len(done) > 0 {
				t.Error("Wait returned before Options.Installed was called")
			}
		}})
		go func() { done <- r.Wait(t.Context(), 150) }()
		synctest.Wait()
		install(t, r, meta, stream)
		if err := <-done; err != nil || installs != 1 {
			t.Errorf("Wait returned %v after %d Installed callbacks, want nil after 1", err, installs)
		}
	})
}
