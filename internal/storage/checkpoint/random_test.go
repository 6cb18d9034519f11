package checkpoint_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// TestDiskMatchesMemory makes the same random calls to a Disk and a Memory. They must return the
// same kinds of errors and identical snapshots, and their state must match the model.
func TestDiskMatchesMemory(t *testing.T) {
	tier.Full(t)
	seeds.Run(t, seeds.Count(t, 4, 4), func(t *testing.T, seed uint64) {
		p := &storePair{
			t:        t,
			rng:      rand.New(rand.NewPCG(seed, 0)),
			fixtures: [2]fixture{diskFixture(t), memoryFixture(t)},
			model:    newModel(),
		}
		p.reopen()
		for range 60 {
			p.randomOp()
		}
		p.reopen()
	})
}

type storePair struct {
	t         *testing.T
	rng       *rand.Rand
	fixtures  [2]fixture
	stores    [2]checkpoint.Store
	model     *model
	corrupted bool // corrupted and not yet replaced
}

// callBoth invokes call on both stores, checks that they return the same kind of error and have the
// same head, and reports whether the call failed.
func (p *storePair) callBoth(op string, call func(s checkpoint.Store) error) (failed bool) {
	p.t.Helper()
	kinds, errs := [2]int{}, [2]error{}
	for i, s := range p.stores {
		errs[i] = call(s)
		for k, kind := range []error{
			checkpoint.ErrOutOfOrder, checkpoint.ErrCorrupt, checkpoint.ErrTooLarge,
			checkpoint.ErrInvalid, checkpoint.ErrBadStream,
		} {
			if errors.Is(errs[i], kind) {
				kinds[i] = k + 1
			}
		}
	}
	if kinds[0] != kinds[1] || (errs[0] == nil) != (errs[1] == nil) || errs[0] != nil && kinds[0] == 0 {
		p.t.Fatalf("%s: unexpected errors: Disk returned %v, Memory returned %v", op, errs[0], errs[1])
	}
	if diff := cmp.Diff(p.stores[0].Head(), p.stores[1].Head()); diff != "" {
		p.t.Fatalf("%s: heads (-disk +memory):\n%s", op, diff)
	}
	return errs[0] != nil
}

func (p *storePair) randomOp() {
	switch n := p.rng.IntN(100); {
	case n < 60:
		p.flush()
	case n < 75:
		p.snapshot()
	case n < 85:
		p.restore()
	case n < 97:
		p.reopen()
	default:
		p.corrupt()
	}
}

// flush flushes a random change set, which occasionally repeats the current index.
func (p *storePair) flush() {
	m := p.model.clone()
	records := make([]checkpoint.Record, p.rng.IntN(50))
	for i := range records {
		key := fmt.Sprint("key ", p.rng.IntN(80))
		if records[i] = put(key, fmt.Sprint(p.rng.Uint64())); p.rng.IntN(3) == 0 {
			records[i] = del(key)
		}
	}
	set := m.apply(p.model.head.Index+raft.Index(p.rng.IntN(10)), records...)
	if !p.callBoth("flush", func(s checkpoint.Store) error { return s.Flush(set) }) {
		p.model, p.corrupted = m, false
	}
}

func (p *storePair) snapshot() {
	var streams [2][]byte
	failed := p.callBoth("snapshot", func(s checkpoint.Store) error {
		snapshot, err := s.Snapshot()
		if err != nil {
			return err
		}
		var b bytes.Buffer
		_, err = b.ReadFrom(snapshot)
		streams[0], streams[1] = streams[1], b.Bytes()
		return errors.Join(err, snapshot.Close())
	})
	if failed != (p.model.head.Index == 0) || !bytes.Equal(streams[0], streams[1]) {
		p.t.Fatalf("snapshot mismatch: Disk has %d bytes, Memory has %d bytes (index %d, failed: %v)",
			len(streams[0]), len(streams[1]), p.model.head.Index, failed)
	}
}

// restore restores a snapshot, which may be corrupt or older than the current state.
func (p *storePair) restore() {
	m := p.model.clone()
	index := max(1, p.model.head.Index+raft.Index(p.rng.IntN(20))-min(5, p.model.head.Index))
	records := allRecords(m)
	clear(m.records)
	m.sum = newModel().sum
	meta, stream := sampleStream(p.t, m.apply(index, append(records, put("other", fmt.Sprint(index)))...))
	if p.rng.IntN(4) == 0 {
		stream[p.rng.IntN(len(stream))] ^= 8
	}
	commit := p.rng.IntN(4) > 0
	failed := p.callBoth("restore", func(s checkpoint.Store) error {
		staged, err := s.Restore(meta, bytes.NewReader(stream))
		if err != nil {
			return err
		}
		defer staged.Discard()
		if _, err := load(staged); err != nil || !commit {
			return err
		}
		return staged.Commit()
	})
	if !failed && commit {
		m.head.Installed = true
		p.model, p.corrupted = m, false
	}
}

func (p *storePair) reopen() {
	for i, f := range p.fixtures {
		if p.stores[i] != nil {
			mustClose(p.t, p.stores[i])
		}
		p.stores[i] = f.open(p.t)
	}
	failed := p.callBoth("load", func(s checkpoint.Store) error {
		records, err := load(s)
		if diff := cmp.Diff(p.model.records, records); diff != "" {
			p.t.Fatalf("records (-want +got):\n%s", diff)
		}
		return err
	})
	if failed != p.corrupted {
		p.t.Fatalf("Load failed = %v, want %v", failed, p.corrupted)
	}
	p.model.checkHead(p.t, p.stores[0], p.model.head.Installed)
}

func (p *storePair) corrupt() {
	if p.model.head.Index == 0 {
		return
	}
	for i, f := range p.fixtures {
		mustClose(p.t, p.stores[i])
		f.corrupt(p.t)
	}
	p.stores = [2]checkpoint.Store{}
	p.model, p.corrupted = newModel(), true
	p.reopen()
}

// TestConcurrentUse runs Flush concurrently with Snapshot, Restore and Backup. Verify recomputes
// the hash of each snapshot to check that it is consistent.
func TestConcurrentUse(t *testing.T) {
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	m := newModel()
	mustFlush(t, d, m.step(1))
	// started is the index of the last Flush that has started. A snapshot may include a change set
	// before its Flush returns.
	var started atomic.Uint64
	started.Store(1)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for range 10 {
				minIndex := d.Head().Index
				s, err := d.Snapshot()
				if err != nil {
					t.Error(err)
					return
				}
				maxIndex := raft.Index(started.Load())
				if head, err := checkpoint.Verify(s); err != nil || head.Index < minIndex || head.Index > maxIndex {
					t.Errorf("snapshot index = %d, want %d to %d; error: %v", head.Index, minIndex, maxIndex, err)
				}
				checkClose(t, s)
			}
		})
	}
	wg.Go(func() {
		if _, err := d.Backup(nil); err != nil {
			t.Error(err)
		}
	})
	wg.Go(func() {
		meta, stream, err := restoredSnapshot()
		if err != nil {
			t.Error(err)
			return
		}
		staged, err := d.Restore(meta, stream)
		if err != nil {
			t.Error(err)
			return
		}
		staged.Discard()
	})
	for i := raft.Index(2); i <= 40; i++ {
		started.Store(uint64(i))
		mustFlush(t, d, m.step(i))
	}
	wg.Wait()
	mustClose(t, d)
	m.check(t, openDisk(t, dir), false)
	checkNoLeftovers(t, dir)
}

// checkClose is like mustClose, but may be called from any goroutine.
func checkClose(t *testing.T, c io.Closer) {
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
