package wal

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/lockd/lockd/raft"
)

var (
	// ErrNoLog is returned by Open if the directory contains no log. A node that has an identity
	// but no log must rejoin as a new node, because it may have voted under the old identity.
	ErrNoLog = errors.New("wal: no log found")
	// ErrExists is wrapped by the error that Create returns if the directory already contains a log
	// or the remains of one.
	ErrExists = errors.New("wal: log already exists")
	// ErrIdentity is wrapped by the error that Open returns if the log has a different identity.
	ErrIdentity = errors.New("wal: log belongs to another node")
	// ErrVersion is wrapped by the error that Open returns if this build does not support the log's
	// format version.
	ErrVersion = errors.New("wal: unknown format version")
	// ErrCorrupt is wrapped by the error that Open returns for a corrupt log. The condition is
	// permanent: all later calls to Open fail as well.
	ErrCorrupt = errors.New("wal: log has lost entries or votes, so this node identity cannot be used again; " +
		"if the cluster has other nodes, this one joins as a new node once its directory is emptied")
	// ErrClosed is returned by the methods of a Log after Close.
	ErrClosed = errors.New("wal: closed")
)

// CorruptError reports that a log has lost acknowledged data. It wraps [ErrCorrupt].
type CorruptError struct {
	File   string
	Offset int64 // byte offset in File
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("wal: %s is corrupt at byte %d: %s", e.File, e.Offset, e.Reason)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// wrapRetryable wraps a temporary error in raft.ErrDiskFull or raft.ErrResourceExhausted, which
// makes Raft retry the write. It returns other errors unchanged. Use it only if the failed
// operation had no effect.
func wrapRetryable(err error) error {
	switch {
	case isNoSpace(err):
		return fmt.Errorf("%w: %w", raft.ErrDiskFull, err)
	case isResourceExhausted(err):
		return fmt.Errorf("%w: %w", raft.ErrResourceExhausted, err)
	}
	return err
}

// isNoSpace reports whether err indicates a full disk, an exhausted quota or a file size limit.
func isNoSpace(err error) bool { return isAnyErrno(err, syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG) }

// isResourceExhausted reports whether err indicates a temporary lack of file descriptors or memory.
func isResourceExhausted(err error) bool {
	return isAnyErrno(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR)
}

func isAnyErrno(err error, errnos ...syscall.Errno) bool {
	return slices.ContainsFunc(errnos, func(e syscall.Errno) bool { return errors.Is(err, e) })
}
