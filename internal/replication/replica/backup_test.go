package replica_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// memBackupStore is a store that writes its backups to memory.
type memBackupStore struct {
	*checkpoint.Memory
	media *backupMedia
}

// backupMedia is the simulated disk of a memBackupStore. It survives restarts.
type backupMedia struct {
	checkpoint.Media

	mu          sync.Mutex // guards the fields below
	stream      []byte
	meta        raft.SnapshotMeta
	backupTimes []time.Time
	backupErr   error
	gate        chan struct{} // if not nil, Backup blocks until it is closed
}

// backupIndex returns the log index of the latest backup.
func (m *backupMedia) backupIndex() raft.Index {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta.Index
}

func (m *backupMedia) setBackupErr(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.backupErr = err
}

func (m *backupMedia) open() *memBackupStore {
	return &memBackupStore{checkpoint.OpenMemory(&m.Media), m}
}

func (s *memBackupStore) Backup(<-chan struct{}) (raft.SnapshotMeta, error) {
	if s.media.gate != nil {
		<-s.media.gate
	}
	s.media.mu.Lock()
	defer s.media.mu.Unlock()
	if s.media.backupErr != nil {
		return raft.SnapshotMeta{}, s.media.backupErr
	}
	snapshot, err := s.Snapshot()
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	var b bytes.Buffer
	if _, err := b.ReadFrom(snapshot); err != nil {
		return raft.SnapshotMeta{}, err
	}
	s.media.stream, s.media.meta = b.Bytes(), snapshot.Mark()
	s.media.backupTimes = append(s.media.backupTimes, time.Now())
	return s.media.meta, snapshot.Close()
}

func (s *memBackupStore) OpenBackup() (raft.Snapshot, error) {
	s.media.mu.Lock()
	defer s.media.mu.Unlock()
	if s.media.stream == nil {
		return nil, fs.ErrNotExist
	}
	if _, err := checkpoint.Verify(bytes.NewReader(s.media.stream)); err != nil {
		return nil, err
	}
	return memBackup{bytes.NewReader(s.media.stream), s.media.meta}, nil
}

type memBackup struct {
	*bytes.Reader
	meta raft.SnapshotMeta
}

func (b memBackup) Mark() raft.SnapshotMeta { return b.meta }
func (memBackup) Close() error              { return nil }

// newSoleVoterHistory is like newHistory for a cluster with a single node.
func newSoleVoterHistory(seed uint64, n int) *history {
	h := newHistory(seed, n)
	for i, e := range h.entries {
		if e.Kind() == raft.KindConfig {
			h.entries[i] = raft.NewEntry(e.Position(), raft.KindConfig, configOf("a").AppendBinary(nil))
		}
		h.configs[raft.Index(i+1)] = []string{"a"}
	}
	return h
}

// backupTimes applies a history evenly over the given duration. It returns the times of the
// backups, relative to the start.
func backupTimes(t *testing.T, h *history, duration time.Duration) (times []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		media := &backupMedia{}
		r := mustOpen(t, replica.Options{Store: media.open()})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx) }()
		for i := raft.Index(1); i <= h.last(); i++ {
			h.apply(t, r, i, i)
			time.Sleep(duration / time.Duration(len(h.entries)))
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		for _, at := range media.backupTimes {
			times = append(times, at.Sub(start))
		}
	})
	return times
}

// The first backup is written as soon as there is state. Further backups follow every hour, or
// every ten minutes on a sole voter.
func TestBackupSchedule(t *testing.T) {
	const duration = 3 * time.Hour
	for name, c := range map[string]struct {
		h        *history
		interval time.Duration
	}{
		"OneOfThree": {newHistory(21, 1000), replica.DefaultBackupInterval},
		"SoleVoter":  {newSoleVoterHistory(21, 1000), replica.SoleVoterBackupInterval},
	} {
		t.Run(name, func(t *testing.T) {
			times := backupTimes(t, c.h, duration)
			if len(times) == 0 || times[0] > 5*time.Second {
				t.Fatalf("backups at %v, want the first within 5s", times)
			}
			for i, at := range times[1:] {
				if gap := at - times[i]; gap < c.interval || gap > c.interval+time.Second {
					t.Errorf("interval between backups = %v, want %v", gap, c.interval)
				}
			}
			if want := int(duration / c.interval); len(times) < want || len(times) > want+1 {
				t.Errorf("got %d backups in %v, want one per interval", len(times), duration)
			}
		})
	}
}

