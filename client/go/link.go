package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// userAgent identifies this client in the handshake.
	userAgent = "lockd-go/1"

	// readAheadBytes is the size to which the read buffer of a busy link grows. It holds several
	// hundred responses.
	readAheadBytes = 16 << 10
)

// A link is a connection to a node that has completed the handshake.
type link struct {
	dir      *directory
	endpoint string
	welcome  *wire.Welcome
	raw      net.Conn // the connection underneath TLS, if TLS is used
	conn     net.Conn
	reader   *wire.Reader
	out      *sendQueue
	rtt      time.Duration // estimated round-trip time

	closed atomic.Bool

	leader uint64 // leader most recently reported on this link
}

// run passes each received message to handle and writes queued messages, until the connection
// breaks or ctx is canceled. It returns after the writer goroutine has exited.
func (l *link) run(ctx context.Context, handle func(wire.Message)) error {
	done, writerDone := make(chan struct{}), make(chan struct{})
	var writeErr error
	go func() {
		defer close(writerDone)
		writeErr = l.out.writeLoop(l.conn, done)
		l.close()
	}()
	stop := context.AfterFunc(ctx, l.close)
	err := l.read(handle)
	stop()
	l.close()
	close(done)
	<-writerDone
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, net.ErrClosed) { // the writer closed it
		err = writeErr
	}
	return err
}

func (l *link) read(handle func(wire.Message)) error {
	for {
		m, err := l.reader.Read()
		if err != nil {
			if _, ok := errors.AsType[*wire.BodyError](err); ok {
				continue // framing is intact, and the request will be retried
			}
			return err
		}
		if bye, ok := m.(*wire.Goodbye); ok {
			return goodbyeError(bye, l.endpoint)
		}
		l.dir.markReceived()
		if stall, ok := m.(*wire.DiskStalled); ok {
			l.dir.diskStall.Store(&diskStall{stall.Text, time.Now()})
			continue
		}
		handle(m)
	}
}

// close closes the connection without blocking. It bypasses TLS, whose Close uses the network.
func (l *link) close() {
	l.dir.removeLink(l)
	if l.closed.Swap(true) {
		return
	}
	if _, isSocket := l.raw.(*net.TCPConn); isSocket {
		closeConn(l.raw)
		return
	}
	l.dir.tasks.start(func() { closeConn(l.raw) }) // the connection of a dial function can block too
}

func closeConn(conn net.Conn) {
	_ = conn.Close() // the connection is unusable either way
}

// sessionlessKey is the context key that marks connections without a session. A node that is at its
// connection limit still accepts a few of them.
type sessionlessKey struct{}

func withSessionless(ctx context.Context) context.Context {
	return context.WithValue(ctx, sessionlessKey{}, true)
}

// open dials a node and performs the handshake. If onDialed is not nil, it is called after each dial
// and before the handshake. If mayReplace is true, the client may switch to the node's cluster; see
// replaceableLocked.
func (d *directory) open(ctx context.Context, endpoint string, mayReplace bool, onDialed func()) (*link, error) {
	addresses, err := d.resolver.resolve(ctx, endpoint)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", endpoint, err)
	}
	if d.loopbackOnly && d.resolver != nil {
		addresses = slices.DeleteFunc(addresses, isRemote)
	}
	switch len(addresses) {
	case 0:
		return nil, d.plaintextError(endpoint)
	case 1:
		return d.openAddress(ctx, endpoint, addresses[0], mayReplace, onDialed)
	}
	return d.openFirst(ctx, endpoint, addresses, mayReplace, onDialed)
}

// openFirst is like open, for an endpoint with several addresses. It tries the next one when an
// attempt fails or is slow, and returns the first link. If all fail, it returns the error of an
// address that has accepted the connection, because that one names the cause.
func (d *directory) openFirst(
	ctx context.Context,
	endpoint string,
	addresses []string,
	mayReplace bool,
	onDialed func(),
) (*link, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	updates := make(chan attemptUpdate)
	start := func(cand *candidate) {
		d.startAttempt(ctx, cand, updates, func(onDialed func()) (*link, error) {
			return d.openAddress(ctx, endpoint, cand.address, mayReplace, onDialed)
		})
	}
	var dialErr, handshakeErr error
	hasDialed := make(map[*candidate]bool)
	next := time.NewTimer(0)
	defer next.Stop()
	for started, failed := 0, 0; failed < len(addresses); {
		select {
		case <-next.C:
			if started < len(addresses) {
				start(&candidate{address: addresses[started]})
				started++
				next.Reset(dialHedgeDelay)
			}
		case update := <-updates:
			switch {
			case update.dialed:
				hasDialed[update.candidate] = true
				next.Reset(handshakeHedgeDelay)
				if onDialed != nil {
					onDialed()
				}
				continue
			case update.err == nil:
				return update.link, nil
			case hasDialed[update.candidate]:
				handshakeErr = firstError(handshakeErr, update.err)
			default:
				dialErr = firstError(dialErr, update.err)
			}
			failed++
			next.Reset(0)
		case <-ctx.Done():
			return nil, fmt.Errorf("connect to %s: %w", endpoint, context.Cause(ctx))
		}
	}
	return nil, firstError(handshakeErr, dialErr)
}

