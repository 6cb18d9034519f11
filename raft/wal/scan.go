package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

const windowBytes = 256 << 10 // minimum size of a buffered read

// record is a complete record with valid checksums.
type record struct {
	offset    int64 // offset of the record in the segment
	batch     uint64
	kind      byte
	endsBatch bool   // last record of its batch
	payload   []byte // valid until the next call to the scanner
}

// scanner reads the records of a segment sequentially, using a bounded amount of memory.
type scanner struct {
	file   io.ReaderAt
	seed   uint32
	size   int64
	offset int64 // offset of the next record

	buf       []byte // buffered part of the file
	bufOffset int64  // offset of buf in the file
}

func newScanner(s *segment) *scanner {
	return &scanner{file: s.file, seed: s.checksumSeed, size: s.size, offset: s.length()}
}

// recordError describes a missing or invalid record. The caller decides whether it indicates the
// end of the log, a torn tail or corruption.
type recordError string

func (e recordError) Error() string { return string(e) }

// next returns the next record. The error is either a recordError or an I/O error.
func (s *scanner) next() (record, error) {
	if s.offset+recordHeaderBytes > s.size {
		return record{}, recordError("unexpected end of segment")
	}
	head, err := s.window(s.offset, recordHeaderBytes)
	if err != nil {
		return record{}, err
	}
	size, err := checkRecordHeader(head, s.seed)
	if err != nil {
		return record{}, err
	}
	if s.offset+recordHeaderBytes+size > s.size {
		return record{}, recordError("record extends past the end of the segment")
	}
	raw, err := s.window(s.offset, recordHeaderBytes+size)
	if err != nil {
		return record{}, err
	}
	payload := raw[recordHeaderBytes:]
	if crc32.Update(s.seed, castagnoli, payload) != binary.LittleEndian.Uint32(raw[recordChecksumOffset:]) {
		return record{}, recordError("record checksum mismatch")
	}
	r := record{
		offset:    s.offset,
		batch:     binary.LittleEndian.Uint64(raw[recordBatchOffset:]),
		kind:      raw[recordKindOffset],
		endsBatch: raw[recordFlagsOffset]&recordFlagLast != 0,
		payload:   payload,
	}
	s.offset += align(recordHeaderBytes + size)
	return r, nil
}

// checkRecordHeader validates a record header and returns the payload length.
func checkRecordHeader(head []byte, seed uint32) (int64, error) {
	size := binary.LittleEndian.Uint32(head)
	if size == 0 || size > maxPayloadBytes {
		return 0, recordError("missing record or invalid record length")
	}
	want := binary.LittleEndian.Uint32(head[recordHeaderChecksumOffset:])
	if crc32.Update(seed, castagnoli, head[:recordHeaderChecksumOffset]) != want {
		return 0, recordError("record header checksum mismatch")
	}
	return int64(size), nil
}

// highestBatch searches the rest of the segment for valid record headers and returns their highest
// batch number, or 0 if there are none.
func (s *scanner) highestBatch() (uint64, error) {
	var maxBatch uint64
	for offset := s.offset; offset+recordHeaderBytes <= s.size; {
		n := min(s.size-offset, windowBytes)
		part, err := s.window(offset, n)
		if err != nil {
			return 0, err
		}
		for ; len(part) >= recordHeaderBytes; part, offset = part[recordAlign:], offset+recordAlign {
			if binary.LittleEndian.Uint64(part) == 0 {
				continue
			}
			if _, err := checkRecordHeader(part, s.seed); err == nil {
				maxBatch = max(maxBatch, binary.LittleEndian.Uint64(part[recordBatchOffset:]))
			}
		}
	}
	return maxBatch, nil
}

// window returns n bytes of the file, starting at offset. They are valid until the next call.
func (s *scanner) window(offset, n int64) ([]byte, error) {
	if offset < s.bufOffset || offset+n > s.bufOffset+int64(len(s.buf)) {
		size := min(max(n, windowBytes), s.size-offset)
		if int64(cap(s.buf)) < size {
			s.buf = make([]byte, size)
		}
		s.buf, s.bufOffset = s.buf[:size], offset
		if n, err := s.file.ReadAt(s.buf, offset); n < len(s.buf) {
			s.buf = s.buf[:0]
			return nil, fmt.Errorf("read at byte %d: %w", offset, err)
		}
	}
	return s.buf[offset-s.bufOffset:][:n], nil
}

// tail describes the end of the log's last segment.
type tail struct {
	batch uint64 // number of the last complete batch
	start int64  // start offset of that batch
	end   int64  // end offset of that batch
	torn  bool   // an incomplete batch follows
}

// findTail finds the end of the log in its last segment, s. It returns a CorruptError if an invalid
// record cannot be explained by a torn write.
func findTail(s *segment) (tail, error) {
	scan := newScanner(s)
	t := tail{batch: s.prevBatch, start: scan.offset, end: scan.offset}
	batch := s.prevBatch
	complete := true
	start := scan.offset
	var recordErr recordError
	for recordErr == "" {
		r, err := scan.nextInSequence(batch, complete)
		if e, ok := errors.AsType[recordError](err); ok {
			recordErr = e
			continue
		}
		if err != nil {
			return tail{}, err
		}
		if r.kind == kindSeal {
			return tail{}, &CorruptError{s.name(), r.offset, "next segment is missing"}
		}
		if complete {
			start = r.offset
		}
		batch, complete = r.batch, r.endsBatch
		if complete {
			t = tail{batch: batch, start: start, end: scan.offset}
		}
	}
	maxBatch, err := scan.highestBatch()
	if err != nil {
		return tail{}, err
	}
	// A batch is written only after the previous one is durable. Therefore every batch before the
	// highest one found must be complete.
	lastSyncedBatch := s.prevBatch
	if s.firstBatchSynced {
		lastSyncedBatch++
	}
	if maxBatch > 0 {
		lastSyncedBatch = max(lastSyncedBatch, maxBatch-1)
	}
	if t.batch < lastSyncedBatch {
		return tail{}, &CorruptError{
			s.name(),
			scan.offset,
			fmt.Sprintf("%s in batch %d, which was already synced", recordErr, t.batch+1),
		}
	}
	t.torn = maxBatch > 0 || !complete
	return t, nil
}

// nextInSequence returns the next record. The record must belong to batch or, if that batch is
// complete, to the following batch.
func (s *scanner) nextInSequence(batch uint64, complete bool) (record, error) {
	if complete {
		batch++
	}
	r, err := s.next()
	if err == nil && r.batch != batch {
		s.offset = r.offset
		return record{}, recordError(fmt.Sprintf("record belongs to batch %d, expected %d", r.batch, batch))
	}
	return r, err
}
