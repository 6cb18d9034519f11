package lockd_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
)

// rawClient is a minimal client of the wire protocol that sends one request at a time.
type rawClient struct {
	t       testing.TB
	conn    net.Conn
	r       *wire.Reader
	w       *frames.Writer
	lastID  uint64
	events  []wire.Message // received messages that were not responses
	welcome *wire.Welcome
}

func newRawClient(t testing.TB, conn net.Conn) *rawClient {
	return &rawClient{t: t, conn: conn, r: wire.NewReader(conn, wire.MaxFrameSize), w: frames.NewWriter(conn)}
}

// hello performs the protocol handshake.
func (c *rawClient) hello() error {
	hello := &wire.Hello{
		Magic:      wire.Magic,
		MinVersion: wire.MinVersion,
		MaxVersion: wire.MaxVersion,
		Role:       wire.RoleClient,
		Agent:      "test",
	}
	if err := c.send(hello); err != nil {
		return err
	}
	m, err := c.read(10 * time.Second)
	if err != nil {
		return err
	}
	welcome, ok := m.(*wire.Welcome)
	if !ok {
		return fmt.Errorf("got %+v, want a Welcome", m)
	}
	c.welcome = welcome
	return nil
}

// connect dials a node and performs the handshake. The connection is closed when the test ends.
func connect(
	t testing.TB,
	dial func(ctx context.Context, address string) (net.Conn, error),
	address string,
) *rawClient {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 10*time.Second)
	defer cancel()
	conn, err := dial(ctx, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	c := newRawClient(t, conn)
	if err := c.hello(); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *rawClient) send(m wire.Message) error {
	if err := c.w.Write(m); err != nil {
		return err
	}
	return c.w.Flush()
}

func (c *rawClient) read(timeout time.Duration) (wire.Message, error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	return c.r.Read()
}

// roundTrip sends a request and returns its response: a *wire.Reply, *wire.Failure or
// *wire.LockReply.
func (c *rawClient) roundTrip(request func(id uint64) wire.Message) (wire.Message, error) {
	c.lastID++
	if err := c.send(request(c.lastID)); err != nil {
		return nil, err
	}
	for {
		m, err := c.read(20 * time.Second)
		if err != nil {
			return nil, err
		}
		var id uint64
		switch m := m.(type) {
		case *wire.Reply:
			id = m.ID
		case *wire.Failure:
			id = m.ID
		case *wire.LockReply:
			id = m.ID
		}
		if id == c.lastID {
			return m, nil
		}
		c.events = append(c.events, m)
	}
}

// mustRoundTrip sends a request and fails the test unless the response is a Reply.
func (c *rawClient) mustRoundTrip(request func(id uint64) wire.Message) *wire.Reply {
	c.t.Helper()
	m, err := c.roundTrip(request)
	if err != nil {
		c.t.Fatal(err)
	}
	reply, ok := m.(*wire.Reply)
	if !ok {
		c.t.Fatalf("got response %+v, want a Reply", m)
	}
	return reply
}

func (c *rawClient) open(n uint64, ttl time.Duration) wire.Ref {
	c.t.Helper()
	var id wire.ID
	binary.BigEndian.PutUint64(id[:], n)
	reply := c.mustRoundTrip(func(i uint64) wire.Message { return &wire.Open{ID: i, Session: id, TTL: ttl} })
	if reply.Outcome.Code != wire.OK {
		c.t.Fatalf("Open: got %v, want OK", reply.Outcome.Code)
	}
	return wire.Ref{ID: id, Index: reply.Index}
}

func (c *rawClient) acquire(ref wire.Ref, seq uint64, name string, wait time.Duration) wire.Outcome {
	c.t.Helper()
	return c.mustRoundTrip(func(i uint64) wire.Message {
		return &wire.Acquire{
			ID:      i,
			Request: wire.Request{Session: ref, Seq: seq, Acked: seq - 1},
			Names:   []string{name},
			Mode:    locktypes.Exclusive,
			Wait:    wait,
			Owner:   seq,
		}
	}).Outcome
}

func (c *rawClient) release(ref wire.Ref, seq uint64, name string, token uint64) wire.Code {
	c.t.Helper()
	return c.mustRoundTrip(func(i uint64) wire.Message {
		return &wire.Release{
			ID:      i,
			Request: wire.Request{Session: ref, Seq: seq, Acked: seq - 1},
			Name:    name,
			Token:   token,
		}
	}).Outcome.Code
}

func (c *rawClient) get(name string) *wire.LockReply {
	c.t.Helper()
	m, err := c.roundTrip(func(i uint64) wire.Message { return &wire.Get{ID: i, Name: name, MaxEntries: 10} })
	if err != nil {
		c.t.Fatal(err)
	}
	reply, ok := m.(*wire.LockReply)
	if !ok {
		c.t.Fatalf("Get: got response %+v, want a LockReply", m)
	}
	return reply
}

// awaitEvent returns the first event that matches, including events that were received earlier.
func (c *rawClient) awaitEvent(timeout time.Duration, match func(wire.Message) bool) wire.Message {
	c.t.Helper()
	for _, m := range c.events {
		if match(m) {
			return m
		}
	}
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		m, err := c.read(time.Until(deadline))
		if err != nil {
			c.t.Fatal(err)
		}
		if match(m) {
			return m
		}
		c.events = append(c.events, m)
	}
	c.t.Fatalf("no matching event within %v", timeout)
	return nil
}

// keepAlive sends the first keepalive for a session on this connection and returns the response.
func (c *rawClient) keepAlive(ref wire.Ref) *wire.KeepAliveResponse {
	c.t.Helper()
	const number = 1
	if err := c.send(&wire.KeepAlive{Session: ref, Number: number}); err != nil {
		c.t.Fatal(err)
	}
	m := c.awaitEvent(10*time.Second, func(m wire.Message) bool {
		a, ok := m.(*wire.KeepAliveResponse)
		return ok && a.Session == ref && a.Number == number
	})
	resp, _ := m.(*wire.KeepAliveResponse)
	return resp
}

// renewWithRetry sends keepalives until one succeeds. Retries are needed because a keepalive that
// was forwarded to a failed leader is lost.
func (c *rawClient) renewWithRetry(ref wire.Ref, interval time.Duration) {
	c.t.Helper()
	for number := uint64(1); number < 100; number++ {
		if err := c.send(&wire.KeepAlive{Session: ref, Number: number}); err != nil {
			c.t.Fatal(err)
		}
		for deadline := time.Now().Add(interval); time.Now().Before(deadline); {
			m, err := c.read(time.Until(deadline))
			if resp, ok := m.(*wire.KeepAliveResponse); ok && resp.Result == 1 {
				return
			}
			if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				c.t.Fatal(err)
			}
		}
	}
	c.t.Fatal("no keepalive succeeded")
}
