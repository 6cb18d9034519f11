package wire

import (
	"fmt"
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
		if c.remaining() > 0 && c.body[c.offset]-f.firstShort < f.numShort {
			c.offset++
			continue
		}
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
