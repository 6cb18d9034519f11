package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/lockd/lockd/raft"
)

const (
	magic         = "lockdwal"
	formatVersion = 1

	segmentSuffix     = ".wal"
	spareSuffix       = ".spare"
	corruptMarkerName = "RETIRED"

	// headerPageBytes is the unit of a segment header's size. Most headers fit in one page.
	headerPageBytes   = 4096
	maxHeaderBytes    = 32 * headerPageBytes
	hardStateBytes    = 24
	boundaryBytes     = 24 // excluding the configuration data
	maxConfigBytes    = 96 << 10
	recordHeaderBytes = 24
	recordAlign       = 8
	// entryGroupBytes is the payload size at which further entries go into a new record.
	entryGroupBytes = 64 << 10
	maxPayloadBytes = entryGroupBytes + raft.EntryHeaderBytes + raft.MaxDataBytes
	sealBytes       = recordHeaderBytes + 8
	// maxSegmentBytes ensures that offsets within a segment fit in 32 bits.
	maxSegmentBytes = 1 << 31
	maxBatchBytes   = maxSegmentBytes - maxHeaderBytes - sealBytes
)

// Field offsets and flags of a segment header.
const (
	headerVersionOffset        = 8
	headerChecksumOffset       = 12
	headerLengthOffset         = 16
	headerClusterOffset        = 24
	headerNodeOffset           = 40
	headerIncarnationOffset    = 48
	headerNumberOffset         = 56
	headerPrevBatchOffset      = 64
	headerHardStateOffset      = 72
	headerFlagsOffset          = 96
	headerBaseLengthOffset     = 104
	headerBaseOffset           = 108
	headerFlagStartsLog        = 1
	headerFlagFirstBatchSynced = 2
)

// Field offsets and flags of a record header.
const (
	recordChecksumOffset       = 4
	recordBatchOffset          = 8
	recordKindOffset           = 16
	recordFlagsOffset          = 17
	recordHeaderChecksumOffset = 20
	recordFlagLast             = 1
)

