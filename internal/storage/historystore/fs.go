package historystore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/platform/diskspace"
)

// FS is the directory of a [Store]. Its methods must be safe for concurrent use.
type FS interface {
	// List returns the regular files in any order.
	List() ([]FileInfo, error)
	// Read returns the size bytes at offset in a file, or fewer if the file is shorter. The caller
	// must not modify them.
	Read(name string, offset, size int64) ([]byte, error)
	// Append adds data to a file whose size must be offset. If offset is 0, it creates the file. If
	// durable is true, it flushes the file to stable storage.
	Append(name string, offset int64, data []byte, durable bool) error
	Remove(name string) error
	// Free returns the free space in bytes, or math.MaxInt64 if it is unknown.
	Free() int64
}

// FileInfo describes a file in an [FS].
type FileInfo struct {
	Name     string
	Size     int64
	Modified time.Time
}

// DirFS is an [FS] at the given path. The directory is created when it is first written to.
type DirFS string

func (d DirFS) path(name string) string { return filepath.Join(string(d), name) }

// List implements FS.
func (d DirFS) List() (files []FileInfo, err error) {
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			files = append(files, FileInfo{Name: e.Name(), Size: info.Size(), Modified: info.ModTime()})
		}
	}
	return files, nil
}

// Read implements FS.
func (d DirFS) Read(name string, offset, size int64) ([]byte, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	n, err := f.ReadAt(data, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], errors.Join(err, f.Close())
}

// Append implements FS. It opens the file for each call, so that it detects a file that was deleted
// or truncated.
func (d DirFS) Append(name string, offset int64, data []byte, durable bool) (err error) {
	flags := os.O_WRONLY | os.O_APPEND
	if offset == 0 {
		flags |= os.O_CREATE | os.O_EXCL
		if err := os.Mkdir(string(d), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	f, err := os.OpenFile(d.path(name), flags, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() != offset {
		return fmt.Errorf("append to %s: size is %d, expected %d", f.Name(), info.Size(), offset)
	}
	if _, err = f.Write(data); err == nil && durable {
		err = f.Sync()
	}
	if err != nil {
		return errors.Join(err, f.Truncate(offset))
	}
	return nil
}

// Remove implements FS.
func (d DirFS) Remove(name string) error { return os.Remove(d.path(name)) }

// Free implements FS.
func (d DirFS) Free() int64 {
	for _, dir := range []string{string(d), filepath.Dir(string(d))} {
		if free, err := diskspace.Free(dir); err == nil {
			return int64(min(free, math.MaxInt64))
		}
	}
	return math.MaxInt64
}

// MemoryFS is an [FS] in memory. The zero value is an empty directory.
type MemoryFS struct {
	mu    sync.Mutex // guards files
	files map[string]memoryFile
}

type memoryFile struct {
	data     []byte
	modified time.Time
}

// List implements FS.
func (m *MemoryFS) List() (files []FileInfo, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, f := range m.files {
		files = append(files, FileInfo{Name: name, Size: int64(len(f.data)), Modified: f.modified})
	}
	return files, nil
}

// Read implements FS.
func (m *MemoryFS) Read(name string, offset, size int64) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	rest := f.data[min(offset, int64(len(f.data))):]
	return slices.Clip(rest[:min(size, int64(len(rest)))]), nil
}

// Append implements FS.
func (m *MemoryFS) Append(name string, offset int64, data []byte, _ bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.files[name].data
	if int64(len(old)) != offset {
		return fmt.Errorf("append to %s: size is %d, expected %d", name, len(old), offset)
	}
	if m.files == nil {
		m.files = make(map[string]memoryFile)
	}
	m.files[name] = memoryFile{data: append(old, data...), modified: time.Now()}
	return nil
}

// Remove implements FS.
func (m *MemoryFS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return nil
}

// Free implements FS.
func (*MemoryFS) Free() int64 { return math.MaxInt64 }
