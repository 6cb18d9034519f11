package wire

import (
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// handle configures go-msgpack for the protocol.
var handle = newHandle()

func newHandle() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.WriteExt = true // use bin for byte slices and str for strings
	h.PositiveIntUnsigned = true
	h.StructToArray = true
	h.TypeInfos = codec.NewTypeInfos(nil) // by default, a json tag can omit a field
	// Validation has checked every length, so a list can be allocated at once.
	h.MaxInitLen = MaxFrameSize
	return h
}

// A coder holds go-msgpack's state and a buffer, which are costly to allocate for each message.
type coder struct {
	encoder *codec.Encoder
	decoder *codec.Decoder
	buf     []byte
}

var coders = sync.Pool{New: func() any {
	return &coder{encoder: codec.NewEncoderBytes(nil, handle), decoder: codec.NewDecoderBytes(nil, handle)}
}}

// marshal appends the encoding of the struct that v points to. Integers use the shortest format,
// and structs are arrays of their fields in declaration order.
func marshal(b []byte, v any) ([]byte, error) {
	c, _ := coders.Get().(*coder)
	defer coders.Put(c)
	c.encoder.ResetBytes(&c.buf)
	if err := c.encoder.Encode(v); err != nil {
		return b, err
	}
	return append(b, c.buf...), nil
}

// unmarshal decodes body, which must be valid for s, into the zero struct that v points to. The
// result does not alias body.
func unmarshal(body []byte, s *schema, v any) error {
	c, _ := coders.Get().(*coder)
	defer coders.Put(c)
	c.buf = s.normalize(c.buf[:0], &cursor{body: body})
	c.decoder.ResetBytes(c.buf)
	return c.decoder.Decode(v)
}

// normalize appends the valid value at c to b, with three changes for go-msgpack:
//
//   - Floats become integers. The protocol allows them, but go-msgpack rejects them.
//   - Unknown fields are removed, because go-msgpack would interpret their contents.
//   - Empty lists and byte strings become nil, so that both forms decode to a nil slice.
func (s *schema) normalize(b []byte, c *cursor) []byte {
	start := c.offset
	switch s.kind {
	case kindUint:
		n, _ := c.readUint(s.max)
		return appendUint(b, n)
	case kindBool:
		c.readByte()
	case kindString:
		c.readContent(strFormats)
	case kindBytes:
		if len(c.readContent(binFormats)) == 0 {
			return append(b, formatNil)
		}
	case kindList:
		n, _ := c.readLength(listFormats)
		if n == 0 {
			return append(b, formatNil)
		}
		b = appendLength(b, listFormats, int(n))
		for range n {
			b = s.elem.normalize(b, c)
		}
		return b
	case kindStruct:
		n, _ := c.readLength(arrayFormats)
		known := s.fields[:min(int(n), len(s.fields))]
		b = appendLength(b, arrayFormats, len(known))
		for _, f := range known {
			b = f.normalize(b, c)
		}
		c.skipValues(int(n) - len(known))
		return b
	}
	return append(b, c.body[start:c.offset]...)
}
