package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"

	"golang.org/x/sys/unix"
)

// blockingConn is the file descriptor of a blocking TCP socket. Package net would add the cost of
// Go's network poller to every message.
type blockingConn int

// newBlockingSocket returns an unconnected socket, and the parsed form of an IPv4 address and port.
func newBlockingSocket(address string) (blockingConn, unix.Sockaddr, error) {
	a, err := netip.ParseAddrPort(address)
	if err != nil || !a.Addr().Is4() {
		return 0, nil, fmt.Errorf("invalid IPv4 address and port %q", address)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, nil, fmt.Errorf("create socket: %w", err)
	}
	// Accepted connections inherit TCP_NODELAY from the listening socket.
	err = cmp.Or(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	if err != nil {
		return 0, nil, errors.Join(fmt.Errorf("set socket options: %w", err), unix.Close(fd))
	}
	return blockingConn(fd), &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}, nil
}

func dialBlocking(address string) (blockingConn, error) {
	c, to, err := newBlockingSocket(address)
	if err != nil {
		return 0, err
	}
	if err := unix.Connect(int(c), to); err != nil {
		return 0, errors.Join(fmt.Errorf("connect to %s: %w", address, err), c.close())
	}
	return c, nil
}

// serveBlocking calls serve for one connection after another. It returns only after an error.
func serveBlocking(address string, serve func(blockingConn) error) (err error) {
	const backlog = 16
	l, local, err := newBlockingSocket(address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.close()) }()
	if err := cmp.Or(unix.Bind(int(l), local), unix.Listen(int(l), backlog)); err != nil {
		return fmt.Errorf("listen on %s: %w", address, err)
	}
	for {
		fd, _, err := unix.Accept(int(l))
		if err != nil {
			return fmt.Errorf("accept on %s: %w", address, err)
		}
		if err := errors.Join(serve(blockingConn(fd)), unix.Close(fd)); err != nil {
			return err
		}
	}
}

// send writes all of b.
func (c blockingConn) send(b []byte) error {
	for len(b) > 0 {
		n, err := unix.Write(int(c), b)
		if err != nil {
			return fmt.Errorf("send: %w", err)
		}
		b = b[n:]
	}
	return nil
}

// receive fills b. It returns io.EOF if the peer has closed the connection.
func (c blockingConn) receive(b []byte) error {
	for len(b) > 0 {
		n, err := unix.Read(int(c), b)
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		if n == 0 {
			return io.EOF
		}
		b = b[n:]
	}
	return nil
}

func (c blockingConn) close() error { return unix.Close(int(c)) }
