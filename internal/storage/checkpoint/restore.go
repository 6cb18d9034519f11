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

// shortageRetry is how long to wait for a descriptor before the next try.
const shortageRetry = 100 * time.Millisecond

// newReaderOf begins a stream that must have this mark.
func newReaderOf(mark raft.Mark, r io.Reader) (*reader, error) {
	in, err := newReader(r)
	if err == nil && !bytes.Equal(mark.AppendBinary(nil), in.head.AppendBinary(nil)) {
		err = fmt.Errorf("%w: it is of entry %d of term %d, not of entry %d of term %d, or of another configuration", ErrBadStream,
			in.head.Index, in.head.Term, mark.Index, mark.Term)
	}
	return in, err
}

// Restore implements Store.
func (d *Disk) Restore(mark raft.Mark, r io.Reader) (_ Staged, err error) {
	if err := d.begin(); err != nil {
		return nil, err
	}
	defer d.end()
	in, err := newReaderOf(mark, r)
	if err != nil {
		return nil, err
	}
	name := newName(mark.Index)
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("checkpoint: restore: %w", err), d.files.remove(name))
		}
	}()
	in.head.Installed = true
	made, err := d.make(name, in.head, in.records)
	if err != nil {
		return nil, err
	}
	s := &staged{disk: d, made: made, head: in.head}
	d.attach(s)
	return s, nil
}

// make writes a state to a new store, which is durable when it returns. An error may leave a directory behind.
func (d *Disk) make(name string, head Head, records func(add func(Record) error) error) (*generation, error) {
	if err := d.fill(name, head, records); err != nil {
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

// staged is a store that CURRENT does not name yet.
type staged struct {
	disk *Disk
	made *generation
	head Head

	mu     sync.Mutex // guards the fields below
	loaded bool
	ended  bool
	users  sync.WaitGroup // calls of Load
}

// Head implements State.
func (s *staged) Head() Head { return s.head }

// Load implements State.
func (s *staged) Load(add func(Record) error) error {
	if err := s.disk.begin(); err != nil {
		return err
	}
	defer s.disk.end()
	s.mu.Lock()
	ended := s.ended
	if !ended {
		s.users.Add(1)
	}
	s.mu.Unlock()
	if ended {
		return fmt.Errorf("%w: Load after Commit or Discard", ErrOrder)
	}
	defer s.users.Done()
	if err := s.made.load(nil, s.head, add); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loaded = true
	return nil
}

// Commit implements raft.Installation.
func (s *staged) Commit() error {
	d := s.disk
	if err := d.beginTurn(); err != nil {
		return err
	}
	defer d.endTurn()
	if err := s.mayCommit(); err != nil {
		return err
	}
	d.detach(s)
	if err := d.rename(s.made.name); err != nil {
		return err
	}
	d.adopt(s)
	return nil
}

// rename makes another store the current one. A failure is final, as nobody knows which one the disk names; but a shortage of descriptors or
// memory passes.
func (d *Disk) rename(name string) error {
	again := time.NewTicker(shortageRetry)
	defer again.Stop()
	for {
		err := d.point(name)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ENOMEM):
			return d.fail(fmt.Errorf("checkpoint: make %s current: %w", name, err))
		}
		select {
		case <-again.C:
		case <-d.closing:
			return d.fail(err)
		}
	}
}

// mayCommit ends s, if it can be committed.
func (s *staged) mayCommit() error {
	head := s.disk.Head()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended:
		return fmt.Errorf("%w: Commit after Commit or Discard", ErrOrder)
	case !s.loaded:
		return fmt.Errorf("%w: Commit before Load", ErrOrder)
	case s.head.Index < head.Index:
		return fmt.Errorf("%w: a state of entry %d in the place of one of entry %d", ErrOrder, s.head.Index, head.Index)
	}
	s.ended = true
	return nil
}

// use goes on with what CURRENT names now.
func (d *Disk) use(made *generation, head Head) {
	d.mu.Lock()
	before := d.used
	before.old = true
	unused := before.users == 0
	d.used, d.head, d.loaded = made, head, true
	d.mu.Unlock()
	if unused {
		d.drop(before)
	}
}

// adopt goes on with a state that was staged.
func (d *Disk) adopt(s *staged) {
	d.use(s.made, s.head)
	if err := d.removeAsides(); err != nil {
		d.opt.Logger.Warn("checkpoint: remove what was damaged", slog.Any("error", err))
	}
}

// Discard implements raft.Installation.
func (s *staged) Discard() {
	s.disk.detach(s)
	s.end()
}

func (s *staged) end() {
	s.mu.Lock()
	ended := s.ended
	s.ended = true
	s.mu.Unlock()
	if !ended {
		s.users.Wait()
		s.disk.drop(s.made)
	}
}
