package rafttest

import "github.com/lockd/lockd/raft/wal"

// writeTracker wraps a Disk and records the offset of the last write to each file. The WAL must
// detect corruption before that offset. Corruption within the last write is indistinguishable from
// a torn write.
type writeTracker struct {
	*Disk
	lastOffset map[string]*int64
}

func newWriteTracker(d *Disk) *writeTracker {
	return &writeTracker{Disk: d, lastOffset: map[string]*int64{}}
}

// Open implements wal.FS.
func (t *writeTracker) Open(name string, create bool) (wal.File, error) {
	f, err := t.Disk.Open(name, create)
	if err != nil {
		return nil, err
	}
	if create || t.lastOffset[name] == nil {
		t.lastOffset[name] = new(int64)
	}
	return &trackedFile{f, t.lastOffset[name]}, nil
}

// Rename implements wal.FS.
func (t *writeTracker) Rename(from, to string) error {
	t.lastOffset[to] = t.lastOffset[from]
	delete(t.lastOffset, from)
	return t.Disk.Rename(from, to)
}

type trackedFile struct {
	wal.File
	lastOffset *int64
}

func (f *trackedFile) WriteAt(p []byte, off int64) (int, error) {
	*f.lastOffset = off
	return f.File.WriteAt(p, off)
}
