package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// SnapshotMeta describes a state of the state machine: the last entry applied to it, and the
// configuration in effect at that entry.
type SnapshotMeta struct {
	Position
	Config Config
	// Installed reports that the state was installed from a snapshot and no entry has been applied
	// since, so the log may end before it. The field is local to a node and is not encoded.
	Installed bool
}

const snapshotMetaVersion = 1

// ErrBadSnapshotMeta is wrapped by errors from DecodeSnapshotMeta.
var ErrBadSnapshotMeta = errors.New("raft: bad snapshot metadata")

// AppendBinary appends the encoding of m to b.
func (m SnapshotMeta) AppendBinary(b []byte) []byte {
	b = append(b, snapshotMetaVersion)
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Index))
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Term))
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Config.Index))
	return m.Config.AppendBinary(b)
}

// DecodeSnapshotMeta decodes the output of SnapshotMeta.AppendBinary. It rejects trailing bytes.
// Errors wrap ErrBadSnapshotMeta.
func DecodeSnapshotMeta(b []byte) (SnapshotMeta, error) {
	const headerSize = 1 + 8 + 8 + 8
	if len(b) < headerSize || b[0] != snapshotMetaVersion {
		return SnapshotMeta{}, fmt.Errorf("%w: truncated (%d bytes) or not version %d",
			ErrBadSnapshotMeta, len(b), snapshotMetaVersion)
	}
	config, err := DecodeConfig(Index(binary.LittleEndian.Uint64(b[17:])), b[headerSize:])
	if err != nil {
		return SnapshotMeta{}, fmt.Errorf("%w: %w", ErrBadSnapshotMeta, err)
	}
	pos := Position{Index(binary.LittleEndian.Uint64(b[1:])), Term(binary.LittleEndian.Uint64(b[9:]))}
	return SnapshotMeta{Position: pos, Config: config}, nil
}
