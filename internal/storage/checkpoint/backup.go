package checkpoint

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/lockd/lockd/raft"
)

// BackupName is the name of the file that [Disk.Backup] writes in the store's directory.
const BackupName = "kept.snapshot"

const (
	backupChunkBytes = 4 << 20
	backupReadSize   = 256 << 10
)

// Backup writes a snapshot of the durable state to a temporary file, verifies it, and atomically
// replaces the previous backup. A node without peers rebuilds its state from the backup if Badger's
// files are corrupt, so the caller must retain the Raft log after the returned position.
//
// Backup takes about one second per million records. If it fails, the previous backup is unchanged.
// If the stop channel is closed, Backup fails with [ErrClosed].
func (d *Disk) Backup(stop <-chan struct{}) (raft.SnapshotMeta, error) {
	d.backupSem <- struct{}{}
	defer func() { <-d.backupSem }()
	s, err := d.Snapshot()
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	write := func(w *os.File) error {
		for {
			if err := d.checkReserve(); err != nil {
				return err
			}
			if _, err := io.CopyN(w, stoppableReader{stop, s}, backupChunkBytes); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
		}
	}
	verify := func(r *os.File) error {
		_, err := Verify(bufio.NewReaderSize(stoppableReader{stop, r}, backupReadSize))
		return err
	}
	if err = errors.Join(d.files.replace(BackupName, write, verify), s.Close()); err != nil {
		return raft.SnapshotMeta{}, fmt.Errorf("checkpoint: write backup copy: %w", err)
	}
	return s.Mark(), nil
}

// stoppableReader is a reader that fails with ErrClosed once stop is closed.
type stoppableReader struct {
	stop <-chan struct{}
	src  io.Reader
}

func (r stoppableReader) Read(p []byte) (int, error) {
	select {
	case <-r.stop:
		return 0, ErrClosed
	default:
		return r.src.Read(p)
	}
}

// OpenBackup verifies the latest backup and returns it as a snapshot that can be passed to Restore.
// The error wraps fs.ErrNotExist if there is no backup, and [ErrBadStream] if the backup is
// corrupt.
func (d *Disk) OpenBackup() (raft.Snapshot, error) {
	if err := d.startCall(); err != nil {
		return nil, err
	}
	defer d.finishCall()
	f, err := os.Open(d.files.path(BackupName))
	if err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	head, err := Verify(bufio.NewReaderSize(f, backupReadSize))
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", f.Name(), err), f.Close())
	}
	return &backupStream{Reader: bufio.NewReaderSize(f, backupReadSize), file: f, meta: head.SnapshotMeta}, nil
}

// backupStream is a raft.Snapshot that reads from a backup file.
type backupStream struct {
	io.Reader
	file *os.File
	meta raft.SnapshotMeta
}

// Mark implements raft.Snapshot.
func (b *backupStream) Mark() raft.SnapshotMeta { return b.meta }

// Close implements io.Closer.
func (b *backupStream) Close() error { return b.file.Close() }
