package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"unicode/utf8"
)

// maxDepth is the maximum nesting depth of a value. The message itself has depth 1.
const maxDepth = 8

// A FormatError reports that a message body does not match the schema of its type.
type FormatError struct {
	Message string // message name
	Path    string // path to the invalid value, such as .names[3]; empty for the whole message
	Offset  int    // byte offset of the invalid value in the body
	Problem string
}

// Error implements the error interface.
func (e *FormatError) Error() string {
	return fmt.Sprintf("wire: invalid %s%s at offset %d: %s", e.Message, e.Path, e.Offset, e.Problem)
}

// validate checks that body is exactly one value that matches s. It does not allocate for a valid
// body. If validate returns nil, decoding cannot fail and allocates at most a small multiple of
// len(body).
func (s *schema) validate(body []byte, message string) error {
	c := cursor{body: body}
	err := s.check(&c, 1)
	if err == nil && c.remaining() > 0 {
		err = c.errorAt(c.offset, "%d trailing bytes", c.remaining())
	}
	if err == nil {
		return nil
	}
	err.Message = message
	return err
}

func (s *schema) check(c *cursor, depth int) *FormatError {
	start := c.offset
	switch s.kind {
	case kindBool:
		if b, ok := c.readByte(); !ok || (b != formatFalse && b != formatTrue) {
			return c.errorAt(start, "expected a bool")
		}
		return nil
	case kindUint:
		v, ok := c.readUint(s.max)
		switch {
		case !ok:
			return c.errorAt(start, "expected a non-negative integer")
		case v > s.max:
			return c.errorAt(start, "value %d exceeds the maximum of %d", v, s.max)
		}
		return nil
	case kindString, kindBytes:
		return s.checkBytes(c, start)
	case kindList:
		return s.checkList(c, start, depth)
	default:
		return s.checkStruct(c, start, depth)
	}
}

func (s *schema) checkBytes(c *cursor, start int) *FormatError {
	typeName, family := "string", strFormats
	if s.kind == kindBytes {
		typeName, family = "bin", binFormats
	}
	n, ok := c.readLength(family)
	switch {
	case !ok:
		return c.errorAt(start, "expected a %s", typeName)
	case n == 0 && s.allowEmpty:
	case n < s.min || n > s.max:
		return c.errorAt(start, "%s has %d bytes, expected %s", typeName, n, s.lengthConstraint())
	}
	b, ok := c.readBytes(n)
	if !ok {
		return c.errorAt(start, "truncated %s: expected %d bytes, found %d", typeName, n, c.remaining())
	}
	if s.kind == kindString && !utf8.Valid(b) {
		return c.errorAt(start, "invalid UTF-8")
	}
	return nil
}

func (s *schema) lengthConstraint() string {
	if s.min == s.max {
		return fmt.Sprint(s.max)
	}
	return fmt.Sprintf("at most %d", s.max)
}

func (s *schema) checkList(c *cursor, start, depth int) *FormatError {
	n, ok := c.readLength(listFormats)
	switch {
	case !ok:
		return c.errorAt(start, "expected an array")
	case n > s.max:
		return c.errorAt(start, "array has %d elements, expected at most %d", n, s.max)
	}
	for i := range n {
		if err := s.elem.check(c, depth+1); err != nil {
			err.Path = fmt.Sprintf("[%d]%s", i, err.Path)
			return err
		}
	}
	return nil
}

func (s *schema) checkStruct(c *cursor, start, depth int) *FormatError {
	n, ok := c.readLength(arrayFormats)
	switch {
	case !ok:
		return c.errorAt(start, "expected an array")
	case n < uint64(s.requiredFields):
		return c.errorAt(start, "array has %d elements, expected %d", n, len(s.fields))
	}
	numKnown := min(n, uint64(len(s.fields)))
	for i := range s.fields[:numKnown] {
		f := &s.fields[i]
		if err := f.check(c, depth+1); err != nil {
			err.Path = "." + f.name + err.Path
			return err
		}
	}
	for range n - numKnown { // skip fields added by a later version
		fieldStart := c.offset
		if problem := c.skip(depth + 1); problem != "" {
			return c.errorAt(fieldStart, "unknown field: %s", problem)
		}
	}
	return nil
}

// MessagePack format bytes.
const (
	formatNil   = 0xc0
	formatFalse = 0xc2
	formatTrue  = 0xc3
)

// A formatFamily describes a group of MessagePack formats that differ only in how they encode a
// length, such as fixstr, str 8, str 16 and str 32.
type formatFamily struct {
	// fixFormat is the format that stores the length in its low fixBits bits. fixBits is 0 if the
	// family has no such format.
	fixFormat, fixBits byte
	firstFormat        byte // first format that is followed by a length
	numFormats         int  // number of formats that are followed by a length
	// firstLengthSize is the size in bytes of the length that follows firstFormat. The size doubles
	// with each later format.
	firstLengthSize int
	nilIsEmpty      bool
}

// Many languages encode an empty list or byte string as nil, so the bin and list families accept
// nil. Structs and strings do not.
var (
	strFormats   = formatFamily{fixFormat: 0xa0, fixBits: 5, firstFormat: 0xd9, firstLengthSize: 1, numFormats: 3}
	binFormats   = formatFamily{firstFormat: 0xc4, firstLengthSize: 1, numFormats: 3, nilIsEmpty: true}
	arrayFormats = formatFamily{fixFormat: 0x90, fixBits: 4, firstFormat: 0xdc, firstLengthSize: 2, numFormats: 2}
	listFormats  = formatFamily{
		fixFormat: 0x90, fixBits: 4, firstFormat: 0xdc, firstLengthSize: 2, numFormats: 2, nilIsEmpty: true,
	}
	mapFormats = formatFamily{fixFormat: 0x80, fixBits: 4, firstFormat: 0xde, firstLengthSize: 2, numFormats: 2}
	extFormats = formatFamily{firstFormat: 0xc7, firstLengthSize: 1, numFormats: 3}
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
