package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// agent is what the client calls itself.
const agent = "lockd-go/1"

// link is a connection that a node has welcomed.
type link struct {
	dir      *directory
	endpoint string
	welcome  *wire.Welcome
	raw      net.Conn // below TLS, if there is any
	conn     net.Conn
	reader   *wire.Reader
	out      *sendQueue
	rtt      time.Duration // estimated round-trip time

	leader uint64 // by the last news that came over it
}

// run reads until the connection breaks or ctx ends, hands each message to take, and sends what is put into the send queue. It returns when
// nothing of the link runs any more.
func (l *link) run(ctx context.Context, take func(wire.Message)) error {
	done, written := make(chan struct{}), make(chan struct{})
	var writeErr error
	go func() {
		defer close(written)
		writeErr = l.out.write(l.conn, done)
		l.close()
	}()
	stop := context.AfterFunc(ctx, l.close)
	err := l.read(take)
	stop()
	l.close()
	close(done)
	<-written
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, net.ErrClosed) { // the writer closed it
		err = writeErr
	}
	return err
}

func (l *link) read(take func(wire.Message)) error {
	for {
		m, err := l.reader.Read()
		if err != nil {
			if _, ok := errors.AsType[*wire.BodyError](err); ok {
				continue // the stream goes on behind it, and what it was the answer to is asked for again
			}
			return err
		}
		if bye, ok := m.(*wire.Goodbye); ok {
			return refusal(bye, l.endpoint)
		}
		take(m)
	}
}

// close closes the connection immediately. It bypasses TLS, which would wait for the network.
func (l *link) close() {
	_ = l.raw.Close() // the link is unusable either way
	l.dir.closed(l)
}

// visit marks a context in which connections are made that serve no session: a node that is full takes a few such.
type visit struct{}

func visiting(ctx context.Context) context.Context { return context.WithValue(ctx, visit{}, true) }

// open dials a node and performs the handshake. It calls connected, if not nil, between the two.
// If mayReplace is true, the node's cluster can replace one without a leader.
func (d *directory) open(ctx context.Context, endpoint string, mayReplace bool, connected func()) (*link, error) {
	start := time.Now()
	raw, err := d.reach(ctx, endpoint)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", endpoint, err)
	}
	dialed := time.Now()
	if connected != nil {
		connected()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, welcomePatience, noAnswer(welcomePatience))
	defer cancel()
	l := &link{dir: d, endpoint: endpoint, raw: raw, conn: raw, out: newSendQueue()}
	stop := context.AfterFunc(ctx, l.close)
	err = l.greet(ctx, d, mayReplace)
	if !stop() || err != nil {
		l.close()
		return nil, fmt.Errorf("connect to %s: %w", endpoint, cmpErr(context.Cause(ctx), err))
	}
	// Either step can take much longer than a round trip: the dial includes the DNS lookup, and the
	// handshake depends on the load of the node.
	l.rtt = min(dialed.Sub(start), time.Since(dialed))
	if d.tls == nil {
		l.out.quick = directOf(raw)
	}
	return l, nil
}

// reach connects to an address.
func (d *directory) reach(ctx context.Context, endpoint string) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, dialPatience, noAnswer(dialPatience))
	defer cancel()
	raw, err := d.dial(ctx, endpoint)
	if err != nil {
		return nil, cmpErr(context.Cause(ctx), err)
	}
	return raw, nil
}

func noAnswer(within time.Duration) error { return fmt.Errorf("no answer within %v", within) }

// cmpErr returns the first that is not nil.
func cmpErr(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// greet performs the TLS handshake, sends Hello and reads Welcome.
func (l *link) greet(ctx context.Context, d *directory, mayReplace bool) error {
	if d.tls != nil {
		secure, err := secured(ctx, l.raw, d.tls, l.endpoint)
		if err != nil {
			return err
		}
		l.conn = secure
	}
	cluster, incarnation := d.helloIDs(mayReplace)
	hello, err := wire.Append(nil, &wire.Hello{
		Magic: wire.Magic, VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Role: wire.RoleClient, Cluster: cluster,
		Incarnation: incarnation, Agent: agent, Credential: d.credential, Visitor: ctx.Value(visit{}) != nil,
	})
	if err != nil {
		return err
	}
	if _, err := l.conn.Write(hello); err != nil {
		return err
	}
	l.reader = wire.NewReader(socket.NewReader(l.conn), wire.FrameMax) // a Welcome that names many nodes is long
	m, err := l.reader.Read()
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.Goodbye:
		return refusal(m, l.endpoint)
	case *wire.Welcome:
		l.welcome = m
		outdated, err := d.welcomed(l, mayReplace)
		for _, old := range outdated {
			old.close()
		}
		return err
	default:
		return fmt.Errorf("it answers Hello with %v", m.Type())
	}
}
