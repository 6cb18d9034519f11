package checkpoint

import (
	"errors"
	"fmt"
	"io"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Size limits for keys, values and change sets. A change set within these limits fits in one Badger
// transaction, given a memtable of 8 MiB.
const (
	MaxKeyBytes   = 1 << 10
	MaxValueBytes = 512 << 10
	MaxMetaBytes  = 64 << 10
	// MaxSetRecords and MaxSetBytes limit a [ChangeSet]. Its size in bytes includes the keys, the
	// values, the head, and 16 bytes of overhead per record.
	MaxSetRecords = 12_000
	MaxSetBytes   = 1_200_000

	recordOverhead = 16
)

// MetaKey is the key under which [Head.Meta] is included in the state hash, as if it were a record.
// No record may use this key.
const MetaKey byte = 'm'

var (
	// ErrCorrupt is wrapped by every [CorruptError].
	ErrCorrupt = errors.New("checkpoint: state is corrupt")
	// ErrVersion is wrapped by the error that Open returns if the state has an unsupported format
	// version. The state is left unchanged.
	ErrVersion = errors.New("checkpoint: unknown format version")
	// ErrTooLarge is wrapped by the error that Flush returns if the change set exceeds a size
	// limit. Nothing is written.
	ErrTooLarge = errors.New("checkpoint: size limit exceeded")
	// ErrOutOfOrder is wrapped by the error of a call that would move the state backward or is made
	// in the wrong order, such as Flush before Load. Nothing is written.
	ErrOutOfOrder = errors.New("checkpoint: operation out of order")
	// ErrInvalid is wrapped by the error that Flush returns for an invalid record or head. Nothing
	// is written.
	ErrInvalid = errors.New("checkpoint: invalid data")
	// ErrClosed is returned by calls made after Close.
	ErrClosed = errors.New("checkpoint: closed")
)

// CorruptError reports that the stored state failed validation. When Store.Load returns it, the
// state has been quarantined and the store is empty.
type CorruptError struct {
	// QuarantinePath is the directory to which the corrupt state was moved for inspection. It is
	// removed once another state replaces it.
	QuarantinePath string
	Err            error
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf(
		"%v: %v; moved to %s. A node with peers restores its state from the leader; a single node needs "+
			"its local backup copy and the log after it, or a saved snapshot",
		ErrCorrupt, e.Err, e.QuarantinePath)
}

// Unwrap returns ErrCorrupt and the underlying cause.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }

// Record is a key-value pair in the state. The key must not be empty, start with a zero byte or
// equal [MetaKey].
type Record struct {
	Key   []byte
	Value []byte // in a ChangeSet, nil deletes the record
}

// Head is the header of a stored state. It contains the log position, the Raft configuration and
// the values that are needed to verify the records.
type Head struct {
	raft.SnapshotMeta
	Meta  []byte       // counters and clock of the lock table
	Hash  session.Hash // sum of the digests of all records and of Meta, if not empty
	Count int          // number of records, excluding Meta
}

// ChangeSet contains the records that changed between two log entries. Flush does not retain its
// slices, except for those of the Raft configuration, which must not be modified.
type ChangeSet struct {
	Head    // header after the changes; Installed is ignored
	Records []Record
}

// State is a complete state that can be loaded.
type State interface {
	// Head returns the head of the durable state, or the zero Head if there is no state. It does no
	// I/O. The caller must not modify the slices in the result.
	Head() Head
	// Load calls add for each record in key order. add must not retain the record's slices.
	//
	// Load verifies the hash and the record count. On a mismatch it returns a CorruptError, even if
	// add has also failed. Other errors leave the state unchanged.
	Load(add func(Record) error) error
}

// Store is durable storage for a [State].
type Store interface {
	State
	// Flush durably applies a change set. Change sets must be flushed in log order.
	//
	// If the error wraps ErrTooLarge, ErrOutOfOrder, ErrInvalid, raft.ErrDiskFull or
	// raft.ErrResourceExhausted, the store is unchanged. After any other error the store is
	// unusable and the process should exit.
	Flush(s ChangeSet) error
	// Snapshot returns a stream of the durable state. It does not block Flush. The stream is not
	// safe for concurrent use.
	Snapshot() (raft.Snapshot, error)
	// Restore reads a complete snapshot from r and stages it durably, without changing the current
	// state. meta must match the snapshot's metadata. If Restore fails, it leaves no files behind.
	Restore(meta raft.SnapshotMeta, r io.Reader) (Staged, error)
	// Close waits for calls in progress and releases all resources.
	Close() error
}

// Staged is a restored state that has not yet replaced the state of its [Store]. It must be loaded
// before it is committed.
type Staged interface {
	State
	// Commit atomically and durably replaces the Store's state with the staged state, and sets
	// Head.Installed. The previous state is removed when its last reader finishes. Any error other
	// than ErrOutOfOrder makes the Store unusable.
	Commit() error
	// Discard removes the staged state. It does nothing after Commit.
	Discard()
}

var (
	_ raft.Installation = Staged(nil)
	_ Store             = (*Disk)(nil)
	_ Store             = (*Memory)(nil)
)

// validate returns an error if s cannot be applied to the state at prev.
func (s *ChangeSet) validate(prev raft.SnapshotMeta) error {
	if s.Index <= prev.Index {
		return fmt.Errorf("%w: change set at index %d is not after the current index %d",
			ErrOutOfOrder, s.Index, prev.Index)
	}
	if err := s.Head.validate(); err != nil {
		return err
	}
	size := len(s.encode(false)) + recordOverhead
	for _, r := range s.Records {
		if err := r.validate(); err != nil {
			return fmt.Errorf("change set at index %d: %w", s.Index, err)
		}
		size += len(r.Key) + len(r.Value) + recordOverhead
	}
	if size > MaxSetBytes || len(s.Records) > MaxSetRecords {
		return fmt.Errorf("%w: change set at index %d has %d records and %d bytes (maximum: %d records, %d bytes)",
			ErrTooLarge, s.Index, len(s.Records), size, MaxSetRecords, MaxSetBytes)
	}
	return nil
}

func (r Record) validate() error {
	switch n := len(r.Key); {
	case n == 0, n > MaxKeyBytes, r.Key[0] == headKey[0], n == 1 && r.Key[0] == MetaKey:
		return fmt.Errorf("%w: key %q", ErrInvalid, r.Key[:min(n, 64)])
	case len(r.Value) > MaxValueBytes:
		return fmt.Errorf("%w: value of record %q is %d bytes (maximum: %d)",
			ErrTooLarge, r.Key, len(r.Value), MaxValueBytes)
	}
	return nil
}

// stateHasher computes the hash and the record count of a state.
type stateHasher struct {
	hash    session.Hash
	count   int
	scratch []byte
}

func (h *stateHasher) add(r Record) {
	h.scratch = append(append(h.scratch[:0], r.Key...), r.Value...)
	h.hash = h.hash.Plus(session.Digest(h.scratch))
	h.count++
}

// verify returns an error if the added records do not match the hash and count in head.
func (h *stateHasher) verify(head Head) error {
	hash := h.hash
	if len(head.Meta) > 0 {
		h.scratch = append(append(h.scratch[:0], MetaKey), head.Meta...)
		hash = hash.Plus(session.Digest(h.scratch))
	}
	if hash != head.Hash || h.count != head.Count {
		return fmt.Errorf("state hash mismatch: computed %s over %d records, expected %s over %d",
			hash, h.count, head.Hash, head.Count)
	}
	return nil
}
