package session

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// Errors returned by [Cursor.Close].
var (
	ErrShort = errors.New("unexpected end of data")
	ErrRange = errors.New("value out of range")
)

// A Cursor decodes the binary format of commands and records: unsigned varints, single bytes, IDs
// and length-prefixed byte strings. After the first error, all reads return zero values and Close
// returns that error. A Cursor does not allocate.
type Cursor struct {
	unread []byte
	err    error
}

// NewCursor returns a Cursor positioned at the start of b. It does not copy b.
func NewCursor(b []byte) Cursor { return Cursor{unread: b} }

// Byte reads one byte.
func (c *Cursor) Byte() byte {
	if len(c.unread) == 0 {
		c.fail(ErrShort)
		return 0
	}
	v := c.unread[0]
	c.unread = c.unread[1:]
	return v
}

// Bool reads a byte that is 0 or 1.
func (c *Cursor) Bool() bool {
	v := c.Byte()
	if v > 1 {
		c.fail(ErrRange)
	}
	return v == 1
}

// Uint reads an unsigned varint. A value above limit is an error.
func (c *Cursor) Uint(limit uint64) uint64 {
	v, n := binary.Uvarint(c.unread)
	if n <= 0 {
		c.fail(ErrShort)
		return 0
	}
	if v > limit {
		c.fail(ErrRange)
		return 0
	}
	c.unread = c.unread[n:]
	return v
}

// Uint64 reads an unsigned varint.
func (c *Cursor) Uint64() uint64 { return c.Uint(math.MaxUint64) }

// Duration reads a duration encoded as an unsigned varint in nanoseconds.
func (c *Cursor) Duration() time.Duration { return time.Duration(c.Uint(math.MaxInt64)) }

// Bytes reads a length-prefixed byte string of at most limit bytes. The result aliases the input.
func (c *Cursor) Bytes(limit int) []byte {
	n := c.Uint(uint64(limit))
	if n > uint64(len(c.unread)) {
		c.fail(ErrShort)
		return nil
	}
	if n == 0 {
		return nil
	}
	v := c.unread[:n:n]
	c.unread = c.unread[n:]
	return v
}

// Fixed reads exactly len(v) bytes into v.
func (c *Cursor) Fixed(v []byte) {
	if len(c.unread) < len(v) {
		c.fail(ErrShort)
		return
	}
	c.unread = c.unread[copy(v, c.unread):]
}

// Ref reads a session ref.
func (c *Cursor) Ref() (ref Ref) {
	c.Fixed(ref.ID[:])
	ref.Index = c.Uint64()
	return ref
}

// Failed reports whether an error has occurred. A loop whose count was read from the input should
// stop when Failed returns true.
func (c *Cursor) Failed() bool { return c.err != nil }

// Close returns the first error, or an error if unread bytes remain.
func (c *Cursor) Close() error {
	if c.err == nil && len(c.unread) > 0 {
		return fmt.Errorf("trailing bytes: %d", len(c.unread))
	}
	return c.err
}

func (c *Cursor) fail(err error) {
	if c.err == nil {
		c.err = err
	}
	c.unread = nil
}

// AppendDuration appends d in the format of [Cursor.Duration]. The duration must not be negative.
func AppendDuration(b []byte, d time.Duration) []byte { return binary.AppendUvarint(b, uint64(d)) }

// AppendBytes appends v in the format of [Cursor.Bytes].
func AppendBytes[T ~string | ~[]byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// AppendRef appends ref in the format of [Cursor.Ref].
func AppendRef(b []byte, ref Ref) []byte {
	return binary.AppendUvarint(append(b, ref.ID[:]...), ref.Index)
}

// AppendBool appends v in the format of [Cursor.Bool].
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}
