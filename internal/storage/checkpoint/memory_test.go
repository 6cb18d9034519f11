package checkpoint_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// TestMemoryCrashes simulates a crash at each Step and checks that Memory recovers the same state
// as Disk would.
func TestMemoryCrashes(t *testing.T) {
	for step, want := range map[checkpoint.Step]raft.Index{
		checkpoint.BeforeFlush:  1,
		checkpoint.AfterFlush:   2,
		checkpoint.BeforeStage:  2,
		checkpoint.BeforeCommit: 2,
		checkpoint.AfterCommit:  restoredIndex,
	} {
		media := &checkpoint.Media{}
		s := mustLoad(t, checkpoint.OpenMemory(media))
		m := newModel()
		mustFlush(t, s, m.step(1))
		media.Crash = func(reached checkpoint.Step) bool { return reached == step }
		err := s.Flush(m.step(2))
		if err == nil {
			var staged checkpoint.Staged
			meta, stream, _ := restoredSnapshot()
			if staged, err = s.Restore(meta, stream); err == nil {
				if _, err = load(staged); err == nil {
					err = staged.Commit()
				}
			}
		}
		if !errors.Is(err, checkpoint.ErrCrashed) {
			t.Fatalf("step %d: got error %v, want ErrCrashed", step, err)
		}
		if err := s.Flush(m.step(3)); !errors.Is(err, checkpoint.ErrCrashed) {
			t.Errorf("step %d: Flush after crash: got error %v, want ErrCrashed", step, err)
		}
		media.Crash = nil
		s = checkpoint.OpenMemory(media)
		m = modelAt(want)
		if want == restoredIndex {
			m, _ = restoredState()
		}
		m.check(t, s, want == restoredIndex)
	}
}

// TestOpenMemoryInvalidatesPreviousStore checks that a Memory that was never closed cannot write to
// media that has been reopened.
func TestOpenMemoryInvalidatesPreviousStore(t *testing.T) {
	media := &checkpoint.Media{}
	m := newModel()
	s := mustLoad(t, checkpoint.OpenMemory(media))
	mustFlush(t, s, m.step(1))
	checkpoint.OpenMemory(media)
	meta, stream := sampleStream(t, newModel().step(5))
	if err := s.Flush(m.step(2)); !errors.Is(err, checkpoint.ErrCrashed) {
		t.Errorf("Flush: got error %v, want ErrCrashed", err)
	}
	if _, err := s.Restore(meta, bytes.NewReader(stream)); !errors.Is(err, checkpoint.ErrCrashed) {
		t.Errorf("Restore: got error %v, want ErrCrashed", err)
	}
}
