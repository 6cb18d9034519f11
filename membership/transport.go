package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxPacketSize is the maximum size of a datagram in bytes.
	maxPacketSize = 64 << 10
	// socketBufferSize is the requested size of the kernel's receive buffer in bytes.
	socketBufferSize = 2 << 20
	// errorBackoff is the delay after a failed read or accept.
	errorBackoff = 100 * time.Millisecond
)

// transport implements memberlist.Transport on a caller-supplied socket and listener, which lets
// tests use an in-memory network. It never blocks on delivering to a memberlist that has shut down.
type transport struct {
	packets  net.PacketConn
	streams  net.Listener
	dial     func(address string, timeout time.Duration) (net.Conn, error)
	address  netip.AddrPort
	log      *slog.Logger
	packetCh chan *memberlist.Packet
	streamCh chan net.Conn
	stop     context.CancelFunc
	stopped  <-chan struct{} // closed by stop
	wg       sync.WaitGroup
}

var _ memberlist.Transport = (*transport)(nil)

// newTransport starts a transport. It keeps running after ctx is done, until Shutdown is called,
// because memberlist needs it to broadcast the leave message.
func newTransport(ctx context.Context, o *Options, address netip.AddrPort) *transport {
	t := &transport{
		packets: o.Packets, streams: o.Streams, address: address, log: o.Logger,
		packetCh: make(chan *memberlist.Packet), streamCh: make(chan net.Conn),
	}
	runCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	t.stop, t.stopped = stop, runCtx.Done()
	t.dial = func(address string, timeout time.Duration) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(runCtx, timeout)
		defer cancel()
		return o.Dial(ctx, address)
	}
	if c, ok := t.packets.(interface{ SetReadBuffer(int) error }); ok {
		for size := socketBufferSize; size > maxPacketSize && c.SetReadBuffer(size) != nil; size /= 2 {
		}
	}
	t.wg.Go(t.receive)
	t.wg.Go(t.accept)
	return t
}

// receive delivers datagrams to memberlist until the transport is shut down.
func (t *transport) receive() {
	b := make([]byte, maxPacketSize)
	for {
		n, from, err := t.packets.ReadFrom(b)
		if err != nil {
			if !t.backOff(err) {
				return
			}
			continue
		}
		p := &memberlist.Packet{Buf: append([]byte(nil), b[:n]...), From: from, Timestamp: time.Now()}
		if n == 0 {
			continue
		}
		select {
		case t.packetCh <- p:
		case <-t.stopped:
			return
		}
	}
}

func (t *transport) accept() {
	for {
		conn, err := t.streams.Accept()
		if err != nil {
			if !t.backOff(err) {
				return
			}
			continue
		}
		select {
		case t.streamCh <- conn:
		case <-t.stopped:
			_ = conn.Close() // memberlist has stopped reading
			return
		}
	}
}

// backOff sleeps after an error and reports whether the caller should retry.
func (t *transport) backOff(err error) bool {
	if errors.Is(err, net.ErrClosed) {
		return false
	}
	t.log.Warn("error on the gossip port", slog.Any("error", err))
	timer := time.NewTimer(errorBackoff)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-t.stopped:
		return false
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.address.Addr().AsSlice(), int(t.address.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return time.Time{}, fmt.Errorf("gossip destination must be an IP address and port: %w", err)
	}
	_, err = t.packets.WriteTo(b, packetAddr(t.packets, to))
	return time.Now(), err
}

// packetAddr converts an address to the type that c expects.
func packetAddr(c net.PacketConn, to netip.AddrPort) net.Addr {
	if _, ok := c.LocalAddr().(*net.UDPAddr); ok {
		return net.UDPAddrFromAddrPort(to)
	}
	return plainAddr(to.String())
}

// plainAddr is an address on a network other than UDP, such as an in-memory network.
type plainAddr string

// Network implements net.Addr.
func (plainAddr) Network() string { return "gossip" }

// String implements net.Addr.
func (a plainAddr) String() string { return string(a) }

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packetCh }

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	return t.dial(address, timeout)
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streamCh }

// Shutdown implements memberlist.Transport. It closes the socket and the listener.
func (t *transport) Shutdown() error {
	t.stop()
	err := errors.Join(t.packets.Close(), t.streams.Close())
	t.wg.Wait()
	return err
}
