package replica_test

import (
	"bytes"
	"context"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// TestConcurrentReadersAndApply runs View, Save and Wait concurrently with Apply and a snapshot
// installation. Each reader must see a consistent state that is never older than one it has seen
// before.
func TestConcurrentReadersAndApply(t *testing.T) {
	h := newHistory(31, 3000)
	source := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
	h.apply(t, source, 1, 2000)
	meta, stream := snapshotOf(t, source)

	r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{}), FlushInterval: 1})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	h.apply(t, r, 1, 2)
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() { readUntilDone(t, r, h) })
	}
	wg.Go(func() {
		for i := range h.last() {
			if err := r.Wait(ctx, i); err != nil {
				t.Errorf("Wait(%d): %v", i, err)
			}
		}
	})
	wg.Go(func() {
		for r.AppliedIndex() < h.last() {
			var b bytes.Buffer
			head, err := r.Save(ctx, &b)
			if err != nil {
				t.Errorf("Save: %v", err)
				return
			}
			h.checkHead(t, head)
		}
	})
	for i := raft.Index(3); i <= 1000; i++ {
		h.apply(t, r, i, i)
	}
	install(t, r, meta, stream)
	for i := raft.Index(2001); i <= h.last(); i += 5 {
		h.apply(t, r, i, min(i+4, h.last()))
	}
	wg.Wait()
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	h.check(t, r)
}

func readUntilDone(t *testing.T, r *replica.Replica, h *history) {
	var last uint64
	for raft.Index(last) < h.last() {
		applied := r.AppliedIndex()
		r.View(func(table *locktable.Table) {
			index, _ := table.Index()
			if index < last || index < uint64(applied) {
				t.Errorf("reader saw entry %d after entry %d, with applied index %d", index, last, applied)
			}
			last = index
			locks := len(table.Names(""))
			if n, _, _ := table.Len(); locks > n {
				t.Errorf("got %d names for only %d locks", locks, n)
			}
			table.CheckToken("name-1", table.Counter())
		})
	}
}
