package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	// bufferSize holds a typical lock command. It is small because idle connections keep it.
	bufferSize = 2 << 10

	// maxHeaderSize is the maximum length of a line that announces an array or a string.
	maxHeaderSize = 32

	// maxInlineSize is the maximum length of an inline command.
	maxInlineSize = 64 << 10
)

// Limits bounds one command.
type Limits struct {
	Arguments int // maximum number of arguments, including the command name
	Bytes     int // maximum total length of the arguments
}

// A ProtocolError reports input that is malformed or exceeds a limit. The rest of the stream cannot
// be decoded.
type ProtocolError string

func (e ProtocolError) Error() string { return "Protocol error: " + string(e) }

// A Reader decodes commands. It is not safe for concurrent use.
type Reader struct {
	in     *bufio.Reader
	inline bool
}

// NewReader returns a Reader that buffers r.
func NewReader(r io.Reader) *Reader {
	return &Reader{in: bufio.NewReaderSize(r, bufferSize)}
}

// Wait blocks until the first byte of the next command is available.
func (r *Reader) Wait() error {
	_, err := r.in.Peek(1)
	return err
}

// WasInline reports whether the last command was an inline command.
func (r *Reader) WasInline() bool { return r.inline }

// ReadCommand returns the next command, which is an array of strings or an inline command. An empty
// array or a blank line yields no arguments. The error is a ProtocolError or an error from the
// underlying reader.
//
// Announced lengths are checked before the data is read, and memory grows only as data arrives.
func (r *Reader) ReadCommand(limits Limits) ([]string, error) {
	first, err := r.in.Peek(1)
	if err != nil {
		return nil, err
	}
	r.inline = first[0] != '*'
	if r.inline {
		return r.readInline(limits)
	}
	count, err := r.readHeader('*', "invalid multibulk length")
	if err != nil || count <= 0 {
		return nil, err
	}
	if count > limits.Arguments {
		return nil, tooManyArguments(limits)
	}
	args := make([]string, 0, min(count, 16))
	remaining := limits.Bytes
	for range count {
		const invalid = "invalid bulk length"
		size, err := r.readHeader('$', invalid)
		switch {
		case err != nil:
			return nil, err
		case size < 0:
			return nil, ProtocolError(invalid)
		case size > remaining:
			return nil, ProtocolError(fmt.Sprintf("command is too large (maximum %d bytes)", limits.Bytes))
		}
		remaining -= size
		arg, err := r.readBulk(size)
		if err != nil {
			return nil, err
		}
		args = append(args, arg)
	}
	return args, nil
}

func tooManyArguments(limits Limits) error {
	return ProtocolError(fmt.Sprintf("command has too many arguments (maximum %d)", limits.Arguments))
}

// readHeader reads a line that consists of prefix and a number.
func (r *Reader) readHeader(prefix byte, invalid ProtocolError) (int, error) {
	got, err := r.in.ReadByte()
	if err != nil {
		return 0, err
	}
	if got != prefix {
		return 0, ProtocolError(fmt.Sprintf("expected %q, got %+q", prefix, got))
	}
	line, err := r.readLine(maxHeaderSize)
	if errors.Is(err, bufio.ErrTooLong) {
		return 0, invalid
	} else if err != nil {
		return 0, err
	}
	digits, ok := bytes.CutSuffix(line, []byte("\r"))
	n, err := strconv.Atoi(string(digits))
	if !ok || err != nil {
		return 0, invalid
	}
	return n, nil
}

// readLine returns the bytes before the next line feed, which are valid until the next read. It
// returns bufio.ErrTooLong as soon as there are more than limit of them.
func (r *Reader) readLine(limit int) ([]byte, error) {
	var start []byte // the part of the line that earlier reads returned
	for {
		chunk, err := r.peek()
		if err != nil {
			return nil, err
		}
		chunk, _, found := bytes.Cut(chunk, []byte("\n"))
		if len(start)+len(chunk) > limit {
			return nil, bufio.ErrTooLong
		}
		if !found {
			start = append(start, chunk...)
			r.skip(len(chunk))
			continue
		}
		r.skip(len(chunk) + 1)
		if start == nil {
			return chunk, nil
		}
		return append(start, chunk...), nil
	}
}

// readBulk reads size bytes and the line ending that follows them.
func (r *Reader) readBulk(size int) (string, error) {
	var data strings.Builder
	for data.Len() < size {
		chunk, err := r.peek()
		if err != nil {
			return "", err
		}
		chunk = chunk[:min(len(chunk), size-data.Len())]
		data.Write(chunk)
		r.skip(len(chunk))
	}
	end, err := r.in.Peek(2)
	if err != nil {
		return "", err
	}
	if string(end) != "\r\n" {
		return "", ProtocolError("bulk string is longer than its announced length")
	}
	r.skip(2)
	return data.String(), nil
}

// peek returns all buffered bytes. It blocks until there is at least one.
func (r *Reader) peek() ([]byte, error) {
	if err := r.Wait(); err != nil {
		return nil, err
	}
	return r.in.Peek(r.in.Buffered())
}

// skip consumes n bytes that are in the buffer, which cannot fail.
func (r *Reader) skip(n int) { _, _ = r.in.Discard(n) }

func (r *Reader) readInline(limits Limits) ([]string, error) {
	limit := min(limits.Bytes, maxInlineSize)
	line, err := r.readLine(limit)
	if errors.Is(err, bufio.ErrTooLong) {
		return nil, ProtocolError(fmt.Sprintf("too big inline request (maximum %d bytes)", limit))
	} else if err != nil {
		return nil, err
	}
	var args []string
	for rest := string(line); ; {
		rest = strings.TrimLeft(rest, spaces)
		if rest == "" {
			return args, nil
		}
		if len(args) == limits.Arguments {
			return nil, tooManyArguments(limits)
		}
		var arg string
		if arg, rest, err = cutWord(rest); err != nil {
			return nil, err
		}
		args = append(args, arg)
	}
}
