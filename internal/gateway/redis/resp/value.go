package resp

import (
	"fmt"
	"strconv"
)

// Kind is the type of a Value.
type Kind uint8

// The kinds of values. RESP2 encodes a Map as an Array and a Verbatim as a Bulk. RESP3 has one
// encoding for both Null and NullArray.
const (
	Null      Kind = iota // a missing string
	Status                // one line of text in Str, such as OK
	Error                 // one line of text in Str that starts with a code, such as ERR
	Integer               // a number in Int
	Bulk                  // arbitrary bytes in Str
	Array                 // a list in Elems
	Map                   // alternating keys and values in Elems
	Verbatim              // text for display in Str
	NullArray             // a missing list
)

// Value is a reply. The zero Value is a Null.
type Value struct {
	Kind  Kind
	Str   string
	Int   int64
	Elems []Value
}

// NewStatus returns a Status.
func NewStatus(text string) Value { return Value{Kind: Status, Str: text} }

// NewError returns an Error. The text starts with the error code, as in "ERR syntax error".
func NewError(text string) Value { return Value{Kind: Error, Str: text} }

// Truncate shortens text for an error message. If text is longer than limit bytes, Truncate returns
// the first limit bytes followed by "...". It may split a UTF-8 sequence.
func Truncate(text string, limit int) string {
	if len(text) > limit {
		return text[:limit] + "..."
	}
	return text
}

// NewInteger returns an Integer.
func NewInteger(n int64) Value { return Value{Kind: Integer, Int: n} }

// NewBulk returns a Bulk.
func NewBulk(data string) Value { return Value{Kind: Bulk, Str: data} }

// NewArray returns an Array that shares elems.
func NewArray(elems ...Value) Value { return Value{Kind: Array, Elems: elems} }

// NewMap returns a Map that shares elems, which are alternating keys and values.
func NewMap(elems ...Value) Value { return Value{Kind: Map, Elems: elems} }

// NewVerbatim returns a Verbatim.
func NewVerbatim(text string) Value { return Value{Kind: Verbatim, Str: text} }

// Append appends the encoding of v to b and returns the result. The version is 2 or 3.
func Append(b []byte, v Value, version int) []byte {
	resp3 := version == 3
	switch v.Kind {
	case Null, NullArray:
		if resp3 {
			return append(b, "_\r\n"...)
		}
		if v.Kind == NullArray {
			return appendHeader(b, '*', -1)
		}
		return appendHeader(b, '$', -1)
	case Status:
		return appendLine(b, '+', v.Str)
	case Error:
		return appendLine(b, '-', v.Str)
	case Integer:
		return appendHeader(b, ':', v.Int)
	case Bulk, Verbatim:
		if v.Kind == Verbatim && resp3 {
			const format = "txt:"
			b = append(appendHeader(b, '=', int64(len(format)+len(v.Str))), format...)
		} else {
			b = appendHeader(b, '$', int64(len(v.Str)))
		}
		return append(append(b, v.Str...), "\r\n"...)
	case Array, Map:
		if v.Kind == Map && resp3 {
			b = appendHeader(b, '%', int64(len(v.Elems)/2))
		} else {
			b = appendHeader(b, '*', int64(len(v.Elems)))
		}
		for _, elem := range v.Elems {
			b = Append(b, elem, version)
		}
		return b
	}
	panic(fmt.Sprintf("resp: invalid kind %d", v.Kind))
}

func appendHeader(b []byte, prefix byte, n int64) []byte {
	return append(strconv.AppendInt(append(b, prefix), n, 10), "\r\n"...)
}

// appendLine replaces line breaks with spaces. Otherwise text from a client could end the reply
// early and forge the next reply.
func appendLine(b []byte, prefix byte, text string) []byte {
	b = append(b, prefix)
	for i := range len(text) {
		c := text[i]
		if c == '\r' || c == '\n' {
			c = ' '
		}
		b = append(b, c)
	}
	return append(b, "\r\n"...)
}
