package recovery

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// SnapshotInfo is what a snapshot says of itself.
type SnapshotInfo struct {
	Bytes       int64     // that were read
	Saved       time.Time // when the file was written; zero for what is no file
	Index, Term uint64    // of the last entry in it
	Records     int
	Locks       int
	Sessions    int           // that lived
	Clock       time.Duration // cluster time
	Token       uint64        // the last one that was granted
	Incarnation [16]byte
	Voters      []string // addresses of their Raft ports
	// GrantsIn is the remaining wait of an earlier restore or recovery; zero if there is none.
	GrantsIn time.Duration
	// LogError is the reason that the log of a data directory could not be applied. The state is
	// then that of the last checkpoint, which may lack the most recent changes.
	LogError error
}

// describe sets the fields that depend on the lock table.
func (i *SnapshotInfo) describe(t *locktable.Table) {
	i.Clock, i.Token, i.GrantsIn = t.Clock(), t.Counter(), t.EmbargoLeft()
	i.Locks, i.Sessions, _ = t.Len()
	i.Incarnation, _ = t.Incarnation()
}

// Inspect is lockd.Inspect.
func Inspect(path string) (SnapshotInfo, error) {
	return inspect(context.Background(), path) //nolint:forbidigo // the released API has no context
}

// InspectFrom is lockd.InspectFrom.
func InspectFrom(f *os.File) (SnapshotInfo, error) {
	return inspectFile(context.Background(), f) //nolint:forbidigo // the released API has no context
}

func inspect(ctx context.Context, path string) (SnapshotInfo, error) {
	f, err := os.Open(path)
	if err != nil {
		return SnapshotInfo{}, err
	}
	defer func() { _ = f.Close() }() // read only
	return inspectFile(ctx, f)
}

