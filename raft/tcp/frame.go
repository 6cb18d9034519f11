package tcp

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A frame consists of a length (4 bytes, little-endian), a type (1 byte) and a body. The length
// covers the type and the body.
const (
	frameHeaderBytes = 4 + 1
	// maxFrameBytes is the maximum frame length. In practice, the core's limit on the size of an
	// Append determines the size of the largest frames.
	maxFrameBytes   = 32 << 20
	readBufferBytes = 64 << 10
	// initialBodyBytes is the maximum memory allocated for a frame before its body arrives.
	initialBodyBytes = 1 << 20
)

type frameType uint8

// Frame type values are part of the wire protocol.
const (
	frameAppend frameType = 1 + iota
	frameAppendReply
	frameHeartbeat
	frameHeartbeatReply
	frameVote
	frameVoteReply
	frameTimeoutNow
	frameReadIndex
	frameReadIndexReply
	frameRelayed // not supported by the first version of this package
)

const (
	// framePing checks that the other side is alive. The response is framePong.
	framePing frameType = 64 + iota
	framePong
	// frameBye announces that the connection is about to close although the process keeps running.
	frameBye
)

const (
	frameSnapshot frameType = 96 + iota // snapshot header
	frameChunk
	frameFooter
	frameKeepAlive
	frameResult
)

// errFrame is wrapped by all errors that report malformed data from a peer.
var errFrame = errors.New("raft/tcp: bad frame")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendFrameHeader(b []byte, kind frameType, bodyLen int) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(1+bodyLen)), byte(kind))
}

// controlFrame returns an encoded frame with an empty body.
func controlFrame(kind frameType) []byte { return appendFrameHeader(nil, kind, 0) }

// frame is a received frame. If ownsBody is true, body is a separate allocation that the caller may
// keep. Otherwise body is valid only until the next call to frameReader.next.
type frame struct {
	kind     frameType
	body     []byte
	ownsBody bool
}

// frameReader reads frames from a stream. Frames that fit in its buffer are not copied.
type frameReader struct {
	in        *bufio.Reader
	maxLength int
	consumed  int // buffered bytes of the last returned frame
}

func newFrameReader(r io.Reader, bufSize, limit int) *frameReader {
	return &frameReader{in: bufio.NewReaderSize(r, bufSize), maxLength: limit}
}

// next returns the next frame. It returns io.EOF if the stream ends at a frame boundary.
func (r *frameReader) next() (frame, error) {
	_, _ = r.in.Discard(r.consumed)
	r.consumed = 0
	header, err := r.in.Peek(frameHeaderBytes)
	if err != nil {
		if len(header) > 0 && errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, err
	}
	length, kind := binary.LittleEndian.Uint32(header), frameType(header[4])
	if length < 1 || int64(length) > int64(r.maxLength) {
		return frame{}, fmt.Errorf("%w: length %d is outside 1 to %d", errFrame, length, r.maxLength)
	}
	total := 4 + int(length)
	if total > r.in.Size() {
		_, _ = r.in.Discard(frameHeaderBytes)
		body, err := readGrowing(r.in, int(length)-1)
		return frame{kind, body, true}, err
	}
	data, err := r.in.Peek(total)
	if err != nil {
		return frame{}, noEOF(err)
	}
	r.consumed = total
	return frame{kind, data[frameHeaderBytes:], false}, nil
}

// hasFrame reports whether next would return a frame without blocking.
func (r *frameReader) hasFrame() bool {
	buffered := r.in.Buffered() - r.consumed
	if buffered < frameHeaderBytes {
		return false
	}
	b, _ := r.in.Peek(r.consumed + frameHeaderBytes)
	return uint64(buffered) >= 4+uint64(binary.LittleEndian.Uint32(b[r.consumed:]))
}

// readGrowing reads n bytes. It grows its buffer as data arrives instead of trusting n.
func readGrowing(r io.Reader, n int) ([]byte, error) {
	b := make([]byte, min(n, initialBodyBytes))
	for got := 0; ; {
		if _, err := io.ReadFull(r, b[got:]); err != nil {
			return nil, noEOF(err)
		}
		got = len(b)
		if got == n {
			return b, nil
		}
		grown := make([]byte, min(n, 2*got))
		copy(grown, b)
		b = grown
	}
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// cursor reads fixed-size fields from the start of a frame body. If the body is too short, it sets
// invalid and returns zero for all remaining fields.
type cursor struct {
	b       []byte
	invalid bool
}

func (c *cursor) take(n int) []byte {
	if len(c.b) < n {
		c.invalid, c.b = true, nil
		return nil
	}
	field := c.b[:n]
	c.b = c.b[n:]
	return field
}

func (c *cursor) u8() uint8 {
	if b := c.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (c *cursor) u16() uint16 {
	if b := c.take(2); b != nil {
		return binary.LittleEndian.Uint16(b)
	}
	return 0
}

func (c *cursor) u32() uint32 {
	if b := c.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (c *cursor) u64() uint64 {
	if b := c.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// flags reads one byte and marks the cursor invalid if any bit outside mask is set.
func (c *cursor) flags(mask uint8) uint8 {
	f := c.u8()
	if f&^mask != 0 {
		c.invalid = true
	}
	return f
}

// done reports whether all fields were valid and no bytes remain.
func (c *cursor) done() bool { return !c.invalid && len(c.b) == 0 }
