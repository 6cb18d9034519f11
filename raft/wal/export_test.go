package wal

import (
	"encoding/binary"
	"os"
)

// FixHeaderChecksum recomputes the checksum of the segment header b in place and returns b.
func FixHeaderChecksum(b []byte) []byte {
	binary.LittleEndian.PutUint32(b[headerChecksumOffset:], headerChecksum(b))
	return b
}

// FixChecksums recomputes the checksums of the header and all records of the segment b in place. It
// stops at the first malformed structure.
func FixChecksums(b []byte) {
	if len(b) < headerPageBytes {
		return
	}
	n, err := headerLength(b)
	if err != nil || n > int64(len(b)) {
		return
	}
	FixHeaderChecksum(b[:n])
	h, err := decodeHeader(b[:n])
	if err != nil {
		return
	}
	for b = b[n:]; len(b) >= recordHeaderBytes; {
		size := align(recordHeaderBytes + int64(binary.LittleEndian.Uint32(b)))
		if size == recordHeaderBytes || size > int64(len(b)) {
			return
		}
		number, flags := binary.LittleEndian.Uint64(b[recordBatchOffset:]), b[recordFlagsOffset]
		finishRecord(b[:size], h.seed(), number, flags&recordFlagLast != 0)
		b = b[size:]
	}
}

// Handle returns the file that holds the directory lock.
func (d *Dir) Handle() *os.File { return d.handle }
