package recovery

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// setFromTable sets the fields of i that are derived from the lock table.
func setFromTable(i *nodetypes.SnapshotInfo, t *locktable.Table) {
	i.Clock = t.Clock()
	i.Token = t.Counter()
	i.RemainingEmbargo = t.EmbargoLeft()
	i.Locks, i.Sessions, _ = t.Len()
	i.Incarnation, _ = t.Incarnation()
	for params := range t.LiveSessions() {
		i.LongestTTL = max(i.LongestTTL, params.TTL)
	}
	for lock := range t.Scan("", "") {
		for hold := range lock.ActiveHolds {
			if hold.Until == locktable.Forever {
				i.KeysWithoutExpiry++
			} else {
				i.LongestTTL = max(i.LongestTTL, hold.TTL)
			}
		}
	}
}

// Inspect implements lockd.Inspect.
func Inspect(path string) (nodetypes.SnapshotInfo, error) {
	return inspect(context.Background(), path) //nolint:forbidigo // the released API has no context
}

// InspectFrom implements lockd.InspectFrom.
func InspectFrom(f *os.File) (nodetypes.SnapshotInfo, error) {
	return inspectFile(context.Background(), f) //nolint:forbidigo // the released API has no context
}

func inspect(ctx context.Context, path string) (nodetypes.SnapshotInfo, error) {
	f, err := os.Open(path)
	if err != nil {
		return nodetypes.SnapshotInfo{}, err
	}
	defer func() { _ = f.Close() }() // read only
	return inspectFile(ctx, f)
}

