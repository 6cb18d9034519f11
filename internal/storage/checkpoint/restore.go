package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/lockd/lockd/raft"
)

// resourceRetryInterval is the delay between retries while the process is out of file descriptors
// or memory.
const resourceRetryInterval = 100 * time.Millisecond

// openStream reads the head of a snapshot stream and checks that it matches meta.
func openStream(meta raft.SnapshotMeta, r io.Reader) (*streamReader, error) {
	reader, err := newStreamReader(r)
	if err == nil && !bytes.Equal(meta.AppendBinary(nil), reader.head.AppendBinary(nil)) {
		err = fmt.Errorf("%w: metadata mismatch: stream has index %d and term %d, "+
			"expected index %d and term %d with the same configuration", ErrBadStream, reader.head.Index,
			reader.head.Term, meta.Index, meta.Term)
	}
	return reader, err
}

// Restore implements Store.
func (d *Disk) Restore(meta raft.SnapshotMeta, r io.Reader) (_ Staged, err error) {
	if err := d.startCall(); err != nil {
		return nil, err
	}
	defer d.finishCall()
	reader, err := openStream(meta, r)
	if err != nil {
		return nil, err
	}
	name := newStoreName(meta.Index)
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("checkpoint: restore: %w", err), d.files.remove(name))
		}
	}()
	reader.head.Installed = true
	gen, err := d.createGeneration(name, reader.head, reader.readRecords)
	if err != nil {
		return nil, err
	}
	s := &stagedState{disk: d, gen: gen, head: reader.head}
	d.attach(s)
	return s, nil
}

// createGeneration writes a state to a new store, syncs it and opens it. On error it may leave the
// directory behind.
func (d *Disk) createGeneration(
	name string,
	head Head,
	records func(add func(Record) error) error,
) (*generation, error) {
	if err := d.writeStore(name, head, records); err != nil {
		return nil, err
	}
	if err := d.files.syncTree(name); err != nil {
		return nil, err
	}
	db, err := openBadger(badgerOptions(d.files.path(name), d.opt.Logger))
	if err != nil {
		return nil, err
	}
	return &generation{db: db, name: name}, nil
}

// stagedState is a restored store that CURRENT does not refer to yet.
type stagedState struct {
	disk *Disk
	gen  *generation
	head Head

	mu       sync.Mutex // guards the fields below
	loaded   bool
	finished bool
	loads    sync.WaitGroup // Load calls in progress
}

// Head implements State.
func (s *stagedState) Head() Head { return s.head }

// Load implements State.
func (s *stagedState) Load(add func(Record) error) error {
	if err := s.disk.startCall(); err != nil {
		return err
	}
	defer s.disk.finishCall()
	s.mu.Lock()
	finished := s.finished
	if !finished {
		s.loads.Add(1)
	}
	s.mu.Unlock()
	if finished {
		return fmt.Errorf("%w: Load called after Commit or Discard", ErrOutOfOrder)
	}
	defer s.loads.Done()
	if err := s.gen.load(nil, s.head, add); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loaded = true
	return nil
}

// Commit implements raft.Installation.
func (s *stagedState) Commit() error {
	d := s.disk
	if err := d.startWrite(); err != nil {
		return err
	}
	defer d.finishWrite()
	if err := s.claimForCommit(); err != nil {
		return err
	}
	d.detach(s)
	if err := d.switchCurrent(s.gen.name); err != nil {
		return err
	}
	d.activateStaged(s)
	return nil
}

// switchCurrent updates CURRENT to refer to the named store. It retries while the process is out of
// file descriptors or memory. Any other failure makes the Disk unusable, because the contents of
// CURRENT are then unknown.
func (d *Disk) switchCurrent(name string) error {
	retry := time.NewTicker(resourceRetryInterval)
	defer retry.Stop()
	for {
		err := d.writeCurrent(name)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ENOMEM):
			return d.fail(fmt.Errorf("checkpoint: update CURRENT to %s: %w", name, err))
		}
		select {
		case <-retry.C:
		case <-d.closing:
			return d.fail(err)
		}
	}
}

// claimForCommit checks that s can be committed and marks it as finished.
func (s *stagedState) claimForCommit() error {
	head := s.disk.Head()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.finished:
		return fmt.Errorf("%w: Commit called after Commit or Discard", ErrOutOfOrder)
	case !s.loaded:
		return fmt.Errorf("%w: Commit called before Load", ErrOutOfOrder)
	case s.head.Index < head.Index:
		return fmt.Errorf("%w: staged state at index %d is older than the current state at index %d",
			ErrOutOfOrder, s.head.Index, head.Index)
	}
	s.finished = true
	return nil
}

// activate makes gen the current generation, after CURRENT has been updated. The previous
// generation is removed once it has no users.
func (d *Disk) activate(gen *generation, head Head) {
	d.mu.Lock()
	prev := d.current
	prev.obsolete = true
	unused := prev.refCount == 0
	d.current = gen
	d.head = head
	d.loaded = true
	d.mu.Unlock()
	if unused {
		d.drop(prev)
	}
}

// activateStaged activates a committed state and removes any quarantined stores.
func (d *Disk) activateStaged(s *stagedState) {
	d.activate(s.gen, s.head)
	if err := d.removeQuarantined(); err != nil {
		d.opt.Logger.Warn("checkpoint: failed to remove quarantined store", slog.Any("error", err))
	}
}

// Discard implements raft.Installation.
func (s *stagedState) Discard() {
	s.disk.detach(s)
	s.shutdown()
}

func (s *stagedState) shutdown() {
	s.mu.Lock()
	finished := s.finished
	s.finished = true
	s.mu.Unlock()
	if !finished {
		s.loads.Wait()
		s.disk.drop(s.gen)
	}
}
