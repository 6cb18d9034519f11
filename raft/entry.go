package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Kind is the type of a log entry.
type Kind uint8

// The entry kinds. The values are part of the log format.
const (
	KindNoop    Kind = 1 // the first entry of a new leader; has no data
	KindCommand Kind = 2 // a command for the state machine
	KindConfig  Kind = 3 // a Config, which takes effect when it is appended
)

func (k Kind) String() string {
	switch k {
	case KindNoop:
		return "noop"
	case KindCommand:
		return "command"
	case KindConfig:
		return "config"
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

const (
	// EntryHeaderBytes is the encoded size of an entry with no data.
	EntryHeaderBytes = 4 + 4 + 8 + 8 + 1 + 1
	// MaxDataBytes is the maximum size of an entry's data.
	MaxDataBytes = 1 << 20

	entryVersion = 1
)

// Field offsets in an encoded entry. The layout is little-endian: total length (4 bytes), CRC-32C
// of the remaining bytes (4), index (8), term (8), version (1), kind (1), data.
//
// The leader encodes an entry once, and transports and logs carry the bytes unchanged. The checksum
// therefore protects the entry end to end, from the leader's memory to every disk.
const (
	entryChecksumOffset = 4
	entryIndexOffset    = 8
	entryTermOffset     = 16
	entryVersionOffset  = 24
	entryKindOffset     = 25
)

// Entry is an encoded log entry. Its bytes are shared and must not be modified. The zero Entry
// represents the absence of an entry.
type Entry struct{ frame []byte }

var (
	// ErrBadEntry is wrapped by all errors from ParseEntry.
	ErrBadEntry = errors.New("raft: bad entry")
	// ErrEntryVersion is wrapped in addition to ErrBadEntry if an entry is intact but has an
	// unsupported version. All future versions keep the checksum at the same offset.
	ErrEntryVersion = errors.New("unsupported entry version")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendEntry appends an encoded entry to b and returns the extended slice. The caller must ensure
// that data is no longer than MaxDataBytes.
func AppendEntry(b []byte, pos Position, kind Kind, data []byte) []byte {
	start := len(b)
	b = binary.LittleEndian.AppendUint32(b, uint32(EntryHeaderBytes+len(data)))
	b = append(b, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, uint64(pos.Index))
	b = binary.LittleEndian.AppendUint64(b, uint64(pos.Term))
	b = append(b, entryVersion, byte(kind))
	b = append(b, data...)
	frame := b[start:]
	binary.LittleEndian.PutUint32(frame[entryChecksumOffset:], crc32.Checksum(frame[entryIndexOffset:], castagnoli))
	return b
}

// NewEntry returns an entry in a newly allocated buffer.
func NewEntry(pos Position, kind Kind, data []byte) Entry {
	return Entry{AppendEntry(make([]byte, 0, EntryHeaderBytes+len(data)), pos, kind, data)}
}

// ParseEntry parses the entry at the start of b, verifies its checksum and returns the remaining
// bytes. The entry aliases b. Errors wrap ErrBadEntry.
func ParseEntry(b []byte) (e Entry, rest []byte, err error) {
	if len(b) < EntryHeaderBytes {
		return Entry{}, nil, fmt.Errorf("%w: got %d bytes, but the header needs %d",
			ErrBadEntry, len(b), EntryHeaderBytes)
	}
	n := binary.LittleEndian.Uint32(b)
	if n < EntryHeaderBytes || n > EntryHeaderBytes+MaxDataBytes {
		return Entry{}, nil, fmt.Errorf("%w: length %d is out of range [%d, %d]",
			ErrBadEntry, n, EntryHeaderBytes, EntryHeaderBytes+MaxDataBytes)
	}
	if uint64(n) > uint64(len(b)) {
		return Entry{}, nil, fmt.Errorf("%w: length %d exceeds the %d bytes available", ErrBadEntry, n, len(b))
	}
	frame := b[:n:n]
	checksum := binary.LittleEndian.Uint32(frame[entryChecksumOffset:])
	if got := crc32.Checksum(frame[entryIndexOffset:], castagnoli); got != checksum {
		return Entry{}, nil, fmt.Errorf("%w: checksum mismatch: stored %08x, computed %08x", ErrBadEntry, checksum, got)
	}
	if v := frame[entryVersionOffset]; v != entryVersion {
		return Entry{}, nil, fmt.Errorf("%w: %w: got version %d, want %d",
			ErrBadEntry, ErrEntryVersion, v, entryVersion)
	}
	e = Entry{frame}
	if k := e.Kind(); k < KindNoop || k > KindConfig {
		return Entry{}, nil, fmt.Errorf("%w: unknown %v", ErrBadEntry, k)
	}
	if e.Index() == 0 || e.Term() == 0 {
		return Entry{}, nil, fmt.Errorf("%w: index and term must not be zero (index %d, term %d)",
			ErrBadEntry, e.Index(), e.Term())
	}
	return e, b[n:], nil
}

// Index returns the entry's log index.
func (e Entry) Index() Index { return Index(binary.LittleEndian.Uint64(e.frame[entryIndexOffset:])) }

// Term returns the term of the leader that created the entry.
func (e Entry) Term() Term { return Term(binary.LittleEndian.Uint64(e.frame[entryTermOffset:])) }

// Position returns the entry's index and term.
func (e Entry) Position() Position { return Position{e.Index(), e.Term()} }

// Kind returns the entry's kind.
func (e Entry) Kind() Kind { return Kind(e.frame[entryKindOffset]) }

// Data returns the entry's payload. The caller must not modify it.
func (e Entry) Data() []byte { return e.frame[EntryHeaderBytes:] }

// Bytes returns the encoded entry, as it is sent and stored. The caller must not modify it.
func (e Entry) Bytes() []byte { return e.frame }

// Size returns the encoded size in bytes.
func (e Entry) Size() int { return len(e.frame) }

func (e Entry) String() string {
	if e.frame == nil {
		return "none"
	}
	return fmt.Sprintf("%d/%d %v %q", e.Index(), e.Term(), e.Kind(), e.Data())
}
