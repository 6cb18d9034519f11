package wal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/lockd/lockd/raft"
)

// Log stores a node's Raft log and hard state on disk. It implements [raft.Storage].
type Log struct {
	fs       FS
	identity Identity
	events   Events
	spares   *sparePool

	// These fields are accessed only by the writer.
	batch batch
	// nextState is the state after the Write in progress.
	nextState logState
	lastBatch uint64 // number of the last durable batch

	mu sync.Mutex
	// mu guards the fields below and the entry index of each segment. Readers may set fatalErr.
	// Only the writer modifies the other fields, so it may read those without holding mu.
	state    logState
	segments []*segment // oldest first; the last is the active segment
	fatalErr error
}

func newLog(o Options) *Log {
	return &Log{
		fs:       o.FS,
		identity: o.Identity,
		events:   o.Events,
		state:    newLogState(raft.HardState{}, boundary{}),
		spares:   &sparePool{fs: o.FS, size: o.SegmentBytes, background: o.Background, onError: o.Events.SpareFailed},
	}
}

// Load returns the state of the log at the time it was opened. It should be called once, before any
// other method.
func (l *Log) Load() (raft.State, error) {
	if err := l.err(); err != nil {
		return raft.State{}, err
	}
	return l.state.raftState()
}

// Write durably stores ws with one write and one sync, starting a new segment if necessary. It is
// atomic: after a crash, either all of ws is present or none of it.
//
// If a new segment cannot be created for lack of disk space, file descriptors or memory, the error
// wraps [raft.ErrDiskFull] or [raft.ErrResourceExhausted] and the log is unchanged. The caller may
// retry but should back off, because each attempt can briefly use up the remaining disk space. Any
// other error is permanent and is returned by all later calls.
func (l *Log) Write(ws []raft.Write) error {
	if err := l.err(); err != nil {
		return err
	}
	l.nextState.copyFrom(&l.state)
	ws, isReset, err := l.skipToReset(ws)
	if err != nil {
		return l.fail(err)
	}
	hdr := header{base: l.nextState.end(), hard: l.nextState.hard, startsLog: isReset}
	l.batch.reset()
	if err := l.batch.encode(ws, &l.nextState); err != nil {
		return l.fail(err)
	}
	records := l.batch.buf
	switch {
	case isReset:
		return l.resetSegments(hdr, ws)
	case len(records) == 0:
		return nil
	case !l.activeSegment().fits(len(records)):
		return l.rotate(hdr, ws)
	}
	s := l.activeSegment()
	l.batch.finish(s.checksumSeed, l.lastBatch+1)
	if l.events.Appending != nil {
		l.events.Appending(len(records))
	}
	if err := s.append(records); err != nil {
		return l.fail(err)
	}
	if l.events.Appended != nil {
		l.events.Appended()
	}
	l.publish(ws, s.end)
	return nil
}

// skipToReset finds the last write in ws that resets the log, and applies the reset to l.nextState.
// It returns that write and all later ones. Earlier writes contribute only their hard state. If
// there is no reset, it returns ws unchanged.
func (l *Log) skipToReset(ws []raft.Write) (rest []raft.Write, isReset bool, err error) {
	for i, w := range slices.Backward(ws) {
		if w.Reset.Index == 0 {
			continue
		}
		base, err := newBoundary(w.Reset)
		if err != nil {
			return nil, false, fmt.Errorf("wal: reset to entry %d: %w", w.Reset.Index, err)
		}
		for _, w := range ws[:i] {
			if w.Hard != (raft.HardState{}) {
				l.nextState.hard = w.Hard
			}
		}
		l.nextState.reset(base)
		return ws[i:], true, nil
	}
	return ws, false, nil
}

// rotate writes the current batch to a new segment. It then seals the previous segment, so that
// Open can detect the loss of the new one.
func (l *Log) rotate(hdr header, ws []raft.Write) error {
	prev, sealBatch := l.activeSegment(), l.lastBatch+1
	if err := l.startNextSegment(hdr); err != nil {
		return err
	}
	if err := prev.append(sealRecord(prev.checksumSeed, sealBatch, prev.number+1)); err != nil {
		return l.fail(err)
	}
	l.publish(ws, l.activeSegment().end)
	l.spares.prepare()
	return nil
}