// openAddress is like open, for one of the endpoint's addresses.
func (d *directory) openAddress(
	ctx context.Context,
	endpoint, address string,
	mayReplace bool,
	onDialed func(),
) (*link, error) {
	start := time.Now()
	raw, err := d.dialWithTimeout(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", endpoint, err)
	}
	dialed := time.Now()
	if onDialed != nil {
		onDialed()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, handshakeTimeout, timeoutError(handshakeTimeout))
	defer cancel()
	l := &link{dir: d, endpoint: endpoint, raw: raw, conn: raw, out: newSendQueue()}
	if d.loopbackOnly && isRemotePlaintext(raw) { // Config.Dial has resolved the name
		l.close()
		return nil, d.plaintextError(endpoint)
	}
	stop := context.AfterFunc(ctx, l.close)
	creds, reloadErr := d.creds.reload(ctx, d.tasks)
	err = l.handshake(ctx, creds, mayReplace)
	if !stop() || err != nil {
		l.close()
		if errors.Is(reloadErr, errSlowFiles) && errors.Is(err, ErrUnauthenticated) {
			err = errors.New(err.Error()) // not permanent, because the file may contain a new credential
		}
		err = firstError(context.Cause(ctx), withHandshakeHint(err, creds.tls))
		err = fmt.Errorf("connect to %s: %w", endpoint, err)
		if cause := firstError(reloadErr, creds.checkExpiry()); cause != nil {
			err = fmt.Errorf("%w (%w)", err, cause)
		}
		return nil, err
	}
	// Estimate the round-trip time from the faster of the dial and the handshake. Each can take
	// much longer than a round trip: Config.Dial may include a DNS lookup, and the handshake
	// depends on the load of the node.
	l.rtt = min(dialed.Sub(start), time.Since(dialed))
	if creds.tls == nil {
		l.out.directWriter = newDirectWriter(raw)
	}
	return l, nil
}

// dialWithTimeout dials address, giving up after dialTimeout.
func (d *directory) dialWithTimeout(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, dialTimeout, timeoutError(dialTimeout))
	defer cancel()
	dial := func() (net.Conn, error) { return d.dial(ctx, address) }
	raw, err := callInterruptibly(ctx, d.tasks, address, dial, closeConn)
	if err != nil {
		return nil, firstError(context.Cause(ctx), err)
	}
	return raw, nil
}

func timeoutError(timeout time.Duration) error { return fmt.Errorf("no response within %v", timeout) }

// firstError returns the first non-nil error, or nil if there is none.
func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// handshake performs the TLS handshake if TLS is enabled, sends Hello and reads Welcome.
func (l *link) handshake(ctx context.Context, creds credentials, mayReplace bool) error {
	d := l.dir
	if creds.tls != nil {
		// The handshake calls the functions in the application's TLS configuration. If it is
		// abandoned, the caller closes the connection.
		handshake := func() (net.Conn, error) { return handshakeTLS(ctx, l.raw, creds.tls, l.endpoint) }
		tlsConn, err := callInterruptibly(ctx, d.tasks, l.endpoint, handshake, func(net.Conn) {})
		if err != nil {
			return err
		}
		l.conn = tlsConn
	}
	cluster, incarnation := d.helloIDs(mayReplace)
	hello, err := wire.Append(nil, &wire.Hello{
		Magic:       wire.Magic,
		MinVersion:  wire.MinVersion,
		MaxVersion:  wire.MaxVersion,
		Role:        wire.RoleClient,
		Cluster:     cluster,
		Incarnation: incarnation,
		Agent:       userAgent,
		Credential:  creds.secret,
		Sessionless: ctx.Value(sessionlessKey{}) != nil,
	})
	if err != nil {
		return err
	}
	if _, err := l.conn.Write(hello); err != nil {
		return err
	}
	// A Welcome can be large if the cluster has many nodes.
	l.reader = wire.NewReader(socket.NewReader(l.conn), wire.MaxFrameSize)
	l.reader.SetReadAhead(readAheadBytes)
	m, err := l.reader.Read()
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.Goodbye:
		return goodbyeError(m, l.endpoint)
	case *wire.Welcome:
		l.welcome = m
		outdated, err := d.addLink(l, mayReplace)
		for _, old := range outdated {
			old.close()
		}
		return err
	default:
		return fmt.Errorf("unexpected handshake response %v", m.Type())
	}
}
