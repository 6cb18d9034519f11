package checkpoint

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/lockd/lockd/raft"
)

const (
	streamMagic      = "lockdsnp"
	streamVersion    = 1
	preambleBytes    = len(streamMagic) + 4 + 4
	blockBytes       = 64 << 10
	blockHeaderBytes = 8
	footerBytes      = 4 + 8 + 4

	// maxBlockBytes is the size of an almost full block plus one record of the maximum size.
	maxBlockBytes = blockBytes + MaxKeyBytes + MaxValueBytes + 2*binary.MaxVarintLen32
)

// recordSource iterates over a consistent view of the records in key order. A record is valid until
// the next call to next.
type recordSource interface {
	next() (r Record, ok bool, err error)
	close()
}

// stream is a raft.Snapshot that encodes the records of a recordSource on demand, one block at a
// time.
type stream struct {
	head       Head
	src        recordSource
	out        []byte // encoded data; out[offset:] is unread
	offset     int
	checksum   uint32
	numRecords uint64
	done       bool // the footer has been appended to out
	err        error
}

func newStream(head Head, src recordSource) *stream {
	s := &stream{head: head, src: src}
	encoded := head.encode(false)
	s.out = append(s.out, streamMagic...)
	s.out = binary.LittleEndian.AppendUint32(s.out, streamVersion)
	s.out = binary.LittleEndian.AppendUint32(s.out, uint32(len(encoded)))
	s.out = append(s.out, encoded...)
	s.checksum = crc32.Checksum(s.out, castagnoli)
	return s
}

// Mark implements raft.Snapshot.
func (s *stream) Mark() raft.SnapshotMeta {
	m := s.head.SnapshotMeta
	m.Installed = false
	return m
}

// Read implements io.Reader.
func (s *stream) Read(p []byte) (int, error) {
	for s.offset == len(s.out) {
		if s.err == nil && s.done {
			s.err = io.EOF
		}
		if s.err != nil {
			return 0, s.err
		}
		s.encodeBlock()
	}
	n := copy(p, s.out[s.offset:])
	s.offset += n
	return n, nil
}

// encodeBlock encodes the next block into s.out, followed by the footer after the last record.
func (s *stream) encodeBlock() {
	s.out, s.offset = append(s.out[:0], make([]byte, blockHeaderBytes)...), 0
	for len(s.out) < blockHeaderBytes+blockBytes {
		r, ok, err := s.src.next()
		if err != nil {
			s.err, s.out = err, s.out[:0]
			return
		}
		if !ok {
			s.done = true
			break
		}
		s.out = binary.AppendUvarint(s.out, uint64(len(r.Key)))
		s.out = binary.AppendUvarint(s.out, uint64(len(r.Value)))
		s.out = append(append(s.out, r.Key...), r.Value...)
		s.numRecords++
	}
	if body := s.out[blockHeaderBytes:]; len(body) > 0 {
		binary.LittleEndian.PutUint32(s.out, uint32(len(body)))
		binary.LittleEndian.PutUint32(s.out[4:], crc32.Checksum(body, castagnoli))
	} else {
		s.out = s.out[:0]
	}
	if s.done {
		s.out = binary.LittleEndian.AppendUint64(append(s.out, 0, 0, 0, 0), s.numRecords)
	}
	s.checksum = crc32.Update(s.checksum, castagnoli, s.out)
	if s.done {
		s.out = binary.LittleEndian.AppendUint32(s.out, s.checksum)
	}
}

// close closes the source. Later reads return ErrClosed.
func (s *stream) close() {
	s.err = ErrClosed
	s.offset = 0
	s.out = nil
	s.src.close()
}
