package wal

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/raft"
)

// DefaultSegmentBytes is the default value of [Options.SegmentBytes].
const DefaultSegmentBytes = 16 << 20

// minSegmentBytes leaves one page for records after the header.
const minSegmentBytes = 2 * headerPageBytes

// Options configures a [Log].
type Options struct {
	// FS is the directory that contains the log. Once opened, the Log owns FS and closes it if it
	// implements io.Closer.
	FS FS
	// Identity identifies the node that owns the log. It never changes.
	Identity Identity
	// SegmentBytes is the size of new segments. It may change between restarts. If zero,
	// DefaultSegmentBytes is used.
	SegmentBytes int64
	// Background runs a task that preallocates the next segment by writing and syncing SegmentBytes
	// of zeros in chunks. It may run the task immediately or later, and may drop it after Close. If
	// nil, each task runs in a new goroutine. Simulations set it to remain deterministic.
	Background func(task func())
	// Events contains optional callbacks for conditions that are not reported as errors.
	Events Events
}

// Events contains the callbacks of a [Log]. Each may be nil. They run on the goroutine that detects
// the event and must not call methods of the Log.
type Events struct {
	// TornTail is called when Open removes an incomplete batch, left by a power failure, from the
	// end of the log. from is the offset of the batch in file.
	TornTail func(file string, from int64)
	// SpareFailed is called when the next segment cannot be preallocated. This is the first sign of
	// a full disk.
	SpareFailed func(error)
	// Appending is called with the size of a batch before it is written and synced.
	Appending func(bytes int)
	// Appended is called once that batch is durable.
	Appended func()
}

func (o *Options) validateAndSetDefaults() error {
	if o.FS == nil || o.Identity.Peer.Node == 0 {
		return errors.New("wal: Options.FS and Options.Identity are required")
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = DefaultSegmentBytes
	}
	if o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes || o.SegmentBytes%recordAlign != 0 {
		return fmt.Errorf("wal: invalid segment size %d: must be a multiple of %d between %d and %d",
			o.SegmentBytes, recordAlign, minSegmentBytes, maxSegmentBytes)
	}
	if o.Background == nil {
		o.Background = func(task func()) { go task() }
	}
	return nil
}

// Inspect reports whether fs contains a log and, if so, returns its identity. If the log has been
// marked as corrupt, the error wraps [ErrCorrupt].
func Inspect(fs FS) (id Identity, exists bool, err error) {
	files, err := listDir(fs)
	if err != nil {
		return Identity{}, errors.Is(err, ErrCorrupt), err
	}
	if len(files.segments) == 0 {
		return Identity{}, false, nil
	}
	s, err := openSegment(fs, files.segments[len(files.segments)-1])
	if err != nil {
		return Identity{}, true, err
	}
	return s.identity, true, s.file.Close()
}

// Create creates a log for a new identity. The directory must not already contain a log. The new
// log is durable when Create returns.
func Create(o Options) (*Log, error) {
	if err := o.validateAndSetDefaults(); err != nil {
		return nil, err
	}
	files, err := listDir(o.FS)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrExists, err)
	}
	if len(files.segments) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrExists, segmentName(files.segments[0]))
	}
	if err := removeAll(o.FS, files.spares); err != nil {
		return nil, err
	}
	l := newLog(o)
	if err := l.createSegment(header{number: 1, startsLog: true}); err != nil {
		return nil, errors.Join(err, l.spares.close())
	}
	l.spares.prepare()
	return l, nil
}

// Open opens an existing log and performs crash recovery. It reads the entire log, using a bounded
// amount of memory.
//
// The error may wrap [ErrNoLog], [ErrIdentity], [ErrVersion] or [ErrCorrupt]. If this call detects
// corruption, it permanently disables the log, and the error wraps a [CorruptError]. Any other
// error is an I/O error and leaves the log unchanged.
func Open(o Options) (*Log, error) {
	if err := o.validateAndSetDefaults(); err != nil {
		return nil, err
	}
	files, err := listDir(o.FS)
	if err != nil {
		return nil, err
	}
	if len(files.segments) == 0 {
		return nil, ErrNoLog
	}
	l := newLog(o)
	err = l.load(files)
	if err == nil {
		l.spares.prepare()
		return l, nil
	}
	for _, s := range l.segments {
		err = errors.Join(err, s.file.Close())
	}
	if corrupt, ok := errors.AsType[*CorruptError](err); ok {
		err = errors.Join(err, markCorrupt(o.FS, corrupt))
	}
	return nil, err
}

