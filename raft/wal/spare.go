package wal

import (
	"errors"
	"fmt"
	"sync"
)

const (
	maxSpares  = 2
	chunkBytes = 1 << 20
	// fillBytes is the size of the writes that fill a file with zeros. Linux caches a file in units
	// (folios) as large as these writes, and every later append and sync scans a whole unit.
	fillBytes = 16 << 10
)

// sparePool manages preallocated files for future segments. With preallocation, a full disk is
// detected before any data depends on the space, and syncing a segment writes no metadata.
type sparePool struct {
	fs         FS
	size       int64
	background func(task func())
	onError    func(error)

	mu        sync.Mutex
	available []spare
	task      *preallocTask // pending or running preallocation, or nil
	serial    uint64        // number in the name of the newest spare file
	err       error         // permanent error from a preallocation
}

// spare is a preallocated file with arbitrary contents.
type spare struct {
	file File
	name string
	size int64
}

type preallocTask struct {
	started bool
	done    chan struct{}
}

// prepare schedules the preallocation of a spare, unless one is available or already scheduled.
func (s *sparePool) prepare() {
	s.mu.Lock()
	if len(s.available) > 0 || s.task != nil {
		s.mu.Unlock()
		return
	}
	t := &preallocTask{done: make(chan struct{})}
	s.task = t
	s.mu.Unlock()
	s.background(func() { s.run(t) })
}

func (s *sparePool) run(t *preallocTask) {
	s.mu.Lock()
	if s.task != t {
		s.mu.Unlock()
		return
	}
	t.started = true
	s.mu.Unlock()
	f, err := s.allocate(s.size)
	s.mu.Lock()
	switch {
	case err == nil:
		s.available = append(s.available, f)
	case !isNoSpace(err) && !isResourceExhausted(err):
		s.err = err
	}
	s.task = nil
	s.mu.Unlock()
	close(t.done)
	if err != nil && s.onError != nil {
		s.onError(err)
	}
}

// waitOrCancel waits for the preallocation task if it is running, or cancels it if it has not
// started.
func (s *sparePool) waitOrCancel() {
	s.mu.Lock()
	t := s.task
	if t != nil && !t.started {
		s.task, t = nil, nil
	}
	s.mu.Unlock()
	if t != nil {
		<-t.done
	}
}

// take returns a spare of at least size bytes, allocating one if necessary.
func (s *sparePool) take(size int64) (spare, error) {
	if size > s.size {
		return s.allocate(size)
	}
	s.waitOrCancel()
	s.mu.Lock()
	err, n := s.err, len(s.available)
	if err == nil && n > 0 {
		f := s.available[n-1]
		s.available = s.available[:n-1]
		s.mu.Unlock()
		return f, nil
	}
	s.mu.Unlock()
	if err != nil {
		return spare{}, err
	}
	return s.allocate(s.size)
}

// reserve returns the name under which a file of the given size can be recycled. It returns "" if
// the pool is full or the size does not match.
func (s *sparePool) reserve(size int64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if size != s.size || len(s.available) >= maxSpares {
		return ""
	}
	s.serial++
	return spareName(s.serial)
}

func (s *sparePool) add(f spare) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.available = append(s.available, f)
}

// allocate creates a zero-filled file. On failure it removes the file.
func (s *sparePool) allocate(size int64) (spare, error) {
	s.mu.Lock()
	s.serial++
	name := spareName(s.serial)
	s.mu.Unlock()
	f, err := s.fs.Open(name, true)
	if err != nil {
		return spare{}, fmt.Errorf("create %s: %w", name, err)
	}
	if err := fillZero(f, 0, size); err != nil {
		return spare{}, errors.Join(fmt.Errorf("preallocate %s: %w", name, err), f.Close(), s.fs.Remove(name))
	}
	return spare{f, name, size}, nil
}

func (s *sparePool) close() error {
	s.waitOrCancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	for _, f := range s.available {
		err = errors.Join(err, f.file.Close())
	}
	s.available = nil
	return err
}

// fillZero writes zeros to the range [from, to) of f. It syncs after each chunk, so that a
// concurrent sync does not have to wait for the whole range.
func fillZero(f File, from, to int64) error {
	zeros := make([]byte, min(to-from, fillBytes))
	for unsynced := int64(0); from < to; {
		n := min(to-from, int64(len(zeros)))
		if _, err := f.WriteAt(zeros[:n], from); err != nil {
			return err
		}
		from += n
		unsynced += n
		if unsynced >= chunkBytes || from == to {
			if err := f.Sync(); err != nil {
				return err
			}
			unsynced = 0
		}
	}
	return nil
}
