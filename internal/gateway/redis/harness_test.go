package redis_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const serverAddress = "gateway:7379"

// A setup configures a fixture. The zero value selects the defaults.
type setup struct {
	accessFile string // enables access rules, and makes the gateway require a credential
	nodes      int    // the default is 1
	options    redis.Options
	wrap       func(net.Listener) net.Listener

	rejectsAtOnce bool // no acquisition can wait for admission
}

// A fixture is a Redis server and its cluster in a synctest bubble.
type fixture struct {
	t       *testing.T
	cluster *testcluster.Cluster
	gateway *gateway.Gateway
	stop    func() // stops the server and waits for Serve to return

	suspended atomic.Int64 // time that the gateway's host has missed
}

func withServer(t *testing.T, s setup, test func(t *testing.T, f *fixture)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t}
		if s.accessFile != "" {
			f.cluster = testcluster.StartBubble(t, max(s.nodes, 1), testcluster.BubbleAccess(t, s.accessFile))
		} else {
			f.cluster = testcluster.StartBubble(t, max(s.nodes, 1))
		}
		config := f.clientConfig("gateway")
		config.Suspended = func() time.Duration { return time.Duration(f.suspended.Load()) }
		options := gateway.Options{Client: config, RequireCredential: s.accessFile != ""}
		if s.rejectsAtOnce {
			options.MaxConnections = 1
		}
		g, err := gateway.New(options)
		check(t, err)
		f.gateway = g
		t.Cleanup(start(t, g.Run))
		listener, err := f.cluster.Net.Host("gateway").Listen(serverAddress)
		check(t, err)
		if s.wrap != nil {
			listener = s.wrap(listener)
		}
		f.stop = start(t, func(ctx context.Context) error { return redis.NewServer(g, s.options).Serve(ctx, listener) })
		t.Cleanup(f.stop)
		test(t, f)
	})
}

// start calls run in the background, and returns a function that cancels it and waits.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := run(ctx); err != nil {
			t.Error(err)
		}
	})
	return func() { cancel(); wg.Wait() }
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (f *fixture) clientConfig(host string) client.Config {
	return client.Config{Endpoints: f.cluster.Endpoints(), Dial: f.cluster.Net.Host(host).Dial}
}

// native returns a client of the cluster's own protocol.
func (f *fixture) native() *client.Client {
	c, err := client.New(f.clientConfig("native"))
	check(f.t, err)
	f.t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// A testConn is a connection to the Redis server.
type testConn struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

func (f *fixture) dial() *testConn {
	conn, err := f.cluster.Net.Host("app").Dial(f.t.Context(), serverAddress)
	check(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return newTestConn(f.t, conn)
}

func newTestConn(t *testing.T, conn net.Conn) *testConn {
	return &testConn{t: t, Conn: conn, in: bufio.NewReader(conn)}
}

func (c *testConn) send(data string) {
	c.t.Helper()
	_, err := io.WriteString(c, data)
	check(c.t, err)
}

// receive returns the next reply, or "closed". Strings are quoted, arrays are in brackets, maps are
// in braces, and other types appear as they are encoded.
func (c *testConn) receive() string {
	c.t.Helper()
	check(c.t, c.SetReadDeadline(time.Now().Add(time.Hour)))
	line, err := c.in.ReadString('\n')
	if netErr, ok := err.(net.Error); ok && netErr.Timeout() { //nolint:errorlint // the connection returns it directly
		return "no reply"
	} else if err != nil {
		return "closed"
	}
	line = strings.TrimSuffix(line, "\r\n")
	size, _ := strconv.Atoi(line[1:])
	switch kind := line[0]; {
	case size >= 0 && (kind == '$' || kind == '='):
		data := make([]byte, size+2)
		_, err := io.ReadFull(c.in, data)
		check(c.t, err)
		return strconv.Quote(string(data[:size]))
	case size >= 0 && kind == '*':
		return "[" + c.receiveMany(size) + "]"
	case kind == '%':
		return "{" + c.receiveMany(2*size) + "}"
	}
	return line
}

func (c *testConn) receiveMany(n int) string {
	c.t.Helper()
	replies := make([]string, n)
	for i := range replies {
		replies[i] = c.receive()
	}
	return strings.Join(replies, " ")
}

// do sends an inline command and returns its reply.
func (c *testConn) do(command string) string {
	c.t.Helper()
	c.send(command + "\r\n")
	return c.receive()
}

// run checks a transcript whose lines have the form "command => reply". A reply that ends with
// "..." is a prefix.
func (c *testConn) run(transcript string) {
	c.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(transcript)) {
		command, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		got := c.do(command)
		prefix, isPrefix := strings.CutSuffix(want, "...")
		if got != want && (!isPrefix || !strings.HasPrefix(got, prefix)) {
			c.t.Errorf("%.200s\n got: %.300s\nwant: %s", command, got, want)
		}
	}
}

func (c *testConn) runf(format string, args ...any) {
	c.t.Helper()
	c.run(fmt.Sprintf(format, args...))
}

func (c *testConn) expect(want string) {
	c.t.Helper()
	if got := c.receive(); got != want {
		c.t.Errorf("got %.300s, want %s", got, want)
	}
}

// token returns the fencing token of a key that must be held.
func (c *testConn) token(key string) uint64 {
	c.t.Helper()
	token, err := strconv.ParseUint(strings.TrimPrefix(c.do("LOCKD.TOKEN "+key), ":"), 10, 64)
	check(c.t, err)
	return token
}

// runTranscript checks a transcript on a new server.
func runTranscript(t *testing.T, transcript string) {
	t.Helper()
	withServer(t, setup{}, func(_ *testing.T, f *fixture) { f.dial().run(transcript) })
}
