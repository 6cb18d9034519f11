package memlog_test

import (
	"errors"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memlog"
	"github.com/lockd/lockd/raft/rafttest"
)

func TestConformance(t *testing.T) {
	rafttest.TestStorage(t, func(*testing.T) rafttest.OpenStorage {
		log := memlog.New()
		return func() (raft.Storage, error) {
			log = log.Reopen()
			return log, nil
		}
	})
}

func TestClosedLogReturnsErrClosed(t *testing.T) {
	log := memlog.New()
	if err := log.Write([]raft.Write{{Entries: rafttest.Entries(1, 1, 3, 10)}}); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	_, loadErr := log.Load()
	_, readErr := log.Read(1, 3, 100)
	_, compactErr := log.Compact(1)
	errs := map[string]error{"Load": loadErr, "Read": readErr, "Compact": compactErr, "Write": log.Write(nil)}
	for name, err := range errs {
		if !errors.Is(err, memlog.ErrClosed) {
			t.Errorf("%s after Close: got %v, want ErrClosed", name, err)
		}
	}
	if state, err := log.Reopen().Load(); err != nil || state.Last != 3 {
		t.Errorf("after Reopen: got last index %d, error %v; want 3, nil", state.Last, err)
	}
}

// TestWriteOutOfOrder checks that Write rejects gaps, overlaps and truncation past the end.
func TestWriteOutOfOrder(t *testing.T) {
	for name, w := range map[string]raft.Write{
		"gap":                     {Entries: rafttest.Entries(5, 1, 1, 10)},
		"overlap":                 {Entries: rafttest.Entries(3, 1, 1, 10)},
		"truncation past the end": {TruncateFrom: 5},
	} {
		log := memlog.New()
		if err := log.Write([]raft.Write{{Entries: rafttest.Entries(1, 1, 3, 10)}}); err != nil {
			t.Fatal(err)
		}
		if err := log.Write([]raft.Write{w}); err == nil {
			t.Errorf("%s: Write succeeded, want an error", name)
		}
	}
}