// resetSegments writes the current batch to a new segment and drops all older segments. The new
// segment, which includes the hard state, is durable before any old one is removed.
func (l *Log) resetSegments(hdr header, ws []raft.Write) error {
	numOld := len(l.segments)
	if err := l.startNextSegment(hdr); err != nil {
		return err
	}
	l.publish(ws, l.activeSegment().end)
	l.mu.Lock()
	obsolete := slices.Clone(l.segments[:numOld])
	l.segments = slices.Delete(l.segments, 0, numOld)
	l.mu.Unlock()
	for _, s := range obsolete {
		if err := l.discard(s); err != nil {
			return l.fail(err)
		}
	}
	l.spares.prepare()
	return nil
}

// startNextSegment creates the next segment, containing the current batch. Errors other than a lack
// of disk space, file descriptors or memory fail the log permanently.
func (l *Log) startNextSegment(h header) error {
	h.number = l.activeSegment().number + 1
	err := l.createSegment(h)
	if errors.Is(err, raft.ErrDiskFull) || errors.Is(err, raft.ErrResourceExhausted) {
		return err
	}
	return l.fail(err)
}

// createSegment writes the header and the current batch to a spare file, syncs it, and renames it
// to its segment name. Only failures before the rename can be retried, because they leave nothing
// behind.
func (l *Log) createSegment(h header) error {
	records := l.batch.buf
	h.identity = l.identity
	h.prevBatch = l.lastBatch
	h.firstBatchSynced = len(records) > 0
	f, err := l.spares.take(align(h.length() + int64(len(records)) + sealBytes))
	if err != nil {
		return fmt.Errorf("wal: allocate next segment: %w", wrapRetryable(err))
	}
	s := &segment{header: h, file: f.file, checksumSeed: h.seed(), size: f.size, end: h.length()}
	l.batch.finish(s.checksumSeed, h.prevBatch+1)
	if _, err = f.file.WriteAt(h.encode(), 0); err == nil {
		err = s.append(records)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("wal: create segment %s: %w", s.name(), wrapRetryable(err)), f.file.Close(),
			l.fs.Remove(f.name))
	}
	if err = l.fs.Rename(f.name, s.name()); err == nil {
		err = l.fs.SyncDir()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("wal: create segment %s: %w", s.name(), err), f.file.Close())
	}
	l.mu.Lock()
	l.segments = append(l.segments, s)
	l.mu.Unlock()
	return nil
}

// append writes records at the end of the segment and syncs them. It does not advance s.end.
func (s *segment) append(records []byte) error {
	if _, err := s.file.WriteAt(records, s.end); err != nil {
		return fmt.Errorf("wal: write %s: %w", s.name(), err)
	}
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("wal: sync %s: %w", s.name(), err)
	}
	return nil
}

// publish makes the current batch visible to readers. The batch must already be durable at the
// given offset in the active segment.
func (l *Log) publish(ws []raft.Write, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, offsets := l.activeSegment(), l.batch.offsets
	for i := range ws {
		if from := ws[i].TruncateFrom; from != 0 {
			for _, s := range l.segments {
				s.truncate(from)
			}
		}
		for _, e := range ws[i].Entries {
			s.add(e.Index(), uint32(offset)+offsets[0])
			offsets = offsets[1:]
		}
	}
	if n := len(l.batch.buf); n > 0 {
		l.lastBatch++
		s.end = offset + int64(n)
	}
	l.state, l.nextState = l.nextState, l.state
}

func (l *Log) activeSegment() *segment { return l.segments[len(l.segments)-1] }

