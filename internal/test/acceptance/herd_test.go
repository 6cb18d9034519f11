package acceptance

import (
	"encoding/binary"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestPitfallThunderingHerd queues many waiters for one lock on a single connection. A release must
// wake exactly one waiter, and the bytes sent must not depend on the length of the queue. Package
// locktable tests the state changes of a release with 100,000 waiters.
func TestPitfallThunderingHerd(t *testing.T) {
	tier.System(t)
	bytes := map[int]int64{}
	for _, waiters := range []int{50, 5000} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.StartBubble(t, 3)
			bytes[waiters] = measureRelease(t, c, waiters)
		})
	}
	if extra := bytes[5000] - bytes[50]; extra > 16 { // larger integers take more bytes
		t.Errorf("a release sent %d bytes with 5,000 waiters and %d with 50, want at most 16 more",
			bytes[5000], bytes[50])
	}
}

// countingConn counts the bytes read from a connection.
type countingConn struct {
	net.Conn
	bytesRead int64
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytesRead += int64(n)
	return n, err
}

// rawClient uses the wire protocol directly to run many sessions on one connection.
type rawClient struct {
	t      *testing.T
	conn   *countingConn
	r      *wire.Reader
	w      *frames.Writer
	lastID uint64
}

func (c *rawClient) send(m wire.Message) {
	c.t.Helper()
	if err := c.w.Write(m); err != nil {
		c.t.Fatal(err)
	}
	if err := c.w.Flush(); err != nil {
		c.t.Fatal(err)
	}
}

// readReply returns the reply to the most recent request. It discards all other messages.
func (c *rawClient) readReply() *wire.Reply {
	c.t.Helper()
	for {
		m, err := c.r.Read()
		if err != nil {
			c.t.Fatal(err)
		}
		switch m := m.(type) {
		case *wire.Reply:
			if m.ID == c.lastID {
				return m
			}
		case *wire.Failure:
			c.t.Fatalf("request rejected: %+v", m)
		}
	}
}

func (c *rawClient) openSession(n int) wire.Ref {
	c.t.Helper()
	var id wire.ID
	binary.BigEndian.PutUint64(id[:], uint64(n)+1)
	c.lastID++
	c.send(&wire.Open{ID: c.lastID, Session: id, TTL: 10 * time.Minute})
	return wire.Ref{ID: id, Index: c.readReply().Index}
}

func (c *rawClient) acquire(ref wire.Ref, seq uint64, want wire.Code) wire.Outcome {
	c.t.Helper()
	c.lastID++
	c.send(&wire.Acquire{
		ID:      c.lastID,
		Request: wire.Request{Session: ref, Seq: seq},
		Names:   []string{"hot"},
		Mode:    locktypes.Exclusive,
		Wait:    wire.Forever,
		Owner:   seq,
	})
	out := c.readReply().Outcome
	if out.Code != want {
		c.t.Fatalf("acquire: got %v, want %v", out.Code, want)
	}
	return out
}

// measureRelease releases a lock that has the given number of waiters, and returns the number of
// bytes that the node sends as a result.
func measureRelease(t *testing.T, cluster *testcluster.Cluster, waiters int) int64 {
	t.Helper()
	raw, err := cluster.Net.Host("raw-client").Dial(t.Context(), cluster.Endpoints()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = raw.Close() }()
	conn := &countingConn{Conn: raw}
	c := &rawClient{t: t, conn: conn, r: wire.NewReader(conn, wire.MaxFrameSize), w: frames.NewWriter(raw)}
	c.send(&wire.Hello{
		Magic:      wire.Magic,
		MinVersion: wire.MinVersion,
		MaxVersion: wire.MaxVersion,
		Role:       wire.RoleClient,
		Agent:      "raw-client",
	})
	if m, err := c.r.Read(); err != nil || m.Type() != (&wire.Welcome{}).Type() {
		t.Fatalf("handshake: got %v, %v; want a Welcome", m, err)
	}
	const waitersPerSession = 50
	holder := c.openSession(0)
	grant := c.acquire(holder, 1, wire.Granted)
	for i := range waiters / waitersPerSession {
		ref := c.openSession(i + 1)
		for seq := range uint64(waitersPerSession) {
			c.acquire(ref, seq+1, wire.Queued)
		}
	}
	synctest.Wait()
	before := conn.bytesRead
	c.lastID++
	c.send(&wire.Release{
		ID:      c.lastID,
		Request: wire.Request{Session: holder, Seq: 2, Acked: 1},
		Name:    "hot",
		Token:   grant.Token,
	})
	wokenWaiters := 0
	// Read until the deadline. The sessions have a TTL of ten minutes, so the node sends no
	// unrelated messages in that time.
	if err := raw.SetReadDeadline(time.Now().Add(900 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := c.r.Read()
		if err != nil {
			break
		}
		if _, ok := m.(*wire.WaitOver); ok {
			wokenWaiters++
		}
	}
	if wokenWaiters != 1 {
		t.Errorf("the release woke %d of %d waiters, want 1", wokenWaiters, waiters)
	}
	return conn.bytesRead - before
}
