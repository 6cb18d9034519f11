package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Buffer and frame sizes, in bytes.
const (
	minBufferSize     = 512      // initial size of the read buffer
	maxIdleBufferSize = 64 << 10 // larger buffers are freed once they are empty
	MaxHelloSize      = 16 << 10 // maximum frame size until Hello is accepted
)

// ErrFraming is wrapped by the error that [Reader.Read] returns when a frame has an invalid length.
// The next frame cannot be located, so the caller must close the connection.
var ErrFraming = errors.New("wire: framing error")

// A Reader reads messages from a stream. It reads ahead, so it must be the only reader of the
// stream. It is not safe for concurrent use.
//
// The buffer grows to at most twice the amount of data received, regardless of the length that a
// frame declares.
type Reader struct {
	src        io.Reader
	limit      int
	readAhead  int // see SetReadAhead
	buf        []byte
	start, end int    // buf[start:end] is the unconsumed data
	needed     int    // see Needed
	err        error  // sticky framing error
	spare      *Reply // see Reuse
}

// NewReader returns a Reader that accepts frames of up to limit bytes, counting the type byte and
// the body. Use [MaxHelloSize] until the handshake is complete.
func NewReader(src io.Reader, limit int) *Reader {
	return &Reader{src: src, limit: min(limit, MaxFrameSize)}
}

// SetLimit sets the maximum size of subsequent frames.
func (r *Reader) SetLimit(limit int) { r.limit = min(limit, MaxFrameSize) }

// SetReadAhead lets the buffer grow to size bytes while reads keep filling it, so that a busy
// stream needs fewer reads. By default, the buffer grows only to fit a single frame.
func (r *Reader) SetReadAhead(size int) { r.readAhead = size }

// Reuse lets a later Read overwrite and return m instead of allocating a reply. Slices and strings
// that were taken from m stay valid.
func (r *Reader) Reuse(m *Reply) { r.spare = m }

// Buffered returns the number of bytes that have been received but not consumed.
func (r *Reader) Buffered() int { return r.end - r.start }

// Needed returns the number of bytes that must be buffered before Read can proceed. This is the
// size of the header until the header has arrived, and then the size of the whole frame.
func (r *Reader) Needed() int { return r.needed }

// Read returns the next message. It blocks until a frame arrives or the stream returns an error.
// After a timeout on the stream, the next call resumes without losing data.
//
// Read returns the following errors:
//
//   - A *[BodyError] if the frame has an invalid body. The next call reads the next frame.
//   - An error that wraps [ErrFraming] if the frame has an invalid length. All later calls return
//     the same error.
//   - [io.EOF] if the stream ends between frames, or [io.ErrUnexpectedEOF] if it ends within a
//     frame.
//   - Any other error from the stream.
func (r *Reader) Read() (Message, error) {
	if r.err != nil {
		return nil, r.err
	}
	if err := r.fill(headerSize); err != nil {
		return nil, err
	}
	header := r.buf[r.start:r.end]
	length := binary.BigEndian.Uint32(header)
	if length < 2 || uint64(length) > uint64(r.limit) {
		r.err = fmt.Errorf("%w: frame length %d is not between 2 and %d%s",
			ErrFraming, length, r.limit, protocolHint(header[:headerSize]))
		return nil, r.err
	}
	size := 4 + int(length)
	if err := r.fill(size); err != nil {
		return nil, err
	}
	frame := r.buf[r.start : r.start+size]
	var into Message
	if r.spare != nil && Type(frame[4]) == TypeReply {
		*r.spare = Reply{}
		into, r.spare = r.spare, nil
	}
	m, err := decode(Type(frame[4]), frame[headerSize:], into)
	if err != nil {
		id, _ := RequestID(frame[headerSize:])
		err = &BodyError{Type: Type(frame[4]), ID: id, Err: err}
	}
	r.consume(size)
	return m, err
}

// A BodyError reports a frame with an invalid body. The stream remains usable.
type BodyError struct {
	Type Type
	ID   uint64 // request ID, if the body has one
	Err  error  // always a *FormatError
}

// Error implements the error interface.
func (e *BodyError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *BodyError) Unwrap() error { return e.Err }

// IsRequest reports whether the frame is a request. The receiver must respond to a request with a
// [Failure] that has the code [Malformed].
func (e *BodyError) IsRequest() bool { return firstRequest <= e.Type && e.Type < firstEvent }

// fill reads until at least n bytes are buffered.
func (r *Reader) fill(n int) error {
	r.needed = n
	for r.end-r.start < n {
		r.grow(n)
		k, err := r.src.Read(r.buf[r.end:])
		r.end += max(k, 0)
		switch {
		case r.end-r.start >= n:
		case errors.Is(err, io.EOF) && r.end > r.start:
			return io.ErrUnexpectedEOF
		case err != nil:
			return err
		case k <= 0:
			return io.ErrNoProgress
		}
	}
	return nil
}

// grow ensures that the buffer has free space. A full buffer doubles, up to n bytes or the
// read-ahead size. Beyond the read-ahead size, it grows only if it contains no consumed data.
func (r *Reader) grow(n int) {
	if r.end < len(r.buf) {
		return
	}
	unconsumed := r.buf[r.start:r.end]
	switch {
	case len(r.buf) < r.readAhead:
		r.buf = make([]byte, max(min(2*len(r.buf), r.readAhead), minBufferSize))
	case r.start == 0:
		r.buf = make([]byte, max(min(2*len(r.buf), n), minBufferSize))
	}
	r.start, r.end = 0, copy(r.buf, unconsumed)
}

// consume discards size bytes, and frees the buffer if it is large and empty.
func (r *Reader) consume(size int) {
	r.start += size
	if r.start == r.end {
		r.start, r.end = 0, 0
		if len(r.buf) > maxIdleBufferSize {
			r.buf = nil
		}
	}
}

// protocolHint returns an error message suffix if header looks like TLS or HTTP, or "" otherwise.
func protocolHint(header []byte) string {
	switch {
	case header[0] == 0x16 && header[1] == 0x03:
		return " (looks like TLS)"
	case string(header) == "HTTP/":
		return " (looks like an HTTP response)"
	}
	for _, b := range header[:4] {
		if b != ' ' && b != '/' && (b < 'A' || b > 'Z') {
			return ""
		}
	}
	return " (looks like an HTTP request)"
}
