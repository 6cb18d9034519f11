package historystore

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"time"
)

// An encoded frame consists of the following fields. Fixed-size integers are little-endian.
//
//	magic        4 bytes; the last is the format version
//	length       4 bytes; size of the fields after the checksum
//	checksum     4 bytes; CRC-32C of the fields after it
//	incarnation  16 bytes
//	index, clock uvarint each
//	from, to     8 bytes each
//	payload      records, or the epochs in a clock file
const (
	frameMagic       = "LKH\x01"
	frameHeaderBytes = 12
	// frameOverhead is an upper bound on the size of a frame without its payload.
	frameOverhead = frameHeaderBytes + 16 + 2*binary.MaxVarintLen64 + 16
)

// frame is the unit in which records are queued, written and verified.
type frame struct {
	// incarnation, index and clock identify the last log entry that the frame accounts for.
	incarnation [16]byte
	index       uint64
	clock       time.Duration
	// span is the period for which the frame contains every record of its tier. It is zero if there
	// is no such period.
	span    span
	payload []byte
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// encodedSize returns the number of bytes that appendFrame appends.
func (f *frame) encodedSize() int {
	var varints [2 * binary.MaxVarintLen64]byte
	unused := len(varints) - len(appendUvarints(varints[:0], f.index, uint64(f.clock)))
	return frameOverhead - unused + len(f.payload)
}

func appendFrame(b []byte, f *frame) []byte {
	start := len(b)
	b = appendInt64(append(b, frameMagic...), 0) // the length and the checksum are set below
	b = appendUvarints(append(b, f.incarnation[:]...), f.index, uint64(f.clock))
	b = append(appendInt64(appendInt64(b, f.span.from), f.span.to), f.payload...)
	body := b[start+frameHeaderBytes:]
	binary.LittleEndian.PutUint32(b[start+4:], uint32(len(body)))
	binary.LittleEndian.PutUint32(b[start+8:], checksum(body))
	return b
}

// decodeFrames returns the valid frames in data, and reports whether all of data was valid. The
// frames reference data.
//
// It skips a frame with a wrong checksum, but stops at an invalid header. Searching for the next
// header would be unsafe, because metadata from a client can imitate a frame.
func decodeFrames(data []byte) (frames []frame, intact bool) {
	intact = true
	for len(data) > 0 {
		if len(data) < frameHeaderBytes || !bytes.HasPrefix(data, []byte(frameMagic)) {
			return frames, false
		}
		length, sum := binary.LittleEndian.Uint32(data[4:]), binary.LittleEndian.Uint32(data[8:])
		data = data[frameHeaderBytes:]
		if uint64(length) > uint64(len(data)) {
			return frames, false
		}
		body := data[:length]
		data = data[length:]
		d := decoder{data: body}
		f := frame{incarnation: [16]byte(d.fixed(16)), index: d.uvarint(), clock: d.duration()}
		f.span = span{from: d.int64(), to: d.int64()}
		f.payload = d.data
		if d.failed || checksum(body) != sum {
			intact = false
			continue
		}
		frames = append(frames, f)
	}
	return frames, intact
}
