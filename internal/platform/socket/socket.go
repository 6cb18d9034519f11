package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// call is a read or a write in progress.
type call struct {
	raw syscall.RawConn
	try func(fd uintptr) (done bool) // made once: a closure for each call would be allocated

	b   []byte
	n   int
	err error
}

// rawOf returns nil unless c is a TCP connection itself. One that is wrapped, as by TLS, must not be bypassed.
func rawOf(c net.Conn) syscall.RawConn {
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

// do makes the system call, and reports false if the socket is not ready for it.
func (c *call) do(f func(fd uintptr, b []byte) (int, error), fd uintptr) bool {
	for {
		n, err := f(fd, c.b)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			c.n, c.err = 0, nil
			return false
		default:
			c.n, c.err = max(n, 0), err
			return true
		}
	}
}

// Writer writes to a connection without waiting. One goroutine uses it at a time, and none writes to the connection meanwhile.
type Writer struct{ call }

// NewWriter returns nil if there is no way to write to c without waiting.
func NewWriter(c net.Conn) *Writer {
	raw := rawOf(c)
	if raw == nil {
		return nil
	}
	w := &Writer{call{raw: raw}}
	w.try = func(fd uintptr) bool {
		w.do(write, fd)
		return true
	}
	return w
}

// TryWrite writes as much of b as the socket has room for. A full socket is no error; a write deadline that has passed is one.
func (w *Writer) TryWrite(b []byte) (int, error) {
	w.b = b
	err := w.raw.Write(w.try)
	w.b = nil
	if err != nil {
		return 0, err
	}
	return w.n, os.NewSyscallError("write", w.err)
}

type reader struct {
	call

	conn net.Conn
}

// NewReader returns a reader that behaves like c, deadlines included. One goroutine uses it at a time.
func NewReader(c net.Conn) io.Reader {
	raw := rawOf(c)
	if raw == nil {
		return c
	}
	r := &reader{call{raw: raw}, c}
	r.try = func(fd uintptr) bool { return r.do(read, fd) }
	return r
}

func (r *reader) Read(b []byte) (int, error) {
	r.b = b
	err := r.raw.Read(r.try)
	r.b = nil
	switch {
	case err != nil:
		return r.conn.Read(b) // closed, or past its deadline: it fails in its own words
	case r.err != nil:
		return 0, &net.OpError{Op: "read", Net: "tcp", Source: r.conn.LocalAddr(), Addr: r.conn.RemoteAddr(), Err: os.NewSyscallError("read", r.err)}
	case r.n == 0 && len(b) > 0:
		return 0, io.EOF
	}
	return r.n, nil
}
