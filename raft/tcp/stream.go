package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/lockd/lockd/raft"
)

// A snapshot stream consists of a header frame, chunk frames and a footer frame. Keepalive frames
// may appear between them. All integers are little-endian. Session is the replication session; see
// raft.Append.
//
//	header  CRC32C of the rest (4), From (16), To (16), Term (8), Session (8), SnapshotMeta
//	chunk   CRC32C of the rest (4), offset (8), data (1 byte to 256 KiB)
//	footer  CRC32C of the rest (4), length of all data (8), CRC32C of all data (4)
//
// The receiver sends keepalive frames and one result frame. The result is 0 if the snapshot was
// accepted, and otherwise 1 followed by the text of the error.
const (
	maxChunkBytes    = 256 << 10
	chunkHeaderBytes = 4 + 8
	footerBytes      = 4 + 8 + 4
	maxHeaderBytes   = 1 << 20
	maxResultBytes   = 1 + 1024
)

// writeStream encodes r as a snapshot stream, with one Write per frame. Errors from r are wrapped
// with errSnapshotSource.
func writeStream(w io.Writer, header raft.SnapshotHeader, r io.Reader) error {
	if _, err := w.Write(appendHeader(nil, header)); err != nil {
		return err
	}
	var offset uint64
	var checksum uint32
	buf := make([]byte, frameHeaderBytes+chunkHeaderBytes+maxChunkBytes)
	data := buf[frameHeaderBytes+chunkHeaderBytes:]
	for {
		n, err := io.ReadFull(r, data)
		atEOF := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !atEOF {
			return fmt.Errorf("%w: at byte %d: %w", errSnapshotSource, offset+uint64(n), err)
		}
		if n > 0 {
			frame := buf[:frameHeaderBytes+chunkHeaderBytes+n]
			appendFrameHeader(frame[:0], frameChunk, chunkHeaderBytes+n)
			binary.LittleEndian.PutUint64(frame[frameHeaderBytes+4:], offset)
			setChecksum(frame)
			if _, err := w.Write(frame); err != nil {
				return err
			}
			offset += uint64(n)
			checksum = crc32.Update(checksum, castagnoli, data[:n])
		}
		if atEOF {
			break
		}
	}
	footer := appendFrameHeader(nil, frameFooter, footerBytes)
	footer = binary.LittleEndian.AppendUint64(append(footer, 0, 0, 0, 0), offset)
	footer = binary.LittleEndian.AppendUint32(footer, checksum)
	_, err := w.Write(setChecksum(footer))
	return err
}

// setChecksum stores the checksum of a frame's body in the first four bytes of the body.
func setChecksum(frame []byte) []byte {
	body := frame[frameHeaderBytes:]
	binary.LittleEndian.PutUint32(body, crc32.Checksum(body[4:], castagnoli))
	return frame
}

func hasValidChecksum(body []byte) bool {
	return len(body) >= 4 && binary.LittleEndian.Uint32(body) == crc32.Checksum(body[4:], castagnoli)
}

func appendHeader(b []byte, header raft.SnapshotHeader) []byte {
	body := appendUint64s(make([]byte, 4), uint64(header.From.Node), header.From.Incarnation,
		uint64(header.To.Node), header.To.Incarnation,
		uint64(header.Term), uint64(header.Session))
	body = header.Mark.AppendBinary(body)
	b = appendFrameHeader(b, frameSnapshot, len(body))
	return setChecksum(append(b, body...))
}

func decodeHeader(body []byte) (raft.SnapshotHeader, error) {
	if !hasValidChecksum(body) {
		return raft.SnapshotHeader{}, fmt.Errorf("%w: checksum mismatch in snapshot header of %d bytes",
			errFrame, len(body))
	}
	c := cursor{b: body[4:]}
	header := raft.SnapshotHeader{From: c.peer(), To: c.peer(), Term: raft.Term(c.u64()), Session: raft.Index(c.u64())}
	meta, err := raft.DecodeSnapshotMeta(c.b)
	if err != nil {
		return raft.SnapshotHeader{}, fmt.Errorf("%w: snapshot header: %w", errFrame, err)
	}
	header.Mark = meta
	return header, nil
}

