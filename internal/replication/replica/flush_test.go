package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

func install(t *testing.T, r *replica.Replica, meta raft.SnapshotMeta, stream []byte) {
	t.Helper()
	installation, err := r.Restore(meta, bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	if err := installation.Commit(); err != nil {
		t.Fatal(err)
	}
}

// slowStore is a store whose Flush waits for gate, sleeps for delay, and returns the next error in
// flushErrs, if any.
type slowStore struct {
	*checkpoint.Memory
	gate  chan struct{}
	delay time.Duration

	mu        sync.Mutex // guards the fields below
	flushErrs []error
	flushed   []raft.Index
}

func (s *slowStore) Flush(set checkpoint.ChangeSet) error {
	<-s.gate
	timer := time.NewTimer(s.delay)
	<-timer.C
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.flushErrs) > 0 {
		err := s.flushErrs[0]
		s.flushErrs = s.flushErrs[1:]
		return err
	}
	s.flushed = append(s.flushed, set.Index)
	return s.Memory.Flush(set)
}

func newSlowStore() *slowStore {
	return &slowStore{Memory: checkpoint.OpenMemory(&checkpoint.Media{}), gate: make(chan struct{})}
}

// workload generates entries that each acquire one lock, so that change sets fill quickly.
type workload struct {
	next raft.Index
	ref  session.Ref
}

func (w *workload) batch(n int) raft.Batch {
	b := raft.Batch{Results: make([]any, n), Config: configOf("a", "b", "c")}
	b.Config.Index = 1
	for range n {
		w.next++
		at := raft.Position{Index: w.next, Term: 1}
		e := raft.NewEntry(at, raft.KindConfig, b.Config.AppendBinary(nil))
		switch {
		case w.next == 2:
			w.ref = session.Ref{ID: session.ID{1}, Index: 2}
			e = raft.NewEntry(at, raft.KindCommand, locktable.Encode(&locktable.Open{ID: w.ref.ID, TTL: time.Minute}))
		case w.next > 2:
			req := locktable.Request{Session: w.ref, Seq: uint64(w.next), Acked: uint64(w.next) - 1}
			a := &locktable.Acquire{
				Request: req,
				Names:   []string{fmt.Sprintf("held/%011d", w.next)},
				Mode:    locktable.Exclusive,
				Owner:   req.Seq,
			}
			e = raft.NewEntry(at, raft.KindCommand, locktable.Encode(a))
		}
		b.Entries = append(b.Entries, e)
	}
	return b
}

// TestApplyBlocksWhileBacklogIsFull blocks the disk. Apply must continue until the backlog is full
// and then block, without blocking readers. Once the disk recovers, all changes must be written in
// order.
func TestApplyBlocksWhileBacklogIsFull(t *testing.T) {
	tier.Full(t)
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore()
		var delayed time.Duration
		r := mustOpen(t,
			replica.Options{Store: store, Events: replica.Events{Delayed: func(d time.Duration) { delayed += d }}})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx) }()
		const entries = 2000 * (replica.MaxBacklogSets + 10)
		load := &workload{}
		applied := make(chan struct{})
		go func() {
			defer close(applied)
			for range entries / 1000 {
				r.Apply(load.batch(1000))
			}
		}()
		synctest.Wait()
		blockedIndex := r.AppliedIndex()
		if blockedIndex == 0 || blockedIndex >= entries {
			t.Fatalf("applied %d of %d entries while the disk was blocked, want some but not all",
				blockedIndex, entries)
		}
		if r.CanApply() {
			t.Error("CanApply returned true while the backlog was full")
		}
		r.View(func(table *locktable.Table) {
			if locks, _, _ := table.Len(); locks < 1000 {
				t.Errorf("reader sees %d locks, want at least 1000", locks)
			}
		})
		time.Sleep(time.Minute)
		if r.AppliedIndex() != blockedIndex {
			t.Errorf("applied index advanced from %d to %d while the backlog was full", blockedIndex, r.AppliedIndex())
		}
		close(store.gate)
		<-applied
		if delayed < time.Minute {
			t.Errorf("reported delay = %v, want at least 1m", delayed)
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if head := store.Head(); head.Index != entries {
			t.Errorf("durable index = %d, want %d", head.Index, entries)
		}
	})
}

// hookStore calls onHead on the next call to Head.
type hookStore struct {
	*checkpoint.Memory
	onHead func()
}

func (s *hookStore) Head() checkpoint.Head {
	if hook := s.onHead; hook != nil {
		s.onHead = nil
		hook()
	}
	return s.Memory.Head()
}

// TestFlushAfterConcurrentCut covers a race in flush. After flush finds the backlog empty, Apply
// moves all pending changes into the backlog, so that flush has none left to move. This is common
// with large values.
func TestFlushAfterConcurrentCut(t *testing.T) {
	store := &hookStore{Memory: checkpoint.OpenMemory(&checkpoint.Media{})}
	r, load := mustOpen(t, replica.Options{Store: store}), &workload{}
	r.Apply(load.batch(1))
	store.onHead = func() {
		for r.Backlogged() == 0 {
			r.Apply(load.batch(1))
		}
	}
	if err := r.Flush(); err != nil {
		t.Fatal(err)
	}
	if head := store.Head(); head.Index != load.next {
		t.Errorf("durable index = %d, want %d", head.Index, load.next)
	}
}