// load replays the segments in files to initialize l, and removes obsolete files.
func (l *Log) load(files dirListing) error {
	last, obsolete, err := l.openSegments(files.segments)
	if err != nil {
		return err
	}
	first := l.segments[0]
	state := &replayState{newLogState(first.hard, first.base), l.segments}
	for i, s := range l.segments[:len(l.segments)-1] {
		if err := s.replay(state, l.segments[i+1].prevBatch); err != nil {
			return err
		}
		if next := l.segments[i+1]; !next.base.equal(state.end()) || next.hard != state.hard {
			return &CorruptError{next.name(), headerBaseOffset, "segment does not continue from the previous segment"}
		}
	}
	t, err := findTail(last)
	if err != nil {
		return err
	}
	if err := last.replay(state, t.batch); err != nil {
		return err
	}
	if err := l.repairTail(last, t); err != nil {
		return err
	}
	if err := removeAll(l.fs, append(obsolete, files.spares...)); err != nil {
		return err
	}
	l.lastBatch = t.batch
	l.state = state.logState
	return nil
}

// openSegments opens the segments that make up the log. It returns the last segment and the names
// of the segments that a reset has made obsolete.
func (l *Log) openSegments(numbers []uint64) (last *segment, obsolete []string, err error) {
	for i, number := range slices.Backward(numbers) {
		if last != nil && number+1 != l.segments[0].number {
			return nil, nil, &CorruptError{segmentName(number + 1), 0, "segment is missing"}
		}
		s, err := openSegment(l.fs, number)
		if err != nil {
			return nil, nil, err
		}
		l.segments = slices.Insert(l.segments, 0, s)
		if s.identity != l.identity {
			return nil, nil, fmt.Errorf("%w: %s belongs to %v, expected %v",
				ErrIdentity, s.name(), s.identity, l.identity)
		}
		if last == nil {
			last = s
		}
		if s.startsLog {
			for _, n := range numbers[:i] {
				obsolete = append(obsolete, segmentName(n))
			}
			break
		}
	}
	return last, obsolete, nil
}

// repairTail makes the end of the log durable.
//
// A torn batch is overwritten with zeros. Otherwise its records could be mistaken for part of a
// later batch with the same number. The last complete batch is rewritten, not just synced, because
// after a failed sync the page cache may mark pages as clean that never reached the disk.
func (l *Log) repairTail(last *segment, t tail) error {
	if t.torn {
		if err := fillZero(last.file, t.end, last.size); err != nil {
			return fmt.Errorf("erase torn tail of %s: %w", last.name(), err)
		}
		if l.events.TornTail != nil {
			l.events.TornTail(last.name(), t.end)
		}
	}
	buf := make([]byte, min(t.end-t.start, chunkBytes))
	for offset := t.start; offset < t.end; {
		chunk := buf[:min(t.end-offset, int64(len(buf)))]
		if _, err := last.file.ReadAt(chunk, offset); err != nil {
			return fmt.Errorf("read %s: %w", last.name(), err)
		}
		if _, err := last.file.WriteAt(chunk, offset); err != nil {
			return fmt.Errorf("write %s: %w", last.name(), err)
		}
		offset += int64(len(chunk))
	}
	if err := last.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", last.name(), err)
	}
	return l.fs.SyncDir()
}

// dirListing lists the files in a log directory.
type dirListing struct {
	segments []uint64 // segment numbers in ascending order
	spares   []string
}

func listDir(fs FS) (dirListing, error) {
	names, err := fs.List()
	if err != nil {
		return dirListing{}, fmt.Errorf("wal: list directory: %w", err)
	}
	var files dirListing
	for _, name := range names {
		if number, ok := parseSegmentName(name); ok {
			files.segments = append(files.segments, number)
		} else if strings.HasSuffix(name, spareSuffix) {
			files.spares = append(files.spares, name)
		}
	}
	slices.Sort(files.segments)
	if slices.Contains(names, corruptMarkerName) {
		return files, fmt.Errorf("%w (%s)", ErrCorrupt, readCorruptMarker(fs))
	}
	return files, nil
}

func removeAll(fs FS, names []string) error {
	for _, name := range names {
		if err := fs.Remove(name); err != nil {
			return fmt.Errorf("wal: remove %s: %w", name, err)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fs.SyncDir()
}

// markCorrupt writes a marker file that permanently disables the log. If that fails, the next Open
// detects the same corruption again.
func markCorrupt(fs FS, cause *CorruptError) error {
	f, err := fs.Open(corruptMarkerName, true)
	if err != nil {
		return fmt.Errorf("wal: mark log as corrupt: %w", err)
	}
	_, err = f.WriteAt([]byte(cause.Error()+"\n"), 0)
	if err := errors.Join(err, f.Sync(), f.Close(), fs.SyncDir()); err != nil {
		return fmt.Errorf("wal: mark log as corrupt: %w", err)
	}
	return nil
}

// readCorruptMarker returns the error text that markCorrupt stored in the marker file.
func readCorruptMarker(fs FS) string {
	f, err := fs.Open(corruptMarkerName, false)
	if err != nil {
		return err.Error()
	}
	b := make([]byte, 1<<10)
	n, _ := f.ReadAt(b, 0)
	return strings.TrimSpace(strings.ToValidUTF8(string(b[:n]), "?") + closeErrorSuffix(f))
}

func closeErrorSuffix(f File) string {
	if err := f.Close(); err != nil {
		return "; " + err.Error()
	}
	return ""
}

var _ raft.Storage = (*Log)(nil)