func encodeResult(err error) []byte {
	body := []byte{0}
	if err != nil {
		body[0] = 1
		reason := err.Error()
		body = append(body, reason[:min(len(reason), maxResultBytes-1)]...)
	}
	return append(appendFrameHeader(nil, frameResult, len(body)), body...)
}

// streamReader reads the data of a snapshot stream. It returns io.EOF only after verifying the
// footer. Any other end of the stream is an error that includes the offset.
type streamReader struct {
	frames   *frameReader
	offset   uint64 // number of data bytes received so far
	checksum uint32 // CRC32C of the data before offset
	chunk    []byte // unread part of the current chunk
	err      error
}

func newStreamReader(r io.Reader) *streamReader {
	const maxBodyBytes = chunkHeaderBytes + maxChunkBytes
	return &streamReader{frames: newFrameReader(r, frameHeaderBytes+maxBodyBytes, maxHeaderBytes)}
}

// next returns the next frame that is not a keepalive.
func (s *streamReader) next() (frame, error) {
	for {
		f, err := s.frames.next()
		if err != nil || f.kind != frameKeepAlive {
			return f, err
		}
	}
}

func (s *streamReader) readHeader() (raft.SnapshotHeader, error) {
	f, err := s.next()
	if err != nil {
		return raft.SnapshotHeader{}, fmt.Errorf("snapshot header: %w", noEOF(err))
	}
	if f.kind != frameSnapshot {
		return raft.SnapshotHeader{}, fmt.Errorf("%w: snapshot starts with frame type %d instead of a header",
			errFrame, f.kind)
	}
	return decodeHeader(f.body)
}

func (s *streamReader) Read(p []byte) (int, error) {
	for len(s.chunk) == 0 && s.err == nil && len(p) > 0 {
		s.chunk, s.err = s.readChunk()
	}
	if s.err != nil {
		return 0, s.err
	}
	n := copy(p, s.chunk)
	s.chunk = s.chunk[n:]
	return n, nil
}

func (s *streamReader) readChunk() ([]byte, error) {
	f, err := s.next()
	if err != nil {
		return nil, fmt.Errorf("raft/tcp: snapshot is truncated at byte %d: %w", s.offset, noEOF(err))
	}
	if !hasValidChecksum(f.body) {
		return nil, s.corruptf("checksum mismatch in frame of type %d", f.kind)
	}
	c := cursor{b: f.body[4:]}
	offset := c.u64()
	switch {
	case f.kind == frameChunk && len(c.b) > 0 && len(c.b) <= maxChunkBytes:
		if offset != s.offset {
			return nil, s.corruptf("unexpected chunk offset %d", offset)
		}
		s.offset += uint64(len(c.b))
		s.checksum = crc32.Update(s.checksum, castagnoli, c.b)
		return c.b, nil
	case f.kind == frameFooter:
		checksum := c.u32()
		if !c.done() || offset != s.offset || checksum != s.checksum {
			return nil, s.corruptf("footer mismatch: expected %d bytes with checksum %08x, computed checksum %08x",
				offset, checksum, s.checksum)
		}
		return nil, io.EOF
	}
	return nil, s.corruptf("invalid frame of type %d and size %d", f.kind, len(f.body))
}

func (s *streamReader) corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: snapshot at byte %d: %s", errFrame, s.offset, fmt.Sprintf(format, args...))
}

// finish checks that all data was read and that the stream ends with a valid footer.
func (s *streamReader) finish() error {
	var buf [1]byte
	if n, err := io.ReadFull(s, buf[:]); n > 0 {
		return fmt.Errorf("raft/tcp: snapshot handler read only the first %d bytes", s.offset-uint64(len(s.chunk))-1)
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}
