package wire

import (
	"encoding/binary"
	"math"
	"time"
)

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

// appendStruct appends the header of a struct with the given number of fields.
func appendStruct(b []byte, fields int) []byte { return appendLength(b, arrayFormats, fields) }

// appendList appends the header of list, or nil for a nil slice.
func appendList[T any](b []byte, list []T) []byte {
	if list == nil {
		return append(b, formatNil)
	}
	return appendLength(b, listFormats, len(list))
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, formatTrue)
	}
	return append(b, formatFalse)
}

// appendDuration appends d. A negative duration becomes a number that validation rejects.
func appendDuration(b []byte, d time.Duration) []byte { return appendUint(b, uint64(d)) }

func appendString(b []byte, s string) []byte {
	return append(appendLength(b, strFormats, len(s)), s...)
}

// appendBytes appends content as a byte string, or nil for a nil slice.
func appendBytes(b, content []byte) []byte {
	if content == nil {
		return append(b, formatNil)
	}
	return append(appendLength(b, binFormats, len(content)), content...)
}
