package replica_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

func TestCheckpointStaysBehindLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := checkpoint.OpenMemory(&checkpoint.Media{})
		r := mustOpen(t, replica.Options{Store: store})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx) }()
		checkDurable := func(want raft.Index) {
			t.Helper()
			time.Sleep(time.Minute)
			if got := store.Head().Index; got != want {
				t.Errorf("checkpoint is at entry %d, want %d", got, want)
			}
		}
		load := &workload{}
		r.LogSynced(0)
		r.Apply(load.batch(10))
		checkDurable(0)
		r.LogSynced(9)
		checkDurable(0)
		r.LogSynced(10)
		checkDurable(10)

		r.Apply(load.batch(10))
		checkDurable(10)
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
		checkDurable(10)
	})
}

func TestCongestionPrecedesFullBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
		load := &workload{}
		for !r.IsCongested() {
			if r.Backlogged() > replica.MaxBacklogSets*3/4 {
				t.Fatalf("IsCongested = false with %d unwritten change sets", r.Backlogged())
			}
			r.Apply(load.batch(1000))
			time.Sleep(time.Second)
		}
		if err := r.Flush(); err != nil || r.IsCongested() {
			t.Errorf("after Flush: error %v, IsCongested = %t; want neither", err, r.IsCongested())
		}
	})
}