// Read returns consecutive entries from lo through hi and verifies their checksums. It stops early
// at the end of a segment or at maxBytes, but returns at least one entry. The entries are newly
// allocated.
func (l *Log) Read(lo, hi raft.Index, maxBytes int) ([]raft.Entry, error) {
	sp, err := l.acquireSpan(lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	entries, err := sp.read()
	var corrupt *CorruptError
	if errors.As(err, &corrupt) {
		// Retry once in case the fault was in memory or on the bus. A second failure means that the
		// data on disk is corrupt.
		entries, err = sp.read()
	}
	if errors.As(err, &corrupt) {
		err = l.fail(errors.Join(err, markCorrupt(l.fs, corrupt)))
	}
	return entries, errors.Join(err, l.releaseSegment(sp.segment))
}

// acquireSpan locates the requested entries and pins their segment. The caller must call
// releaseSegment afterward.
func (l *Log) acquireSpan(lo, hi raft.Index, maxBytes int) (span, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.fatalErr != nil:
		return span{}, l.fatalErr
	case lo <= l.state.base.Index:
		return span{}, fmt.Errorf("wal: read entry %d: first index is %d: %w",
			lo, l.state.base.Index+1, raft.ErrCompacted)
	case lo > hi || lo > l.state.last:
		return span{}, fmt.Errorf("wal: read entries [%d, %d]: invalid range, last index is %d", lo, hi, l.state.last)
	}
	for _, s := range slices.Backward(l.segments) {
		if len(s.offsets) > 0 && s.first <= lo {
			s.readers++
			return s.span(lo, hi, maxBytes), nil
		}
	}
	return span{}, fmt.Errorf("wal: entry %d not found in any segment", lo)
}

func (l *Log) releaseSegment(s *segment) error {
	l.mu.Lock()
	s.readers--
	unused := s.dropped && s.readers == 0
	l.mu.Unlock()
	if unused {
		return s.file.Close()
	}
	return nil
}

// Compact drops the oldest segments that contain no entry after upTo, and returns the new base
// position. It never drops the active segment. The files are recycled as spares or removed.
func (l *Log) Compact(upTo raft.Index) (raft.Position, error) {
	if err := l.err(); err != nil {
		return raft.Position{}, err
	}
	for len(l.segments) > 1 {
		s := l.segments[0]
		if n := len(s.offsets); n > 0 && s.first+raft.Index(n)-1 > upTo {
			break
		}
		l.mu.Lock()
		l.segments = slices.Delete(l.segments, 0, 1)
		if n := len(s.offsets); n > 0 {
			l.state.compact(s.first + raft.Index(n) - 1)
		}
		l.mu.Unlock()
		if err := l.discard(s); err != nil {
			return raft.Position{}, l.fail(err)
		}
	}
	return l.state.base, nil
}

// discard removes or recycles a segment that is no longer part of the log.
//
// It syncs the directory before it returns, for two reasons. First, segments must disappear in
// order, or a crash could leave a gap. Second, the rename must be durable before the file is
// reused, or a crash could restore the old name with new contents.
func (l *Log) discard(s *segment) error {
	l.mu.Lock()
	s.dropped = true
	hasReaders := s.readers > 0
	l.mu.Unlock()
	if hasReaders {
		return errors.Join(l.fs.Remove(s.name()), l.fs.SyncDir())
	}
	name := l.spares.reserve(s.size)
	if name == "" {
		return errors.Join(l.fs.Remove(s.name()), l.fs.SyncDir(), s.file.Close())
	}
	if err := errors.Join(l.fs.Rename(s.name(), name), l.fs.SyncDir()); err != nil {
		return errors.Join(err, s.file.Close())
	}
	l.spares.add(spare{s.file, name, s.size})
	return nil
}

// Close waits for a running preallocation to finish and closes all files.
func (l *Log) Close() error {
	l.mu.Lock()
	closed := errors.Is(l.fatalErr, ErrClosed)
	l.fatalErr = ErrClosed
	segments := l.segments
	l.segments = nil
	l.mu.Unlock()
	if closed {
		return nil
	}
	err := l.spares.close()
	for _, s := range segments {
		l.mu.Lock()
		s.dropped = true
		hasReaders := s.readers > 0
		l.mu.Unlock()
		if !hasReaders {
			err = errors.Join(err, s.file.Close())
		}
	}
	if c, ok := l.fs.(io.Closer); ok {
		err = errors.Join(err, c.Close())
	}
	return err
}

func (l *Log) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fatalErr
}

// fail records err, which all later calls return. After a failed write or sync the contents of the
// disk are unknown, and a retry could falsely report success.
func (l *Log) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fatalErr == nil {
		l.fatalErr = err
	}
	return err
}
