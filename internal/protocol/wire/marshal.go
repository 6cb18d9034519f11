package wire

import (
	"encoding/binary"
	"math"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// An encoder appends values to a buffer and records whether any value violated its schema.
type encoder struct {
	b       []byte
	invalid bool
}

// encode appends the value at p to w. Integers use the shortest format, strings use str, byte
// slices use bin, and structs are arrays of their fields in declaration order.
func (s *schema) encode(w *encoder, p unsafe.Pointer) {
	switch s.kind {
	case kindBool:
		if *(*bool)(p) {
			w.b = append(w.b, formatTrue)
		} else {
			w.b = append(w.b, formatFalse)
		}
	case kindUint:
		n := s.load(p)
		w.invalid = w.invalid || n > s.max
		w.b = appendUint(w.b, n)
	case kindString:
		text := *(*string)(p)
		w.invalid = w.invalid || uint64(len(text)) > s.max || uint64(len(text)) < s.min || !utf8.ValidString(text)
		w.b = append(appendLength(w.b, strFormats, len(text)), text...)
	case kindBytes:
		s.encodeBytes(w, p)
	case kindList:
		s.encodeList(w, p)
	default:
		w.b = appendLength(w.b, arrayFormats, len(s.fields))
		for i := range s.fields {
			f := &s.fields[i]
			f.encode(w, unsafe.Add(p, f.offset))
		}
	}
}

func (s *schema) encodeBytes(w *encoder, p unsafe.Pointer) {
	content := s.bytes(p)
	if n := uint64(len(content)); n > s.max || (n < s.min && (n > 0 || !s.allowEmpty)) {
		w.invalid = true
	}
	if content == nil {
		w.b = append(w.b, formatNil)
		return
	}
	w.b = append(appendLength(w.b, binFormats, len(content)), content...)
}

func (s *schema) encodeList(w *encoder, p unsafe.Pointer) {
	// All slice headers have the same layout, so the list can be read as a []byte to get its
	// pointer and length.
	list := *(*[]byte)(p)
	if list == nil {
		w.b = append(w.b, formatNil)
		return
	}
	w.invalid = w.invalid || uint64(len(list)) > s.max
	w.b = appendLength(w.b, listFormats, len(list))
	first, size := unsafe.Pointer(unsafe.SliceData(list)), s.elem.goType.Size()
	for i := range uintptr(len(list)) {
		s.elem.encode(w, unsafe.Add(first, i*size))
	}
}

// bytes returns the byte array or byte slice at p, without copying it.
func (s *schema) bytes(p unsafe.Pointer) []byte {
	if s.isArray {
		return unsafe.Slice((*byte)(p), s.max)
	}
	return *(*[]byte)(p)
}

// load returns the integer at p. A negative duration converts to a value above its limit.
func (s *schema) load(p unsafe.Pointer) uint64 {
	switch s.number {
	case number8:
		return uint64(*(*uint8)(p))
	case number16:
		return uint64(*(*uint16)(p))
	case number32:
		return uint64(*(*uint32)(p))
	case numberSigned:
		return uint64(*(*int64)(p))
	default:
		return *(*uint64)(p)
	}
}

// store sets the integer at p to n.
func (s *schema) store(p unsafe.Pointer, n uint64) {
	switch s.number {
	case number8:
		*(*uint8)(p) = uint8(n)
	case number16:
		*(*uint16)(p) = uint16(n)
	case number32:
		*(*uint32)(p) = uint32(n)
	case numberSigned:
		*(*int64)(p) = int64(n)
	default:
		*(*uint64)(p) = n
	}
}

// decode reads the value at c into the zero value at p. The input must already have been validated
// against s. The decoded value does not alias the input.
func (s *schema) decode(c *cursor, p unsafe.Pointer) {
	switch s.kind {
	case kindBool:
		b, _ := c.readByte()
		*(*bool)(p) = b == formatTrue
	case kindUint:
		n, _ := c.readUint(s.max)
		s.store(p, n)
	case kindString:
		n, _ := c.readLength(strFormats)
		b, _ := c.readBytes(n)
		*(*string)(p) = string(b)
	case kindBytes:
		n, _ := c.readLength(binFormats)
		b, _ := c.readBytes(n)
		switch {
		case s.isArray:
			copy(s.bytes(p), b)
		case n > 0:
			*(*[]byte)(p) = append([]byte(nil), b...)
		}
	case kindList:
		s.decodeList(c, p)
	default:
		n, _ := c.readLength(arrayFormats)
		numKnown := min(n, uint64(len(s.fields)))
		for i := range s.fields[:numKnown] {
			f := &s.fields[i]
			f.decode(c, unsafe.Add(p, f.offset))
		}
		for range n - numKnown { // skip fields added by a later version
			c.skip(1)
		}
	}
}

func (s *schema) decodeList(c *cursor, p unsafe.Pointer) {
	n, _ := c.readLength(listFormats)
	if n == 0 {
		return
	}
	list := reflect.NewAt(s.goType, p).Elem()
	list.Grow(int(n))
	list.SetLen(int(n))
	first, size := list.UnsafePointer(), s.elem.goType.Size()
	for i := range uintptr(n) {
		s.elem.decode(c, unsafe.Add(first, i*size))
	}
}

// appendUint appends n in its shortest format.
func appendUint(b []byte, n uint64) []byte {
	switch {
	case n <= 0x7f:
		return append(b, byte(n))
	case n <= math.MaxUint8:
		return append(b, 0xcc, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(n))
	default:
		return binary.BigEndian.AppendUint64(append(b, 0xcf), n)
	}
}

// appendLength appends the shortest format in family that can represent the length n.
func appendLength(b []byte, family formatFamily, n int) []byte {
	if family.fixBits > 0 && n < 1<<family.fixBits {
		return append(b, family.fixFormat|byte(n))
	}
	f := family.firstFormat
	width := family.firstLengthSize
	for width < 4 && n >= 1<<(8*width) {
		f++
		width *= 2
	}
	b = append(b, f)
	switch width {
	case 1:
		return append(b, byte(n))
	case 2:
		return binary.BigEndian.AppendUint16(b, uint16(n))
	default:
		return binary.BigEndian.AppendUint32(b, uint32(n))
	}
}