// Record kinds.
const (
	kindHardState = 1
	kindTruncate  = 2
	kindEntries   = 3
	kindSeal      = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Identity identifies the node that owns a log. It is stored in every segment header.
type Identity struct {
	Cluster [16]byte
	Peer    raft.PeerID
}

func (id Identity) String() string { return fmt.Sprintf("node %v of cluster %x", id.Peer, id.Cluster) }

// header is a decoded segment header.
type header struct {
	identity  Identity
	number    uint64
	prevBatch uint64   // last batch before this segment
	base      boundary // last entry before this segment
	hard      raft.HardState
	// startsLog reports that the log starts in this segment, so older segments are obsolete.
	startsLog bool
	// firstBatchSynced reports whether the first batch was synced before the file got its segment
	// name. Such a batch cannot be torn.
	firstBatchSynced bool
}

var (
	errHeaderChecksum = errors.New("segment header checksum mismatch")
	errBadMagic       = errors.New("invalid magic number in segment header")
)

func segmentName(number uint64) string { return fmt.Sprintf("%016x%s", number, segmentSuffix) }

func spareName(serial uint64) string { return fmt.Sprintf("%016x%s", serial, spareSuffix) }

// length returns the size of the encoded header, which is also the offset of the first record.
func (h header) length() int64 {
	n := headerBaseOffset + boundaryBytes + len(h.base.config.data)
	return int64((n + headerPageBytes - 1) / headerPageBytes * headerPageBytes)
}

func (h header) encode() []byte {
	b := make([]byte, h.length())
	copy(b, magic)
	le := binary.LittleEndian
	le.PutUint32(b[headerVersionOffset:], formatVersion)
	le.PutUint32(b[headerLengthOffset:], uint32(len(b)))
	copy(b[headerClusterOffset:], h.identity.Cluster[:])
	le.PutUint64(b[headerNodeOffset:], uint64(h.identity.Peer.Node))
	le.PutUint64(b[headerIncarnationOffset:], h.identity.Peer.Incarnation)
	le.PutUint64(b[headerNumberOffset:], h.number)
	le.PutUint64(b[headerPrevBatchOffset:], h.prevBatch)
	appendHardState(b[:headerHardStateOffset], h.hard)
	var flags uint64
	if h.startsLog {
		flags |= headerFlagStartsLog
	}
	if h.firstBatchSynced {
		flags |= headerFlagFirstBatchSynced
	}
	le.PutUint64(b[headerFlagsOffset:], flags)
	le.PutUint32(b[headerBaseLengthOffset:], uint32(boundaryBytes+len(h.base.config.data)))
	appendBoundary(b[:headerBaseOffset], h.base)
	le.PutUint32(b[headerChecksumOffset:], headerChecksum(b))
	return b
}

// headerLength returns the length of a header, given its first page.
func headerLength(b []byte) (int64, error) {
	n := int64(binary.LittleEndian.Uint32(b[headerLengthOffset:]))
	if n < headerPageBytes || n > maxHeaderBytes || n%headerPageBytes != 0 {
		return 0, errHeaderChecksum
	}
	return n, nil
}

// decodeHeader decodes a segment header. The length of b must equal the header's length field.
//
// All future format versions must keep the length and checksum fields at their offsets, so that an
// unknown version can be distinguished from corruption.
func decodeHeader(b []byte) (header, error) {
	le := binary.LittleEndian
	if headerChecksum(b) != le.Uint32(b[headerChecksumOffset:]) {
		return header{}, errHeaderChecksum
	}
	if string(b[:len(magic)]) != magic {
		return header{}, errBadMagic
	}
	if v := le.Uint32(b[headerVersionOffset:]); v != formatVersion {
		return header{}, fmt.Errorf("%w %d (this build supports version %d)", ErrVersion, v, formatVersion)
	}
	n := int64(le.Uint32(b[headerBaseLengthOffset:]))
	if n < boundaryBytes || n > int64(len(b)-headerBaseOffset) {
		return header{}, fmt.Errorf("invalid base boundary length %d in segment header", n)
	}
	flags := le.Uint64(b[headerFlagsOffset:])
	h := header{
		identity: Identity{
			Peer: raft.PeerID{
				Node:        raft.NodeID(le.Uint64(b[headerNodeOffset:])),
				Incarnation: le.Uint64(b[headerIncarnationOffset:]),
			},
		},
		number:           le.Uint64(b[headerNumberOffset:]),
		prevBatch:        le.Uint64(b[headerPrevBatchOffset:]),
		hard:             decodeHardState(b[headerHardStateOffset:]),
		startsLog:        flags&headerFlagStartsLog != 0,
		firstBatchSynced: flags&headerFlagFirstBatchSynced != 0,
		base:             decodeBoundary(b[headerBaseOffset : headerBaseOffset+n]),
	}
	copy(h.identity.Cluster[:], b[headerClusterOffset:])
	if h.length() != int64(len(b)) {
		return header{}, fmt.Errorf("segment header is %d bytes, expected %d", len(b), h.length())
	}
	return h, nil
}

func headerChecksum(b []byte) uint32 {
	sum := crc32.Update(0, castagnoli, b[:headerChecksumOffset])
	return crc32.Update(sum, castagnoli, b[headerChecksumOffset+4:])
}

// seed returns the initial value for the checksums of the segment's records.
func (h header) seed() uint32 {
	var b [40]byte
	copy(b[:], h.identity.Cluster[:])
	binary.LittleEndian.PutUint64(b[16:], uint64(h.identity.Peer.Node))
	binary.LittleEndian.PutUint64(b[24:], h.identity.Peer.Incarnation)
	binary.LittleEndian.PutUint64(b[32:], h.number)
	return crc32.Checksum(b[:], castagnoli)
}

func appendBoundary(b []byte, bound boundary) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(bound.Index))
	b = binary.LittleEndian.AppendUint64(b, uint64(bound.Term))
	b = binary.LittleEndian.AppendUint64(b, uint64(bound.config.index))
	return append(b, bound.config.data...)
}

// decodeBoundary is the inverse of appendBoundary. b must contain exactly one boundary and be at
// least boundaryBytes long.
func decodeBoundary(b []byte) boundary {
	le := binary.LittleEndian
	return boundary{
		Index: raft.Index(le.Uint64(b)), Term: raft.Term(le.Uint64(b[8:])),
		config: config{raft.Index(le.Uint64(b[16:])), bytes.Clone(b[boundaryBytes:])},
	}
}

func appendHardState(b []byte, h raft.HardState) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(h.Term))
	b = binary.LittleEndian.AppendUint64(b, uint64(h.Vote.Node))
	return binary.LittleEndian.AppendUint64(b, h.Vote.Incarnation)
}

func decodeHardState(b []byte) raft.HardState {
	le := binary.LittleEndian
	return raft.HardState{
		Term: raft.Term(le.Uint64(b)),
		Vote: raft.PeerID{Node: raft.NodeID(le.Uint64(b[8:])), Incarnation: le.Uint64(b[16:])},
	}
}
