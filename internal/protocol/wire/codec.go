package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
)

// MaxFrameSize is the maximum size of a frame in bytes. It includes the type byte but not the
// length prefix.
const MaxFrameSize = 1 << 20

// headerSize is the size of the length prefix and the type byte.
const headerSize = 4 + 1

// ErrFrameTooLarge is wrapped by the error that [Append] returns if a message exceeds
// [MaxFrameSize].
var ErrFrameTooLarge = errors.New("wire: frame too large")

// Append appends the frame for m to b and returns the extended buffer. If a field exceeds its
// limit, Append returns b and a *[FormatError]. Any message that Append accepts can be decoded by
// the same version of this package. Append is safe for concurrent use.
func Append(b []byte, m Message) ([]byte, error) {
	e := registry[m.Type()]
	if e == nil || e.goType != reflect.TypeOf(m) {
		return b, fmt.Errorf("wire: cannot encode %T", m)
	}
	start := len(b)
	framed, err := appendBody(append(b, 0, 0, 0, 0, byte(frameType(m))), m)
	if err != nil {
		return b, fmt.Errorf("wire: encode %s: %w", e.name, err)
	}
	body := framed[start+headerSize:]
	if len(body)+1 > MaxFrameSize {
		return b, fmt.Errorf("%w: %s has %d bytes, maximum is %d", ErrFrameTooLarge, e.name, len(body)+1, MaxFrameSize)
	}
	if err := e.schema.validate(body, e.name); err != nil {
		return b, err
	}
	binary.BigEndian.PutUint32(framed[start:], uint32(len(body)+1))
	return framed, nil
}

// appendBody appends the encoding of m to b, without checking its limits.
func appendBody(b []byte, m Message) ([]byte, error) {
	if f, ok := m.(frequent); ok {
		return f.appendTo(b), nil
	}
	return marshal(b, m)
}

// Decode decodes the body of a frame of type t. It returns a *[FormatError] if the body is invalid,
// and an *[Unknown] message if the type is unknown.
//
// The message does not alias body. Decode allocates at most 32 times len(body) plus a constant, and
// is safe for concurrent use.
func Decode(t Type, body []byte) (Message, error) { return decode(t, body, nil) }

// decode is like Decode, but decodes into m unless it is nil. m must be a zero message of type t.
func decode(t Type, body []byte, m Message) (Message, error) {
	e := registry[messageType(t)]
	if e == nil {
		u := &Unknown{Kind: t}
		if u.IsRequest() {
			id, ok := RequestID(body)
			if !ok {
				return nil, &FormatError{
					Message: t.String(),
					Path:    ".id",
					Problem: "unknown request type without an ID",
				}
			}
			u.ID = id
		}
		return u, nil
	}
	if err := e.schema.validate(body, e.name); err != nil {
		return nil, err
	}
	if m == nil {
		m = e.newMessage()
	}
	if f, ok := m.(frequent); ok {
		f.decodeFrom(body)
		return m, nil
	}
	if err := unmarshal(body, e.schema, m); err != nil {
		return nil, &FormatError{Message: e.name, Problem: err.Error()}
	}
	return m, nil
}

// RequestID returns the request ID, which is the first field of every request body. It ignores the
// rest of the body, which may be invalid.
func RequestID(body []byte) (id uint64, ok bool) {
	c := cursor{body: body}
	if n, ok := c.readLength(arrayFormats); !ok || n == 0 {
		return 0, false
	}
	return c.readUint(math.MaxUint64)
}