// TestSoleVoterRetainsLogSinceBackup checks the result of Replica.Mark, which is the entry up to
// which Raft may compact the log. A sole voter may compact its log only up to the backup. Other
// nodes may compact up to the checkpoint.
func TestSoleVoterRetainsLogSinceBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, soleVoter := range []bool{true, false} {
			h := newHistory(22, 300)
			if soleVoter {
				h = newSoleVoterHistory(22, 300)
			}
			media := &backupMedia{}
			store := media.open()
			r := mustOpen(t, replica.Options{Store: store})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- r.Run(ctx) }()
			h.apply(t, r, 1, 100)
			time.Sleep(time.Minute)
			if meta := r.Mark(); meta.Index != 100 || media.backupIndex() != 100 {
				t.Errorf("sole voter %v: Mark at %d, backup at %d, want both at 100", soleVoter, meta.Index,
					media.backupIndex())
			}
			media.setBackupErr(errors.New("no space left"))
			h.apply(t, r, 101, 300)
			time.Sleep(2 * time.Hour)
			want := raft.Index(300)
			if soleVoter {
				want = 100
			}
			if meta := r.Mark(); meta.Index != want || store.Head().Index != 300 {
				t.Errorf("sole voter %v, backups failing: unexpected Mark at %d (backup at %d, checkpoint at %d)",
					soleVoter, meta.Index, media.backupIndex(), store.Head().Index)
			}
			media.setBackupErr(nil)
			time.Sleep(time.Minute)
			if meta := r.Mark(); meta.Index != 300 || media.backupIndex() != 300 {
				t.Errorf("sole voter %v: Mark at %d, backup at %d, want both at 300", soleVoter, meta.Index,
					media.backupIndex())
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

// TestCorruptCheckpointIsRebuilt corrupts the checkpoint of a sole voter. The next start must
// report the corruption, rebuild the state from the backup and replay the rest from the log. If the
// backup is missing or corrupt, the replica must start empty.
func TestCorruptCheckpointIsRebuilt(t *testing.T) {
	h := newSoleVoterHistory(23, 400)
	corruptMedia := func(t *testing.T) *backupMedia {
		media := &backupMedia{}
		store := media.open()
		r := mustOpen(t, replica.Options{Store: store})
		if err := r.Corruption(); err != nil {
			t.Fatal(err)
		}
		h.apply(t, r, 1, 200)
		if err := r.FlushAll(); err != nil {
			t.Fatal(err)
		}
		if _, err := store.Backup(nil); err != nil {
			t.Fatal(err)
		}
		h.apply(t, r, 201, 300)
		if err := r.FlushAll(); err != nil {
			t.Fatal(err)
		}
		media.Corrupt()
		return media
	}
	for name, c := range map[string]struct {
		modify func(*backupMedia)
		from   raft.Index
	}{
		"ValidBackup":   {func(*backupMedia) {}, 200},
		"NoBackup":      {func(m *backupMedia) { m.stream = nil }, 0},
		"CorruptBackup": {func(m *backupMedia) { m.stream[len(m.stream)/2] ^= 4 }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			media := corruptMedia(t)
			c.modify(media)
			r := mustOpen(t, replica.Options{Store: media.open()})
			if err := r.Corruption(); !errors.Is(err, checkpoint.ErrCorrupt) {
				t.Errorf("Corruption() = %v, want a corruption error", err)
			}
			if at := r.AppliedIndex(); at != c.from || r.Mark().Index != c.from {
				t.Fatalf("started at entry %d with Mark at %d, want %d", at, r.Mark().Index, c.from)
			}
			h.check(t, r)
			h.apply(t, r, c.from+1, h.last())
			h.check(t, r)
			if err := r.FlushAll(); err != nil {
				t.Fatal(err)
			}
			r = mustOpen(t, replica.Options{Store: media.open()})
			if err := r.Corruption(); err != nil || r.AppliedIndex() != h.last() {
				t.Errorf("after another restart: at entry %d with corruption %v, want the last entry and nil",
					r.AppliedIndex(), err)
			}
			h.check(t, r)
		})
	}
}

// A backup that hangs on the disk must not keep Run from reporting a failed flush or from stopping.
func TestHungBackupDoesNotBlockRun(t *testing.T) {
	errBroken := errors.New("broken")
	for name, fail := range map[string]error{"flush fails": errBroken, "stop": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				media := &backupMedia{gate: make(chan struct{})}
				store := &failingStore{memBackupStore: media.open()}
				r := mustOpen(t, replica.Options{Store: store})
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error, 1)
				go func() { done <- r.Run(ctx) }()
				h := newHistory(8, 100)
				h.apply(t, r, 1, 50)
				time.Sleep(time.Minute) // let the backup start
				synctest.Wait()
				store.flushErr = fail
				h.apply(t, r, 51, 100)
				if fail == nil {
					cancel()
				}
				start := time.Now()
				if err := <-done; err == nil || fail != nil && !errors.Is(err, fail) {
					t.Errorf("Run returned %v, want the flush error or a timeout", err)
				}
				if elapsed := time.Since(start); elapsed > time.Minute {
					t.Errorf("Run returned after %v, want at most 1m", elapsed)
				}
				cancel()
				close(media.gate)
			})
		})
	}
}

// failingStore is a memBackupStore whose flushes fail once flushErr is set.
type failingStore struct {
	*memBackupStore
	flushErr error
}

func (s *failingStore) Flush(set checkpoint.ChangeSet) error {
	if s.flushErr != nil {
		return s.flushErr
	}
	return s.memBackupStore.Flush(set)
}