func inspectFile(ctx context.Context, f *os.File) (_ SnapshotInfo, err error) {
	s, err := openSnapshot(ctx, f, nil, nil)
	if err != nil {
		return SnapshotInfo{}, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	loader, err := s.loader()
	if err == nil {
		_, err = checkpoint.ReadStream(s.from, func(checkpoint.Head) error { return nil }, func(r checkpoint.Record) error {
			return loader.Add(locktable.Record(r))
		})
	}
	if err != nil {
		return SnapshotInfo{}, s.explain(err)
	}
	return s.info(loader)
}

// snapshot is a stream that is read once.
type snapshot struct {
	name  string
	saved time.Time
	from  io.Reader // all of it, unpacked
	head  checkpoint.Head
	first []byte // bytes, as they are in the file
	read  *watched
	close func() error // the file stays open

	isDir       bool
	logError    error         // see SnapshotInfo
	pendingWait time.Duration // of a restored or recovered node that has not started; not in its state yet
}

// openSnapshot opens a snapshot file or a data directory and reads the head. It does not close f.
// Reading stops when ctx is done. Locked, if not nil, is a directory whose lock the caller holds.
// Progress, if not nil, receives the number of bytes read and the file size, or 0 if it is unknown.
func openSnapshot(ctx context.Context, f *os.File, locked *nodestore.Dir, progress func(read, total int64)) (
	*snapshot, error,
) {
	ended := func() error { return context.Cause(ctx) }
	stat, err := f.Stat()
	if err != nil {
		return nil, err
	}
	s := &snapshot{name: f.Name(), read: &watched{from: f, ended: ended, tell: progress}, close: func() error { return nil }}
	switch {
	case stat.IsDir():
		if err := s.openDirectory(ctx, locked); err != nil {
			return nil, err
		}
	case stat.Mode().IsRegular():
		s.saved, s.read.total = stat.ModTime(), stat.Size()
	}
	if err := s.begin(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openDirectory provides the state of a stopped node as a stream. The checkpoint lags behind the
// acknowledged changes, so it applies the log to a copy in memory, unless the log is corrupt.
func (s *snapshot) openDirectory(ctx context.Context, d *nodestore.Dir) (err error) {
	if err := Unplaced(s.name); err != nil {
		return err
	}
	if !hasIdentity(s.name) {
		return fmt.Errorf(`%s is the directory of no node: name a file that "lockd snapshot save" wrote, `+
			"or the data directory of a node", s.name)
	}
	s.isDir = true
	if id, err := nodestore.ReadIdentity(s.name); err == nil && id.Restored != nil { // an error becomes logError
		s.pendingWait = id.Restored.Wait
	}
	if s.saved, err = newest(filepath.Join(s.name, nodestore.LogDir)); err != nil {
		return err
	}
	unlock := func() error { return nil }
	if d == nil {
		if d, err = nodestore.OpenDir(s.name); err != nil {
			return err
		}
		unlock = d.Close
	}
	log := slog.New(slog.DiscardHandler)
	var from nodestore.Store
	if from, s.logError = withLogApplied(ctx, d, log); s.logError != nil {
		from = d
	}
	store, err := from.OpenCheckpoint(nodestore.Identity{}, log)
	if err != nil {
		return errors.Join(err, unlock())
	}
	err = store.Load(func(checkpoint.Record) error { return nil })
	var saved raft.Snapshot
	if err == nil {
		saved, err = store.Snapshot()
	}
	if err != nil {
		return fmt.Errorf("%w\nUse the backup copy of the node, %s, or a saved snapshot",
			errors.Join(err, store.Close(), unlock()), filepath.Join(s.name, nodestore.StateDir, checkpoint.BackupName))
	}
	s.read.from = saved
	s.close = sync.OnceValue(func() error { return errors.Join(saved.Close(), store.Close(), unlock()) })
	return nil
}

// withLogApplied returns a store whose checkpoint includes all entries in the log of d.
func withLogApplied(ctx context.Context, d *nodestore.Dir, log *slog.Logger) (_ nodestore.Store, err error) {
	id, err := d.Load()
	if err != nil || !id.Bootstrapped {
		return d, err // a node that has not started has no log
	}
	from, err := openSource(d, id, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.close()) }()
	if from.end == from.mark.Position {
		return d, nil
	}
	memory := &nodestore.Memory{}
	if err := from.copyTo(ctx, memory, log); err != nil {
		return nil, err
	}
	_, err = from.apply(ctx, memory, log)
	return memory, err
}

// begin reads the head.
func (s *snapshot) begin() (err error) {
	const buffer = 256 << 10
	packed := bufio.NewReaderSize(s.read, buffer)
	s.first, _ = packed.Peek(tarMagicAt + len(tarMagic)) // what is shorter is no snapshot
	s.first = bytes.Clone(s.first)
	s.from = packed
	if bytes.HasPrefix(s.first, []byte(gzipMagic)) {
		if s.from, err = gzip.NewReader(packed); err != nil {
			return s.explain(fmt.Errorf("%w: %w", checkpoint.ErrBadStream, err))
		}
	}
	var seen bytes.Buffer
	enough := errors.New("this is the head")
	s.head, err = checkpoint.ReadStream(io.TeeReader(s.from, &seen), func(checkpoint.Head) error { return enough }, nil)
	if !errors.Is(err, enough) {
		return s.explain(err)
	}
	s.from = io.MultiReader(&seen, s.from)
	return nil
}

func (s *snapshot) loader() (*locktable.Loader, error) {
	return locktable.NewLoader(uint64(s.head.Index), uint64(s.head.Term), s.head.Meta)
}

// info describes a snapshot that has been read.
func (s *snapshot) info(l *locktable.Loader) (SnapshotInfo, error) {
	table, err := l.Done(s.head.Hash, s.head.Count)
	if err != nil {
		return SnapshotInfo{}, s.explain(err)
	}
	info := SnapshotInfo{
		Bytes: s.read.n, Saved: s.saved, Index: uint64(s.head.Index), Term: uint64(s.head.Term), Records: s.head.Count,
		LogError: s.logError,
	}
	info.describe(table)
	info.GrantsIn = max(info.GrantsIn, s.pendingWait)
	for _, v := range s.head.Config.Voters {
		info.Voters = append(info.Voters, v.Address)
	}
	return info, nil
}

// What other files begin with, and where a tar archive says what it is.
const (
	gzipMagic  = "\x1f\x8b"
	tarMagic   = "ustar"
	tarMagicAt = 257
)

// explain says why a file cannot be used, and what helps.
func (s *snapshot) explain(err error) error {
	packed := map[string]string{"\xfd7zXZ\x00": "xz -dc", "\x28\xb5\x2f\xfd": "zstd -dc", "BZh": "bzip2 -dc", "\x04\x22\x4d\x18": "lz4 -dc"}
	for magic, unpack := range packed {
		if bytes.HasPrefix(s.first, []byte(magic)) {
			return fmt.Errorf("read %s: %w\nIt is compressed. Decompress it: %s %s >unpacked.snap",
				s.name, err, unpack, Quote(s.name))
		}
	}
	help := "It is no snapshot of lockd, or damaged: copy it once more from where it was saved, or take another one."
	switch {
	case s.read.ended() != nil:
		return s.read.ended()
	case errors.Is(err, checkpoint.ErrVersion), errors.Is(err, locktable.ErrVersion):
		help = "A later version of lockd wrote it: use that version, or a newer one."
	case s.read.n == 0:
		help = "It is empty: take another one."
	case len(s.first) == tarMagicAt+len(tarMagic) && string(s.first[tarMagicAt:]) == tarMagic:
		help = fmt.Sprintf("It is an archive. Extract it: tar -xOf %s >unpacked.snap", Quote(s.name))
	case errors.Is(err, io.ErrUnexpectedEOF):
		help = fmt.Sprintf("It ends after %d bytes, too early: copy it once more from where it was saved, or take another one.", s.read.n)
	case !errors.Is(err, checkpoint.ErrBadStream) && !errors.Is(err, locktable.ErrDamaged):
		return err // a disk that is full
	}
	return fmt.Errorf("read %s: %w\n%s", s.name, err, help)
}

// watched tells how much has been read.
type watched struct {
	from     io.Reader
	ended    func() error // why nothing more is to be read
	tell     func(read, total int64)
	n, total int64
}

// Read implements io.Reader.
func (w *watched) Read(b []byte) (int, error) {
	if err := w.ended(); err != nil {
		return 0, err
	}
	n, err := w.from.Read(b)
	w.n += int64(n)
	if w.tell != nil {
		w.tell(w.n, w.total)
	}
	return n, err
}
