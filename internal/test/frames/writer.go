package frames

import (
	"io"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Writer writes messages to a stream. It is not safe for concurrent use.
type Writer struct {
	dst io.Writer
	buf []byte
}

// NewWriter returns a Writer to a stream.
func NewWriter(dst io.Writer) *Writer { return &Writer{dst: dst} }

// Write takes a message, to be written by Flush. After an error, which is that of [wire.Append], all is as before.
func (w *Writer) Write(m wire.Message) (err error) {
	w.buf, err = wire.Append(w.buf, m)
	return err
}

// Flush writes what was taken, if anything, in one piece.
func (w *Writer) Flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	_, err := w.dst.Write(w.buf)
	w.buf = w.buf[:0]
	return err
}