func TestCanApplyIsFalseDuringView(t *testing.T) {
	r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
	r.View(func(*locktable.Table) {
		if r.CanApply() {
			t.Error("CanApply returned true during View")
		}
	})
	if !r.CanApply() {
		t.Error("CanApply returned false on an idle replica")
	}
}

// After Run has returned, Apply neither writes nor blocks. The log retains the changes.
func TestApplyContinuesAfterRunReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore()
		close(store.gate)
		r := mustOpen(t, replica.Options{Store: store})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := r.Run(ctx); err != nil {
			t.Fatal(err)
		}
		load := &workload{}
		const entries = 2000 * (replica.MaxBacklogSets + 3)
		for range entries / 1000 {
			r.Apply(load.batch(1000))
		}
		if r.AppliedIndex() != entries || len(store.flushed) != 0 {
			t.Errorf("applied %d of %d entries and flushed %v, want all applied and none flushed", r.AppliedIndex(),
				entries, store.flushed)
		}
	})
}

// A flush that fails because the disk is full or a resource is temporarily unavailable is retried.
// Changes made in the meantime are written in order.
func TestFlushIsRetriedOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore()
		close(store.gate)
		errFull := fmt.Errorf("write: %w", raft.ErrDiskFull)
		store.flushErrs = []error{errFull, fmt.Errorf("open: %w", raft.ErrResourceExhausted), errFull}
		r := mustOpen(t, replica.Options{Store: store})
		h := newHistory(8, 300)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx) }()
		h.apply(t, r, 1, 150)
		time.Sleep(1500 * time.Millisecond)
		if head := store.Head(); head.Index != 0 {
			t.Errorf("durable index on a full disk = %d, want 0", head.Index)
		}
		h.apply(t, r, 151, 300)
		time.Sleep(10 * time.Second)
		h.checkHead(t, store.Head())
		if head := store.Head(); head.Index != 300 {
			t.Errorf("durable index = %d, want 300", head.Index)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A store error is fatal, unless it reports a full disk or a temporarily unavailable resource.
func TestFailedFlushEndsRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore()
		close(store.gate)
		errBroken := errors.New("broken")
		store.flushErrs = []error{errBroken}
		var reported error
		r := mustOpen(t,
			replica.Options{Store: store, Events: replica.Events{Failed: func(err error) { reported = err }}})
		done := make(chan error, 1)
		go func() { done <- r.Run(t.Context()) }()
		h := newHistory(8, 100)
		h.apply(t, r, 1, 100)
		if err := <-done; !errors.Is(err, errBroken) || !errors.Is(reported, errBroken) {
			t.Errorf("Run returned %v and Events.Failed got %v, want the flush error in both", err, reported)
		}
		if err := r.Wait(t.Context(), 101); !errors.Is(err, errBroken) {
			t.Errorf("Wait returned %v, want the flush error", err)
		}
	})
}

// The flush interval adapts to the duration of a flush.
func TestFlushIntervalAdaptsToDiskSpeed(t *testing.T) {
	flushes := func(t *testing.T, delay time.Duration) (n int) {
		synctest.Test(t, func(t *testing.T) {
			store := newSlowStore()
			close(store.gate)
			store.delay = delay
			r := mustOpen(t, replica.Options{Store: store})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- r.Run(ctx) }()
			load := &workload{}
			for range 1000 {
				r.Apply(load.batch(1))
				time.Sleep(10 * time.Millisecond)
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
			n = len(store.flushed)
		})
		return n
	}
	fast, slow := flushes(t, 0), flushes(t, 20*time.Millisecond)
	if fast < 80 || fast > 110 || slow < 8 || slow > 15 {
		t.Errorf("flushes in 10s: %d on a fast disk, %d on a slow one; want about 100 and 10", fast, slow)
	}
}

// TestSave checks that the snapshot includes all entries applied before the call, and that another
// store can restore it.
func TestSave(t *testing.T) {
	h := newHistory(12, 300)
	r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
	h.apply(t, r, 1, 299)
	var b bytes.Buffer
	head, err := r.Save(t.Context(), &b)
	if err != nil {
		t.Fatal(err)
	}
	h.checkHead(t, head)
	if head.Index != 299 {
		t.Errorf("snapshot index = %d, want 299", head.Index)
	}
	other := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
	install(t, other, head.SnapshotMeta, b.Bytes())
	h.check(t, other)

	errBroken := errors.New("broken pipe")
	if _, err := r.Save(t.Context(), &failingWriter{errBroken}); !errors.Is(err, errBroken) {
		t.Errorf("Save to a failing writer returned %v, want the write error", err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errBroken)
	if _, err := r.Save(ctx, io.Discard); !errors.Is(err, errBroken) {
		t.Errorf("Save with a canceled context returned %v, want its cause", err)
	}
}

type failingWriter struct{ err error }

func (f *failingWriter) Write([]byte) (int, error) { return 0, f.err }
