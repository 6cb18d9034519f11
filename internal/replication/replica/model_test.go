package replica_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// runUntilCrash runs a replica on media until the history is applied or the store crashes at step
// crashAt. It reports whether the store crashed.
func runUntilCrash(t *testing.T, h *history, media *checkpoint.Media, rng *rand.Rand, crashAt int) (crashed bool) {
	steps := 0
	media.Crash = func(checkpoint.Step) bool {
		steps++
		crashed = crashed || steps == crashAt
		return crashed
	}
	r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(media), FlushInterval: time.Millisecond})
	h.check(t, r)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	for at := r.AppliedIndex(); at < h.last() && !crashed; {
		next := min(at+1+raft.Index(rng.IntN(30)), h.last())
		h.apply(t, r, at+1, next)
		at = next
		h.check(t, r)
		if rng.IntN(2) == 0 {
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
		}
	}
	cancel()
	err := <-done
	if !crashed && err != nil || crashed && !errors.Is(err, checkpoint.ErrCrashed) {
		t.Fatalf("crashed = %v, but Run returned %v", crashed, err)
	}
	return crashed
}

// TestRestartAtEveryFlush simulates a crash at every step of the store, for several histories.
// After a restart, the checkpoint must match an earlier reference state, and replaying the rest of
// the log must produce the final reference state.
func TestRestartAtEveryFlush(t *testing.T) {
	tier.Full(t)
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(3) {
			h := newHistory(seed, 700)
			crashPoints := 0
			for crashAt := 1; ; crashAt++ {
				media := &checkpoint.Media{}
				rng := rand.New(rand.NewPCG(seed, uint64(crashAt)))
				crashed := runUntilCrash(t, h, media, rng, crashAt)
				media.Crash = nil
				head := checkpoint.OpenMemory(media).Head()
				h.checkHead(t, head)
				if crashed {
					runUntilCrash(t, h, media, rng, -1)
				}
				r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(media)})
				if r.AppliedIndex() != h.last() {
					t.Fatalf("crash at step %d: applied index after restart = %d, want %d", crashAt, r.AppliedIndex(),
						h.last())
				}
				h.check(t, r)
				if !crashed {
					break
				}
				crashPoints = crashAt
			}
			if crashPoints < 20 {
				t.Errorf("seed %d: only %d crash points were tested, want at least 20", seed, crashPoints)
			}
		}
	})
}

// The checkpoint must contain exactly the records of the reference table at the same entry.
func TestCheckpointMatchesTable(t *testing.T) {
	h := newHistory(11, 500)
	store := checkpoint.OpenMemory(&checkpoint.Media{})
	r := mustOpen(t, replica.Options{Store: store})
	for lo := raft.Index(1); lo <= h.last(); lo += 50 {
		h.apply(t, r, lo, min(lo+49, h.last()))
		if err := r.FlushAll(); err != nil {
			t.Fatal(err)
		}
	}
	written := map[string]string{}
	restored := checkpoint.OpenMemory(&checkpoint.Media{})
	meta, stream := snapshotOf(t, r)
	staged, err := restored.Restore(meta, bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	err = staged.Load(func(r checkpoint.Record) error {
		written[string(r.Key)] = string(r.Value)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for _, r := range h.table.All().Records {
		want[string(r.Key)] = string(r.Value)
	}
	if diff := cmp.Diff(want, written); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
	if len(want) < 10 {
		t.Errorf("the history has only %d records, want at least 10", len(want))
	}
}

// A record that is created and deleted between two flushes is never written.
func TestShortLivedRecordsAreNotWritten(t *testing.T) {
	h := newHistory(5, 300)
	written := 0
	events := replica.Events{Flushed: func(records int, _ time.Duration) { written += records }}
	r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{}), Events: events})
	h.apply(t, r, 1, h.last())
	if err := r.FlushAll(); err != nil {
		t.Fatal(err)
	}
	if want := len(h.table.All().Records); written != want {
		t.Errorf("one flush wrote %d records, want %d", written, want)
	}
}

// TestInstallAtEveryStep simulates a crash at every step of a snapshot installation. The replica
// must restart with either the old or the new state, and with the new state once Commit has
// returned.
func TestInstallAtEveryStep(t *testing.T) {
	h := newHistory(3, 400)
	source := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
	h.apply(t, source, 1, 300)
	meta, stream := snapshotOf(t, source)
	for _, crashStep := range []checkpoint.Step{
		checkpoint.BeforeStage, checkpoint.BeforeCommit, checkpoint.AfterCommit, -1,
	} {
		media := &checkpoint.Media{}
		installs := 0
		r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(media), Installed: func() { installs++ }})
		h.apply(t, r, 1, 100)
		if err := r.FlushAll(); err != nil {
			t.Fatal(err)
		}
		h.apply(t, r, 101, 120) // not flushed
		media.Crash = func(s checkpoint.Step) bool { return s == crashStep }
		installation, err := r.Restore(meta, bytes.NewReader(stream))
		if err == nil {
			err = installation.Commit()
		}
		if crashed := errors.Is(err, checkpoint.ErrCrashed); crashed != (crashStep >= 0) || err != nil && !crashed {
			t.Fatalf("crash step %d: unexpected installation result %v", crashStep, err)
		}
		if crashStep < 0 {
			h.check(t, r)
			if at := r.AppliedIndex(); at != 300 || installs != 1 || !r.Mark().Installed {
				t.Fatalf("after installation: applied index %d, %d callbacks, Mark %+v; want 300, 1 and Installed", at,
					installs, r.Mark())
			}
		}
		media.Crash = nil
		r = mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(media)})
		want := raft.Index(100)
		if crashStep == checkpoint.AfterCommit || crashStep < 0 {
			want = 300
		}
		if r.AppliedIndex() != want {
			t.Fatalf("step %d: applied index after restart = %d, want %d", crashStep, r.AppliedIndex(), want)
		}
		h.check(t, r)
		h.apply(t, r, want+1, h.last())
		h.check(t, r)
	}
}

