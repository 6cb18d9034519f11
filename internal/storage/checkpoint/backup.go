package checkpoint

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/lockd/lockd/raft"
)

// BackupName is the file in a store's directory that Disk.Backup writes.
const BackupName = "kept.snapshot"

const (
	backupChunk    = 4 << 20
	backupReadSize = 256 << 10
)

// Backup writes the durable state as a stream to a file of its own, reads it back, and puts it in the place of the one before
// before: what a node without peers is rebuilt from when badger's files are damaged. It takes a second for 1,000,000
// records; the log from the mark it returns on is needed too. An error leaves the one before. When stop is closed it ends early,
// with ErrClosed.
func (d *Disk) Backup(stop <-chan struct{}) (raft.Mark, error) {
	d.backingUp <- struct{}{}
	defer func() { <-d.backingUp }()
	s, err := d.Snapshot()
	if err != nil {
		return raft.Mark{}, err
	}
	write := func(w *os.File) error {
		for {
			if err := d.room(); err != nil {
				return err
			}
			if _, err := io.CopyN(w, until{stop, s}, backupChunk); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
		}
	}
	verify := func(r *os.File) error {
		_, err := Verify(bufio.NewReaderSize(until{stop, r}, backupReadSize))
		return err
	}
	if err = errors.Join(d.files.replace(BackupName, write, verify), s.Close()); err != nil {
		return raft.Mark{}, fmt.Errorf("checkpoint: write a backup copy: %w", err)
	}
	return s.Mark(), nil
}

// until reads until stop is closed.
type until struct {
	stop <-chan struct{}
	from io.Reader
}

func (u until) Read(p []byte) (int, error) {
	select {
	case <-u.stop:
		return 0, ErrClosed
	default:
		return u.from.Read(p)
	}
}

// OpenBackup returns the stream that Backup has written last, after checking all of it; Restore takes it. Without one the error
// wraps fs.ErrNotExist, and ErrBadStream if it is damaged.
func (d *Disk) OpenBackup() (raft.Snapshot, error) {
	if err := d.begin(); err != nil {
		return nil, err
	}
	defer d.end()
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
	return &backupStream{Reader: bufio.NewReaderSize(f, backupReadSize), file: f, mark: head.Mark}, nil
}

// backupStream is a backup copy that is read.
type backupStream struct {
	io.Reader
	file *os.File
	mark raft.Mark
}

// Mark implements raft.Snapshot.
func (k *backupStream) Mark() raft.Mark { return k.mark }

// Close implements io.Closer.
func (k *backupStream) Close() error { return k.file.Close() }
