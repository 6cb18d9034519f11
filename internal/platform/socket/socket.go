package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// operation is the state of a read or write in progress.
type operation struct {
	raw     syscall.RawConn
	attempt func(fd uintptr) (done bool) // reused, to avoid allocating a closure per call

	buf []byte
	n   int
	err error
}

// rawConn returns the raw connection of a *net.TCPConn, and nil for any other type. Wrappers such
// as TLS must not be bypassed.
func rawConn(c net.Conn) syscall.RawConn {
	tcp, ok := c.(*net.TCPConn)
	if !ok || !supported {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// do calls f, retrying on EINTR, and stores the result. It returns false if the call would block.
func (op *operation) do(f func(fd uintptr, b []byte) (int, error), fd uintptr) bool {
	for {
		n, err := f(fd, op.buf)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			op.n, op.err = 0, nil
			return false
		default:
			op.n, op.err = max(n, 0), err
			return true
		}
	}
}

// Writer writes to a connection without blocking. It must not be used concurrently, or at the same
// time as other writes to the connection.
type Writer struct{ operation }

// NewWriter returns a Writer for c, or nil if c does not support non-blocking writes.
func NewWriter(c net.Conn) *Writer {
	raw := rawConn(c)
	if raw == nil {
		return nil
	}
	w := &Writer{operation{raw: raw}}
	w.attempt = func(fd uintptr) bool {
		w.do(write, fd)
		return true
	}
	return w
}

// TryWrite writes as much of b as fits in the socket's send buffer. A full buffer is not an error,
// but an expired write deadline is.
func (w *Writer) TryWrite(b []byte) (int, error) {
	w.buf = b
	err := w.raw.Write(w.attempt)
	w.buf = nil
	if err != nil {
		return 0, err
	}
	return w.n, os.NewSyscallError("write", w.err)
}

type reader struct {
	operation

	conn net.Conn
}

// NewReader returns a reader that behaves like c, including its deadlines. The reader is not safe
// for concurrent use.
func NewReader(c net.Conn) io.Reader {
	raw := rawConn(c)
	if raw == nil {
		return c
	}
	r := &reader{operation{raw: raw}, c}
	r.attempt = func(fd uintptr) bool { return r.do(read, fd) }
	return r
}

func (r *reader) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return r.conn.Read(b) // recvfrom would wait for input
	}
	r.buf = b
	err := r.raw.Read(r.attempt)
	r.buf = nil
	switch {
	case err != nil:
		// The connection is closed or its deadline has passed. Call its own Read method, which
		// returns the error that callers of package net expect.
		return r.conn.Read(b)
	case r.err != nil:
		return 0, &net.OpError{
			Op:     "read",
			Net:    "tcp",
			Source: r.conn.LocalAddr(),
			Addr:   r.conn.RemoteAddr(),
			Err:    os.NewSyscallError("read", r.err),
		}
	case r.n == 0:
		return 0, io.EOF
	}
	return r.n, nil
}
