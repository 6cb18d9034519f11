package wire

import (
	"encoding/binary"
	"fmt"
	"math"
)

// A cursor is a read position in a MessagePack body. Its methods do not copy data.
type cursor struct {
	body   []byte
	offset int // 0 <= offset <= len(body)
}

// remaining returns the number of unread bytes.
func (c *cursor) remaining() int { return len(c.body) - c.offset }

func (c *cursor) errorAt(offset int, format string, args ...any) *FormatError {
	return &FormatError{Offset: offset, Problem: fmt.Sprintf(format, args...)}
}

func (c *cursor) readByte() (byte, bool) {
	if c.offset >= len(c.body) {
		return 0, false
	}
	b := c.body[c.offset]
	c.offset++
	return b, true
}

func (c *cursor) readBytes(n uint64) ([]byte, bool) {
	if n > uint64(c.remaining()) {
		return nil, false
	}
	b := c.body[c.offset : c.offset+int(n)]
	c.offset += int(n)
	return b, true
}

// readFixed reads a big-endian integer of 1, 2, 4 or 8 bytes.
func (c *cursor) readFixed(size int) (uint64, bool) {
	b, ok := c.readBytes(uint64(size))
	if !ok {
		return 0, false
	}
	switch size {
	case 1:
		return uint64(b[0]), true
	case 2:
		return uint64(binary.BigEndian.Uint16(b)), true
	case 4:
		return uint64(binary.BigEndian.Uint32(b)), true
	default:
		return binary.BigEndian.Uint64(b), true
	}
}

// readUint reads a non-negative integer in any integer or float format. The argument limit is the
// maximum value of the field. It is only passed to floatToUint; the caller must check the result
// against it.
func (c *cursor) readUint(limit uint64) (uint64, bool) {
	f, ok := c.readByte()
	switch {
	case !ok:
		return 0, false
	case f <= 0x7f:
		return uint64(f), true
	case 0xcc <= f && f <= 0xcf:
		return c.readFixed(1 << (f - 0xcc))
	case f == 0xca:
		v, ok := c.readFixed(4)
		return floatToUint(float64(math.Float32frombits(uint32(v))), limit, ok)
	case f == 0xcb:
		v, ok := c.readFixed(8)
		return floatToUint(math.Float64frombits(v), limit, ok)
	case 0xd0 <= f && f <= 0xd3:
		size := 1 << (f - 0xd0)
		v, ok := c.readFixed(size)
		return v, ok && v>>(8*size-1) == 0
	default:
		return 0, false
	}
}

// floatToUint converts f to an integer. It fails if ok is false or f is not an integer in the range
// of uint64.
//
// Languages without an integer type encode large numbers as floats, which rounds Forever (2^63-1)
// up to 2^63. If limit is 2^63-1, floatToUint therefore converts 2^63 back to Forever.
func floatToUint(f float64, limit uint64, ok bool) (uint64, bool) {
	const forever = 1 << 63
	switch {
	case !ok || f != math.Trunc(f) || f < 0 || f >= 2*forever:
		return 0, false
	case f == forever && limit == forever-1:
		return limit, true
	}
	return uint64(f), true
}

// readLength reads a format of the given family and returns its length. The cursor may advance even
// if readLength fails.
func (c *cursor) readLength(family formatFamily) (uint64, bool) {
	f, ok := c.readByte()
	switch {
	case !ok:
		return 0, false
	case family.fixBits > 0 && f>>family.fixBits == family.fixFormat>>family.fixBits:
		return uint64(f & (1<<family.fixBits - 1)), true
	case f >= family.firstFormat && f < family.firstFormat+byte(family.numFormats):
		return c.readFixed(family.firstLengthSize << (f - family.firstFormat))
	default:
		return 0, f == formatNil && family.nilIsEmpty
	}
}

// readContent reads a valid string or byte string of the given family, and returns its content.
func (c *cursor) readContent(family formatFamily) []byte {
	n, _ := c.readLength(family)
	b, _ := c.readBytes(n)
	return b
}

// skipValues advances past n valid values.
func (c *cursor) skipValues(n int) {
	for range n {
		c.skip(1)
	}
}

// skip advances past one value of any type. It returns a description of the problem if the value is
// invalid, or "" otherwise.
func (c *cursor) skip(depth int) (problem string) {
	if c.remaining() == 0 {
		return "truncated value"
	}
	if depth > maxDepth {
		return fmt.Sprintf("nesting depth exceeds %d", maxDepth)
	}
	f := c.body[c.offset]
	ok := true
	var n, elements uint64
	switch {
	case f <= 0x7f || f >= 0xe0 || f == formatNil || f == formatFalse || f == formatTrue: // single-byte values
		_, ok = c.readByte()
	case f>>5 == strFormats.fixFormat>>5 || (0xd9 <= f && f <= 0xdb):
		n, ok = c.readLength(strFormats)
	case 0xc4 <= f && f <= 0xc6:
		n, ok = c.readLength(binFormats)
	case f>>4 == arrayFormats.fixFormat>>4 || (0xdc <= f && f <= 0xdd):
		elements, ok = c.readLength(arrayFormats)
	case f>>4 == mapFormats.fixFormat>>4 || (0xde <= f && f <= 0xdf):
		elements, ok = c.readLength(mapFormats)
		elements *= 2
	case 0xca <= f && f <= 0xd3: // floats and integers
		c.offset++
		n = [...]uint64{4, 8, 1, 2, 4, 8, 1, 2, 4, 8}[f-0xca]
	case 0xd4 <= f && f <= 0xd8: // fixext: a type byte and fixed-length data
		c.offset++
		n = 1<<(f-0xd4) + 1
	case 0xc7 <= f && f <= 0xc9:
		n, ok = c.readLength(extFormats)
		n++
	default:
		return fmt.Sprintf("invalid format byte %#02x", f)
	}
	if _, complete := c.readBytes(n); !ok || !complete {
		return "truncated value"
	}
	for range elements {
		if problem := c.skip(depth + 1); problem != "" {
			return problem
		}
	}
	return ""
}
