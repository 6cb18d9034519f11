package wal

import "io"

// FS is a directory that contains a log. [DirFS] returns an FS on disk; rafttest.Disk is an
// in-memory FS that simulates power failures.
//
// Implementations must follow these rules:
//
//   - WriteAt past the end of a file extends the file, and any gap reads as zeros.
//   - Written data is durable only after a subsequent Sync of that file returns nil.
//   - A creation, rename or removal is durable after a subsequent SyncDir returns nil.
//   - A lack of space is reported as an error that matches syscall.ENOSPC or syscall.EDQUOT.
//   - All methods are safe for concurrent use.
type FS interface {
	// Open opens the named file for reading and writing. If create is true, Open creates an empty
	// file, which must not already exist.
	Open(name string, create bool) (File, error)
	// Rename atomically renames a file.
	Rename(from, to string) error
	// Remove removes the named file. If the file is open, it remains usable until it is closed.
	Remove(name string) error
	// List returns the names of all files in sorted order.
	List() ([]string, error)
	// SyncDir makes the directory entries durable.
	SyncDir() error
}

// File is an open file in an [FS].
type File interface {
	io.ReaderAt
	io.WriterAt
	// Sync makes all previous writes durable.
	Sync() error
	// Size returns the file size in bytes.
	Size() (int64, error)
	Close() error
}