// A truncated or corrupt snapshot is rejected and leaves the state unchanged.
func TestRestoreRejectsCorruptSnapshots(t *testing.T) {
	h := newHistory(4, 200)
	r := mustOpen(t, replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{})})
	h.apply(t, r, 1, 200)
	meta, stream := snapshotOf(t, r)
	flipped := bytes.Clone(stream)
	flipped[len(flipped)/2] ^= 1
	for name, b := range map[string][]byte{"cut": stream[:len(stream)-9], "flipped": flipped, "empty": nil} {
		if _, err := r.Restore(meta, bytes.NewReader(b)); !errors.Is(err, checkpoint.ErrBadStream) {
			t.Errorf("%s: Restore returned %v, want ErrBadStream", name, err)
		}
	}
	h.check(t, r)
}

// Options.Applied is called once per entry, in order, with the table in the state after that entry.
func TestAppliedIsCalledForEveryEntry(t *testing.T) {
	h := newHistory(9, 300)
	var indexes []raft.Index
	var noops int
	o := replica.Options{Store: checkpoint.OpenMemory(&checkpoint.Media{}), Applied: func(a replica.Applied) {
		indexes = append(indexes, a.Index)
		if a.Data == nil {
			noops++
		}
		if index, term := a.Table.Index(); index != uint64(a.Index) || term != uint64(a.Term) {
			t.Errorf("callback for entry %d of term %d has a table at entry %d of term %d", a.Index, a.Term, index,
				term)
		}
	}}
	r := mustOpen(t, o)
	h.apply(t, r, 1, 170)
	h.apply(t, r, 171, h.last())
	wantNoops := 0
	for i, e := range h.entries {
		if e.Kind() != raft.KindCommand {
			wantNoops++
		}
		if i >= len(indexes) || indexes[i] != e.Index() {
			t.Fatalf("got callbacks for entries %v, want one per entry in order", indexes)
		}
	}
	if noops != wantNoops || len(indexes) != len(h.entries) {
		t.Errorf("got %d callbacks with %d no-ops, want %d with %d", len(indexes), noops, len(h.entries), wantNoops)
	}
}

// A committed command that this version cannot decode is fatal. No later entry is applied or gets a
// result.
func TestUnknownCommandStopsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(2, 50)
		var failure error
		r := mustOpen(t, replica.Options{
			Store:  checkpoint.OpenMemory(&checkpoint.Media{}),
			Events: replica.Events{Failed: func(err error) { failure = err }},
		})
		done := make(chan error, 1)
		go func() { done <- r.Run(t.Context()) }()
		waitErr := make(chan error, 1)
		go func() { waitErr <- r.Wait(t.Context(), 53) }()
		h.apply(t, r, 1, 50)
		h.add(raft.KindNoop, nil, h.configs[50])
		b := h.batch(51, 51)
		b.Entries = append(b.Entries[:1:1],
			raft.NewEntry(raft.Position{Index: 52, Term: 1}, raft.KindCommand, []byte("wrong format")))
		b.Entries = append(b.Entries, raft.NewEntry(raft.Position{Index: 53, Term: 1}, raft.KindNoop, nil))
		b.Results = make([]any, 3)
		var batchErr error
		b.Fail = func(err error) { batchErr = err }
		r.Apply(b)
		if !errors.Is(batchErr, locktable.ErrCommand) {
			t.Errorf("Batch.Fail got %v, want ErrCommand", batchErr)
		}
		r.Apply(
			raft.Batch{
				Entries: []raft.Entry{raft.NewEntry(raft.Position{Index: 54, Term: 1}, raft.KindNoop, nil)},
				Results: make([]any, 1),
			},
		)
		if !errors.Is(failure, locktable.ErrCommand) || b.Results[1] != nil || r.AppliedIndex() != 51 {
			t.Errorf("got failure %v, result %v, applied index %d; want ErrCommand, nil and 51", failure, b.Results[1],
				r.AppliedIndex())
		}
		h.check(t, r)
		if err := <-done; !errors.Is(err, locktable.ErrCommand) {
			t.Errorf("Run returned %v, want ErrCommand", err)
		}
		if err := <-waitErr; !errors.Is(err, locktable.ErrCommand) {
			t.Errorf("Wait returned %v, want ErrCommand", err)
		}
	})
}
