package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/lockd/lockd/raft"
)

// maxRetainedBytes is the largest buffer that a batch retains for reuse.
const maxRetainedBytes = 4 << 20

// batch encodes the records of one Write into a reusable buffer.
type batch struct {
	buf []byte
	// offsets contains the offset of each entry in buf.
	offsets     []uint32
	recordStart int // offset of the current record in buf
}

func (b *batch) reset() {
	if cap(b.buf) > maxRetainedBytes {
		b.buf, b.offsets = nil, nil
	}
	b.buf, b.offsets = b.buf[:0], b.offsets[:0]
}

// encode appends the records for ws and updates state accordingly. The caller must have handled any
// resets in ws. Checksums depend on the segment, so they are set later by finish.
func (b *batch) encode(ws []raft.Write, state *logState) error {
	for i := range ws {
		w := &ws[i]
		if w.Hard != (raft.HardState{}) {
			state.hard = w.Hard
			b.startRecord(kindHardState)
			b.buf = appendHardState(b.buf, state.hard)
			b.endRecord()
		}
		if from := w.TruncateFrom; from != 0 && from != state.last+1 {
			if from <= state.base.Index || from > state.last {
				return fmt.Errorf("wal: cannot truncate from index %d: log range is [%d, %d]",
					from, state.base.Index+1, state.last)
			}
			state.truncate(from)
			b.startRecord(kindTruncate)
			b.buf = appendBoundary(b.buf, state.end())
			b.endRecord()
		}
		if err := b.appendEntries(w.Entries, state); err != nil {
			return err
		}
	}
	if len(b.buf) > maxBatchBytes {
		return fmt.Errorf("wal: batch size %d exceeds the maximum of %d bytes", len(b.buf), maxBatchBytes)
	}
	return nil
}

func (b *batch) appendEntries(entries []raft.Entry, state *logState) error {
	if len(entries) == 0 {
		return nil
	}
	b.startRecord(kindEntries)
	for _, e := range entries {
		if e.Size() == 0 || e.Size() > raft.EntryHeaderBytes+raft.MaxDataBytes {
			return errors.New("wal: entry is empty or too large")
		}
		if err := state.append(e); err != nil {
			return fmt.Errorf("wal: %w", err)
		}
		if len(b.buf)-b.recordStart >= recordHeaderBytes+entryGroupBytes {
			b.endRecord()
			b.startRecord(kindEntries)
		}
		b.offsets = append(b.offsets, uint32(len(b.buf)))
		b.buf = append(b.buf, e.Bytes()...)
	}
	b.endRecord()
	return nil
}

func (b *batch) startRecord(kind byte) {
	b.recordStart = len(b.buf)
	var head [recordHeaderBytes]byte
	head[recordKindOffset] = kind
	b.buf = append(b.buf, head[:]...)
}

func (b *batch) endRecord() {
	binary.LittleEndian.PutUint32(b.buf[b.recordStart:], uint32(len(b.buf)-b.recordStart-recordHeaderBytes))
	for len(b.buf)%recordAlign != 0 {
		b.buf = append(b.buf, 0)
	}
}

// finish sets the batch number and the checksums in every record.
func (b *batch) finish(seed uint32, number uint64) {
	for rest := b.buf; len(rest) > 0; {
		size := align(recordHeaderBytes + int64(binary.LittleEndian.Uint32(rest)))
		finishRecord(rest[:size], seed, number, size == int64(len(rest)))
		rest = rest[size:]
	}
}

func finishRecord(rec []byte, seed uint32, number uint64, isLast bool) {
	le := binary.LittleEndian
	payload := rec[recordHeaderBytes : recordHeaderBytes+le.Uint32(rec)]
	le.PutUint32(rec[recordChecksumOffset:], crc32.Update(seed, castagnoli, payload))
	le.PutUint64(rec[recordBatchOffset:], number)
	if isLast {
		rec[recordFlagsOffset] = recordFlagLast
	}
	le.PutUint32(rec[recordHeaderChecksumOffset:], crc32.Update(seed, castagnoli, rec[:recordHeaderChecksumOffset]))
}

// sealRecord returns the record that closes a segment. number is the batch number of the record,
// and next is the number of the next segment.
func sealRecord(seed uint32, number, next uint64) []byte {
	rec := make([]byte, sealBytes)
	binary.LittleEndian.PutUint32(rec, sealBytes-recordHeaderBytes)
	rec[recordKindOffset] = kindSeal
	binary.LittleEndian.PutUint64(rec[recordHeaderBytes:], next)
	finishRecord(rec, seed, number, true)
	return rec
}

func align(n int64) int64 { return (n + recordAlign - 1) &^ (recordAlign - 1) }