func inspectFile(ctx context.Context, f *os.File) (_ nodetypes.SnapshotInfo, err error) {
	s, err := openSnapshot(ctx, f, nil, nil)
	if err != nil {
		return nodetypes.SnapshotInfo{}, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	loader, err := s.loader()
	if err == nil {
		_, err = checkpoint.ReadStream(
			s.stream,
			func(checkpoint.Head) error { return nil },
			func(r checkpoint.Record) error {
				return loader.Add(locktable.Record(r))
			},
		)
	}
	if err != nil {
		return nodetypes.SnapshotInfo{}, s.explain(err)
	}
	return s.info(loader)
}

// snapshot is an open snapshot stream. It can be read only once.
type snapshot struct {
	name    string
	modTime time.Time
	saved   time.Time // recorded in the file; zero if it is undated
	stream  io.Reader // the decompressed stream, including the head
	head    checkpoint.Head
	prefix  []byte // first raw bytes, for detecting the file type
	input   *progressReader
	close   func() error // does not close the underlying file

	isDir    bool
	logError error // see SnapshotInfo
	// pendingEmbargo is the embargo of a restored data directory whose node has not started yet.
	pendingEmbargo time.Duration
}

// openSnapshot opens a snapshot file or a data directory and reads the head. It does not close f.
// Reading stops when ctx is done.
//
// If f is a directory that the caller has already locked, the caller passes it as lockedDir. If
// progress is not nil, it is called with the number of bytes read and the file size, which is 0 if
// unknown.
func openSnapshot(ctx context.Context, f *os.File, lockedDir *nodestore.Dir, progress func(read, total int64)) (
	*snapshot, error,
) {
	ctxErr := func() error { return context.Cause(ctx) }
	stat, err := f.Stat()
	if err != nil {
		return nil, err
	}
	s := &snapshot{
		name:  f.Name(),
		input: &progressReader{src: f, ctxErr: ctxErr, progress: progress},
		close: func() error { return nil },
	}
	switch {
	case stat.IsDir():
		if err := s.openDirectory(ctx, lockedDir); err != nil {
			return nil, err
		}
	case stat.Mode().IsRegular():
		s.modTime, s.input.total = stat.ModTime(), stat.Size()
	}
	if err := s.readHead(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openDirectory provides the state of a stopped node as a stream. The checkpoint lags behind the
// acknowledged changes, so openDirectory applies the log to an in-memory copy of it, unless the log
// is corrupt.
func (s *snapshot) openDirectory(ctx context.Context, d *nodestore.Dir) (err error) {
	if err := CheckInterrupted(s.name); err != nil {
		return err
	}
	if !hasIdentity(s.name) {
		return fmt.Errorf(`%s is not a data directory: specify a file written by "lockd snapshot save", `+
			"or the data directory of a node", s.name)
	}
	s.isDir = true
	// Ignore an error here; withLogApplied reads the identity again and reports it.
	if id, err := nodestore.ReadIdentity(s.name); err == nil && id.Restored != nil {
		s.pendingEmbargo = id.Restored.Wait
	}
	if s.modTime, err = latestModTime(filepath.Join(s.name, nodestore.LogDir)); err != nil {
		return err
	}
	unlock := func() error { return nil }
	if d == nil {
		if d, err = nodestore.LockDir(s.name); err != nil {
			return err
		}
		unlock = d.Close
	}
	v, err := openView(d)
	if err != nil {
		return errors.Join(err, unlock())
	}
	closeState, err := s.openState(ctx, v)
	if err != nil {
		return errors.Join(err, v.Close(), unlock())
	}
	s.close = sync.OnceValue(func() error { return errors.Join(closeState(), v.Close(), unlock()) })
	return nil
}

// openState makes the state in v the input of s.
func (s *snapshot) openState(ctx context.Context, v *view) (closeState func() error, err error) {
	log := slog.New(slog.DiscardHandler)
	nodeStore, err := withLogApplied(ctx, v.Dir, log)
	if errors.Is(err, fs.ErrPermission) { // the log is intact, so its entries must not be dropped
		return nil, err
	}
	if err != nil {
		nodeStore, s.logError = v.Dir, v.explain(err)
	}
	store, err := nodeStore.OpenCheckpoint(nodestore.Identity{}, log)
	if err != nil {
		return nil, v.explain(err)
	}
	err = store.Load(func(checkpoint.Record) error { return nil })
	var snap raft.Snapshot
	if err == nil {
		snap, err = store.Snapshot()
	}
	if err != nil {
		backup := filepath.Join(s.name, nodestore.StateDir, checkpoint.BackupName)
		return nil, fmt.Errorf("%w\nUse the node's backup copy, %s, or a saved snapshot",
			errors.Join(v.explain(err), store.Close()), backup)
	}
	s.input.src = snap
	return func() error { return errors.Join(snap.Close(), store.Close()) }, nil
}

// withLogApplied returns a store whose checkpoint includes all entries in the log of d.
func withLogApplied(ctx context.Context, d *nodestore.Dir, log *slog.Logger) (_ nodestore.Store, err error) {
	id, err := d.Load()
	if err != nil || !id.Bootstrapped {
		return d, err // a node that has never started has no log
	}
	src, err := openSource(d, id, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, src.close()) }()
	if src.end == src.meta.Position {
		return d, nil
	}
	memory := &nodestore.Memory{}
	if err := src.copyTo(ctx, memory, log); err != nil {
		return nil, err
	}
	_, err = src.apply(ctx, memory, log)
	return memory, err
}

// readHead sets up decompression if needed and reads the head without consuming it.
func (s *snapshot) readHead() (err error) {
	const bufferBytes = 256 << 10
	raw := bufio.NewReaderSize(s.input, bufferBytes)
	s.prefix, _ = raw.Peek(tarMagicOffset + len(tarMagic)) // a short file is rejected below
	s.prefix = bytes.Clone(s.prefix)
	if s.stream, s.saved, err = checkpoint.Unpack(raw); err != nil {
		return s.explain(err)
	}
	var consumed bytes.Buffer
	errStop := errors.New("stop after the head")
	s.head, err = checkpoint.ReadStream(io.TeeReader(s.stream, &consumed),
		func(checkpoint.Head) error { return errStop }, nil)
	if !errors.Is(err, errStop) {
		return s.explain(err)
	}
	s.stream = io.MultiReader(&consumed, s.stream)
	return nil
}

func (s *snapshot) loader() (*locktable.Loader, error) {
	return locktable.NewLoader(uint64(s.head.Index), uint64(s.head.Term), s.head.Meta)
}

// info summarizes a snapshot whose records have all been added to l.
func (s *snapshot) info(l *locktable.Loader) (nodetypes.SnapshotInfo, error) {
	table, err := l.Done(s.head.Hash, s.head.Count)
	if err != nil {
		return nodetypes.SnapshotInfo{}, s.explain(err)
	}
	info := nodetypes.SnapshotInfo{
		Bytes:    s.input.bytesRead,
		Saved:    cmp.Or(s.saved, s.modTime),
		Undated:  s.saved.IsZero(),
		Index:    uint64(s.head.Index),
		Term:     uint64(s.head.Term),
		Records:  s.head.Count,
		LogError: s.logError,
	}
	setFromTable(&info, table)
	info.RemainingEmbargo = max(info.RemainingEmbargo, s.pendingEmbargo)
	for _, v := range s.head.Config.Voters {
		info.Voters = append(info.Voters, v.Address)
	}
	return info, nil
}

// Magic numbers of other file formats.
const (
	tarMagic       = "ustar"
	tarMagicOffset = 257
)

// explain adds the file name and a suggested remedy to an error from reading the snapshot.
func (s *snapshot) explain(err error) error {
	decompressors := map[string]string{
		"\xfd7zXZ\x00":     "xz -dc",
		"\x28\xb5\x2f\xfd": "zstd -dc",
		"BZh":              "bzip2 -dc",
		"\x04\x22\x4d\x18": "lz4 -dc",
	}
	for magic, command := range decompressors {
		if bytes.HasPrefix(s.prefix, []byte(magic)) {
			return fmt.Errorf("read %s: %w\nThe file is compressed. Decompress it: %s %s >unpacked.snap",
				s.name, err, command, textvalue.ShellQuote(s.name))
		}
	}
	help := "The file is corrupt or is not a lockd snapshot. Copy it again from its source, or use another snapshot."
	switch {
	case s.input.ctxErr() != nil:
		return s.input.ctxErr()
	case errors.Is(err, checkpoint.ErrVersion), errors.Is(err, locktable.ErrVersion):
		help = "The file was written by a newer version of lockd. Use that version or a later one."
	case s.input.bytesRead == 0:
		help = "The file is empty. Use another snapshot."
	case len(s.prefix) == tarMagicOffset+len(tarMagic) && string(s.prefix[tarMagicOffset:]) == tarMagic:
		help = fmt.Sprintf("The file is a tar archive. Extract it: tar -xOf %s >unpacked.snap",
			textvalue.ShellQuote(s.name))
	case errors.Is(err, io.ErrUnexpectedEOF):
		help = fmt.Sprintf("The file is truncated after %d bytes. "+
			"Copy it again from its source, or use another snapshot.", s.input.bytesRead)
	case !errors.Is(err, checkpoint.ErrBadStream) && !errors.Is(err, locktable.ErrCorrupt):
		return err // unrelated to the file, such as a full disk
	}
	return fmt.Errorf("read %s: %w\n%s", s.name, err, help)
}

// progressReader is a cancelable reader that counts the bytes read and reports progress.
type progressReader struct {
	src              io.Reader
	ctxErr           func() error // returns a non-nil error once reading should stop
	progress         func(read, total int64)
	bytesRead, total int64
}

// Read implements io.Reader.
func (r *progressReader) Read(b []byte) (int, error) {
	if err := r.ctxErr(); err != nil {
		return 0, err
	}
	n, err := r.src.Read(b)
	r.bytesRead += int64(n)
	if r.progress != nil {
		r.progress(r.bytesRead, r.total)
	}
	return n, err
}
