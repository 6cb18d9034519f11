package acceptance

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	anyNode     = -1
	hostLatency = time.Millisecond // One-way latency between a host and a node.
)

// appHost is a machine with one Go client, one HTTP client and one gateway.
type appHost struct {
	host    string
	role    *role
	ttl     time.Duration
	node    int // The only node that the host can reach, or anyNode.
	dial    func(ctx context.Context, address string) (net.Conn, error)
	client  *client.Client
	http    *http.Client
	gateway *gateway.Gateway

	config client.Config // Configuration of client.
	// delayRelease makes later requests of the host overtake its next Release.
	delayRelease *atomic.Bool
}

func (w *workload) newHost(t *testing.T, host string, role *role, node int) *appHost {
	t.Helper()
	r := w.seed.newRand(host)
	h := &appHost{host: host, role: role, node: node, ttl: oneOf(r, time.Second, 2*time.Second, 3*time.Second)}
	h.delayRelease = new(atomic.Bool)
	if w.isSlow {
		h.ttl = w.maxKeyTTL
	}
	network := w.cluster.Net.Host(host)
	w.eachNode(func(node string) { w.cluster.Net.Delay(node, host, hostLatency) })
	h.dial = func(ctx context.Context, address string) (net.Conn, error) {
		if node != anyNode && address != w.cluster.Addresses(node).Client {
			return nil, syscall.EHOSTUNREACH
		}
		conn, err := network.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return &tappedConn{Conn: conn, recorder: w.recorder, delayRelease: h.delayRelease}, nil
	}
	h.http = &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return network.Dial(ctx, address)
		},
	}}
	t.Cleanup(h.http.CloseIdleConnections)
	h.client = dialFrom(t, w.cluster, host, h.ttl, func(c *client.Config) {
		c.Dial, c.Credential, c.Program = h.dial, w.credential(role), programOf(host)
		c.RequestTimeout = oneOf(r, 500*time.Millisecond, 2*time.Second)
		c.Prefer = oneOf(r, client.PreferLeader, client.PreferLearners)
		c.Suspended = func() time.Duration { return 0 } // The default reads the real clock.
		c.OnUnreachable = func(time.Duration, error) {} // The default logs a warning.
		if w.seed.chance(r, "session grace") {
			c.Grace = max(time.Second, w.minGrace)
		}
		h.config, h.gateway = *c, w.startGateway(t, *c)
	})
	return h
}

func (w *workload) credential(r *role) []byte {
	if !w.hasAccessRules {
		return nil
	}
	return []byte(r.name)
}

// tappedConn is a connection that counts the frames that a client sends, and the connection resets
// that drop a response.
type tappedConn struct {
	net.Conn
	recorder     *recorder
	delayRelease *atomic.Bool // See appHost.

	mu               sync.Mutex // guards the fields below
	partialFrame     []byte     // The start of a frame that has not been written completely.
	awaitingResponse bool       // A request was sent and nothing has been read since.
}

const lengthSize = 4 // Size of a frame's length prefix.

// divertRelease returns the length of a Release at the start of b that it will write later, or 0.
// A node reorders requests in the same way if it has to retry one, but that is rare.
func (c *tappedConn) divertRelease(b []byte) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.partialFrame) > 0 || len(b) <= lengthSize || wire.Type(b[lengthSize]) != wire.TypeRelease {
		return 0
	}
	size := lengthSize + int(binary.BigEndian.Uint32(b))
	if size > len(b) || !c.delayRelease.Swap(false) {
		return 0
	}
	c.recorder.count("release delayed")
	frame := slices.Clone(b[:size])
	time.AfterFunc(10*hostLatency, func() { _, _ = c.Conn.Write(frame) })
	return size
}

func (c *tappedConn) Write(b []byte) (int, error) {
	diverted := c.divertRelease(b)
	n, err := c.Conn.Write(b[diverted:])
	n += diverted
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.partialFrame = append(c.partialFrame, b[:n]...); len(c.partialFrame) > lengthSize; {
		size := lengthSize + int(binary.BigEndian.Uint32(c.partialFrame))
		if len(c.partialFrame) < size {
			break
		}
		kind := wire.Type(c.partialFrame[lengthSize])
		c.recorder.count("sent " + kind.String())
		c.partialFrame, c.awaitingResponse = c.partialFrame[size:], c.awaitingResponse || isRequest(kind)
	}
	return n, err
}

func (c *tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recorder.countIf(c.awaitingResponse && errors.Is(err, syscall.ECONNRESET), "response lost")
	c.awaitingResponse = false
	return n, err
}
