package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

const (
	headVersion       = 1
	headFixedBytes    = 34
	headChecksumBytes = 4
	flagInstalled     = 1

	// maxHeadBytes is large enough for a head with the largest configuration and meta record.
	maxHeadBytes = 256 << 10
)

// headKey is the Badger key under which the head is stored.
var headKey = []byte{0}

var errBadHead = errors.New("checkpoint: invalid header")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (h Head) validate() error {
	if err := h.Config.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if h.Count < 0 {
		return fmt.Errorf("%w: negative record count %d", ErrInvalid, h.Count)
	}
	if len(h.Meta) > MaxMetaBytes {
		return fmt.Errorf("%w: meta record is %d bytes (maximum: %d)", ErrTooLarge, len(h.Meta), MaxMetaBytes)
	}
	return nil
}

// encode returns the encoding of h that is used in both stores and snapshots.
func (h Head) encode(installed bool) []byte {
	snapshotMeta := h.AppendBinary(nil)
	flags := byte(0)
	if installed {
		flags = flagInstalled
	}
	b := append(make([]byte, 0, headFixedBytes+len(snapshotMeta)+len(h.Meta)+headChecksumBytes), headVersion, flags)
	b = binary.LittleEndian.AppendUint64(b, h.Hash[0])
	b = binary.LittleEndian.AppendUint64(b, h.Hash[1])
	b = binary.LittleEndian.AppendUint64(b, uint64(h.Count))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(snapshotMeta)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(h.Meta)))
	b = append(append(b, snapshotMeta...), h.Meta...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeHead is the inverse of encode. All future format versions must keep the version first and
// the checksum last, so that an unknown version can be distinguished from corruption.
func decodeHead(b []byte) (h Head, err error) {
	if len(b) < headFixedBytes+headChecksumBytes {
		return Head{}, fmt.Errorf("%w: too short (%d bytes)", errBadHead, len(b))
	}
	body, sum := b[:len(b)-headChecksumBytes], binary.LittleEndian.Uint32(b[len(b)-headChecksumBytes:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return Head{}, fmt.Errorf("%w: checksum mismatch: computed %08x, stored %08x", errBadHead, got, sum)
	}
	if body[0] != headVersion {
		return Head{}, fmt.Errorf(
			"%w: found version %d, but this build supports version %d; use the lockd version that wrote it",
			ErrVersion, body[0], headVersion)
	}
	count := binary.LittleEndian.Uint64(body[18:])
	snapshotMetaLen := uint64(binary.LittleEndian.Uint32(body[26:]))
	metaLen := uint64(binary.LittleEndian.Uint32(body[30:]))
	if body[1]&^flagInstalled != 0 || count > math.MaxInt32 ||
		uint64(len(body)) != headFixedBytes+snapshotMetaLen+metaLen {
		return Head{}, fmt.Errorf("%w: inconsistent fields: flags %d, record count %d, section lengths %d and %d",
			errBadHead, body[1], count, snapshotMetaLen, metaLen)
	}
	if h.SnapshotMeta, err = raft.DecodeSnapshotMeta(
		body[headFixedBytes : headFixedBytes+snapshotMetaLen],
	); err != nil {
		return Head{}, fmt.Errorf("%w: %w", errBadHead, err)
	}
	h.Installed = body[1]&flagInstalled != 0
	h.Hash = session.Hash{binary.LittleEndian.Uint64(body[2:]), binary.LittleEndian.Uint64(body[10:])}
	h.Count, h.Meta = int(count), append([]byte(nil), body[headFixedBytes+snapshotMetaLen:]...)
	if h.Index == 0 {
		return Head{}, fmt.Errorf("%w: log index is zero", errBadHead)
	}
	return h, h.validate()
}
