package wire

import (
	"math"
	"time"
)

// An arrayReader reads the elements of a list, or the fields of a struct, in a valid body. After
// the last element its methods return zero values, which is how omitted optional fields decode.
type arrayReader struct {
	cursor    *cursor
	remaining int // number of unread elements
}

// readArray starts to read the array at c.
func readArray(c *cursor) arrayReader {
	n, _ := c.readLength(listFormats)
	return arrayReader{cursor: c, remaining: int(n)}
}

// makeList allocates a slice for the elements of list. It returns nil if there are none.
func makeList[T any](list arrayReader) []T {
	if list.remaining == 0 {
		return nil
	}
	return make([]T, list.remaining)
}

// next reports whether there is another element, and counts it as read.
func (a *arrayReader) next() bool {
	if a.remaining == 0 {
		return false
	}
	a.remaining--
	return true
}

// skipRest skips the fields that a later version has added to a struct.
func (a *arrayReader) skipRest() { a.cursor.skipValues(a.remaining) }

// array starts to read a nested array. The caller must read or skip all its elements before it
// continues with a.
func (a *arrayReader) array() arrayReader {
	if !a.next() {
		return arrayReader{cursor: a.cursor}
	}
	return readArray(a.cursor)
}

func (a *arrayReader) bool() bool {
	if !a.next() {
		return false
	}
	f, _ := a.cursor.readByte()
	return f == formatTrue
}

func (a *arrayReader) uint() uint64 { return a.number(math.MaxUint64) }

func (a *arrayReader) duration() time.Duration { return time.Duration(a.number(math.MaxInt64)) }

func (a *arrayReader) number(limit uint64) uint64 {
	if !a.next() {
		return 0
	}
	n, _ := a.cursor.readUint(limit)
	return n
}

func (a *arrayReader) string() string { return string(a.content(strFormats)) }

// bytes returns a copy of a byte string, or nil if it is empty.
func (a *arrayReader) bytes() []byte { return append([]byte(nil), a.content(binFormats)...) }

func (a *arrayReader) id() (id ID) {
	copy(id[:], a.content(binFormats))
	return id
}

func (a *arrayReader) content(family formatFamily) []byte {
	if !a.next() {
		return nil
	}
	return a.cursor.readContent(family)
}
