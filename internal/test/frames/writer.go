package frames

import (
	"io"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Writer buffers messages and writes them to a stream. It is not safe for concurrent use.
type Writer struct {
	dst io.Writer
	buf []byte
}

// NewWriter returns a Writer that writes to dst.
func NewWriter(dst io.Writer) *Writer { return &Writer{dst: dst} }

// Write buffers a message until Flush. If [wire.Append] fails, Write returns its error and leaves
// the buffer unchanged.
func (w *Writer) Write(m wire.Message) (err error) {
	w.buf, err = wire.Append(w.buf, m)
	return err
}

// Flush writes the buffered messages, if any, in a single call.
func (w *Writer) Flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	_, err := w.dst.Write(w.buf)
	w.buf = w.buf[:0]
	return err
}
