package checkpoint

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// ErrBadStream is wrapped by errors for a snapshot stream that is invalid or incomplete.
var ErrBadStream = errors.New("checkpoint: invalid snapshot stream")

// streamReader decodes and verifies a snapshot stream. It buffers one block at a time.
type streamReader struct {
	src       io.Reader
	head      Head
	checksum  uint32 // checksum of all bytes read so far
	hasher    stateHasher
	prevKey   []byte // previous key
	block     []byte
	numBlocks int // number of blocks read
}

func newStreamReader(src io.Reader) (*streamReader, error) {
	r := &streamReader{src: src}
	preamble, err := r.readBytes(preambleBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: read preamble: %w", ErrBadStream, err)
	}
	if string(preamble[:len(streamMagic)]) != streamMagic {
		return nil, fmt.Errorf("%w: unrecognized magic number %q", ErrBadStream, preamble[:len(streamMagic)])
	}
	if v := binary.LittleEndian.Uint32(preamble[len(streamMagic):]); v != streamVersion {
		return nil, fmt.Errorf("%w: %w: found version %d, but this build supports version %d",
			ErrBadStream, ErrVersion, v, streamVersion)
	}
	n := binary.LittleEndian.Uint32(preamble[len(streamMagic)+4:])
	if n > maxHeadBytes {
		return nil, fmt.Errorf("%w: header is %d bytes (maximum: %d)", ErrBadStream, n, maxHeadBytes)
	}
	head, err := r.readBytes(int(n))
	if err == nil {
		r.head, err = decodeHead(head)
	}
	if err == nil && r.head.Installed {
		err = fmt.Errorf("%w: installed flag is set", errBadHead)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadStream, err)
	}
	return r, nil
}

// readBytes reads exactly n bytes. The result is valid until the next call.
func (r *streamReader) readBytes(n int) ([]byte, error) {
	if cap(r.block) < n {
		r.block = make([]byte, n)
	}
	b := r.block[:n]
	if _, err := io.ReadFull(r.src, b); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	r.checksum = crc32.Update(r.checksum, castagnoli, b)
	return b, nil
}

// readRecords reads the rest of the stream and calls add for each record. A record is valid only
// during the call. The records form a verified state only if readRecords returns nil. An error from
// add is returned unwrapped.
func (r *streamReader) readRecords(add func(Record) error) error {
	var addErr error
	for {
		more, err := r.readBlock(func(record Record) error {
			addErr = add(record)
			return addErr
		})
		if addErr != nil {
			return addErr
		}
		if err != nil {
			return fmt.Errorf("%w: block %d: %w", ErrBadStream, r.numBlocks, err)
		}
		if !more {
			return nil
		}
		r.numBlocks++
	}
}

func (r *streamReader) readBlock(add func(Record) error) (more bool, err error) {
	b, err := r.readBytes(4)
	if err != nil {
		return false, err
	}
	n := binary.LittleEndian.Uint32(b)
	if n == 0 {
		return false, r.readFooter()
	}
	if n > maxBlockBytes {
		return false, fmt.Errorf("size of %d bytes exceeds the maximum of %d", n, maxBlockBytes)
	}
	if b, err = r.readBytes(4); err != nil {
		return false, err
	}
	sum := binary.LittleEndian.Uint32(b)
	if b, err = r.readBytes(int(n)); err != nil {
		return false, err
	}
	if got := crc32.Checksum(b, castagnoli); got != sum {
		return false, fmt.Errorf("checksum mismatch: computed %08x, stored %08x", got, sum)
	}
	for len(b) > 0 {
		var record Record
		if record, b, err = cutRecord(b); err != nil {
			return false, err
		}
		if bytes.Compare(record.Key, r.prevKey) <= 0 {
			return false, fmt.Errorf("key %q is out of order after %q", record.Key, r.prevKey)
		}
		r.prevKey = append(r.prevKey[:0], record.Key...)
		r.hasher.add(record)
		if err := add(record); err != nil {
			return false, err
		}
	}
	return true, nil
}

func cutRecord(b []byte) (r Record, rest []byte, err error) {
	keyLen, n := binary.Uvarint(b)
	if n <= 0 {
		return Record{}, nil, errors.New("truncated key length")
	}
	valueLen, m := binary.Uvarint(b[n:])
	b = b[n+max(m, 0):]
	if m <= 0 || keyLen > uint64(len(b)) || valueLen > uint64(len(b))-keyLen {
		return Record{}, nil, fmt.Errorf("key length %d and value length %d do not fit in the remaining %d bytes",
			keyLen, valueLen, len(b))
	}
	end := keyLen + valueLen
	r = Record{Key: b[:keyLen:keyLen], Value: b[keyLen:end:end]}
	return r, b[end:], r.validate()
}

func (r *streamReader) readFooter() error {
	b, err := r.readBytes(8)
	if err != nil {
		return fmt.Errorf("footer: %w", err)
	}
	count, computed := binary.LittleEndian.Uint64(b), r.checksum
	if b, err = r.readBytes(4); err != nil {
		return fmt.Errorf("footer: %w", err)
	}
	if sum := binary.LittleEndian.Uint32(b); sum != computed {
		return fmt.Errorf("footer: stream checksum mismatch: computed %08x, stored %08x", computed, sum)
	}
	if count != uint64(r.hasher.count) {
		return fmt.Errorf("footer: read %d records, expected %d", r.hasher.count, count)
	}
	switch _, err := io.ReadFull(r.src, r.block[:1]); err {
	case io.EOF:
		return r.hasher.verify(r.head)
	case nil:
		return errors.New("unexpected data after the footer")
	default:
		return fmt.Errorf("read past the footer: %w", err)
	}
}

// Verify reads and verifies a complete snapshot stream and returns its head. Any error wraps
// [ErrBadStream].
func Verify(r io.Reader) (Head, error) {
	return ReadStream(r, func(Head) error { return nil }, func(Record) error { return nil })
}

// ReadStream reads and verifies a complete snapshot stream. It calls onHead with the head, and then
// calls add for each record in key order. add must not retain the record's slices. The records form
// a verified state only if ReadStream succeeds.
//
// Errors from onHead and add are returned unwrapped. All other errors wrap [ErrBadStream].
func ReadStream(r io.Reader, onHead func(Head) error, add func(Record) error) (Head, error) {
	s, err := newStreamReader(r)
	if err != nil {
		return Head{}, err
	}
	if err := onHead(s.head); err != nil {
		return s.head, err
	}
	return s.head, s.readRecords(add)
}
