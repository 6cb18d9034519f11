package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// DelayProxy forwards TCP connections, and delays their data by a fixed time in each direction.
// Unlike netem, it needs neither root nor a kernel module. It does not delay the TCP handshake.
type DelayProxy struct {
	listener net.Listener
	target   string
	delay    time.Duration
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

// StartDelayProxy starts a proxy from address to target. The caller must call Close.
func StartDelayProxy(ctx context.Context, address, target string, delay time.Duration) (*DelayProxy, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	p := &DelayProxy{listener: listener, target: target, delay: delay, cancel: cancel}
	p.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.serve(ctx, conn) })
		}
	})
	return p, nil
}

// Close closes the listener and all connections.
func (p *DelayProxy) Close() error {
	p.cancel()
	err := p.listener.Close()
	p.wg.Wait()
	return err
}

// serve forwards one connection until either direction ends. A failure closes both sides, which is
// how the client and the server detect it.
func (p *DelayProxy) serve(ctx context.Context, client net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = client.Close() })
	server, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	for from, to := range map[net.Conn]net.Conn{client: server, server: client} {
		const maxInFlight = 1024
		inFlight := make(chan chunk, maxInFlight)
		p.wg.Go(func() { p.receive(ctx, from, inFlight) })
		p.wg.Go(func() {
			defer cancel()
			_ = deliver(to, inFlight)
		})
	}
	<-ctx.Done()
}

// chunk is the data of one read.
type chunk struct {
	data []byte
	due  time.Time
}

// receive reads chunks until the connection ends. It runs concurrently with deliver, so that the
// delays of consecutive chunks overlap.
func (p *DelayProxy) receive(ctx context.Context, from io.Reader, inFlight chan<- chunk) {
	defer close(inFlight)
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		select {
		case inFlight <- chunk{slices.Clone(buffer[:n]), time.Now().Add(p.delay)}:
		case <-ctx.Done():
			return
		}
	}
}

// deliver writes each chunk when it is due. It waits on a timerfd, because the Go runtime rounds
// the sleeps of an idle process to whole milliseconds.
func deliver(to io.Writer, inFlight <-chan chunk) (err error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer func() { err = errors.Join(err, timer.Close()) }()
	var expirations [8]byte
	for c := range inFlight {
		wait := max(time.Until(c.due), time.Nanosecond) // zero would disarm the timer
		setting := unix.ItimerSpec{Value: unix.NsecToTimespec(wait.Nanoseconds())}
		if err := unix.TimerfdSettime(fd, 0, &setting, nil); err != nil {
			return err
		}
		if _, err := timer.Read(expirations[:]); err != nil {
			return err
		}
		if _, err := to.Write(c.data); err != nil {
			return err
		}
	}
	return nil
}

// MeasureRoundTrip returns the median round-trip time through a DelayProxy with the given delay. It
// exceeds twice the delay by the time that the kernel needs to wake the proxy.
func MeasureRoundTrip(ctx context.Context, delay time.Duration) (_ time.Duration, err error) {
	const samples, anyPort = 51, "127.0.0.1:0"
	echo, err := new(net.ListenConfig).Listen(ctx, "tcp", anyPort)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, echo.Close()) }()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			_, _ = io.Copy(conn, conn) // the client reports a failure
			_ = conn.Close()
		}
	}()
	proxy, err := StartDelayProxy(ctx, anyPort, echo.Addr().String(), delay)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, proxy.Close()) }()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", proxy.listener.Addr().String())
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	times, message := make([]float64, samples), make([]byte, 1)
	for i := range times {
		start := time.Now()
		if _, err := conn.Write(message); err != nil {
			return 0, fmt.Errorf("send to the echo server: %w", err)
		}
		if _, err := conn.Read(message); err != nil {
			return 0, fmt.Errorf("receive from the echo server: %w", err)
		}
		times[i] = float64(time.Since(start))
	}
	return time.Duration(Median(times)), nil
}
