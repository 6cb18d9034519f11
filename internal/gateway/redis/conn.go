package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// Limits of one command. Until a connection has authenticated, they only need to admit HELLO.
const (
	maxArguments                  = 1024
	maxCommandSize                = 1 << 20
	maxUnauthenticatedArguments   = 10
	maxUnauthenticatedCommandSize = 16 << 10
)

const (
	// authTimeout is the time in which a connection must authenticate, if that is required.
	authTimeout = 30 * time.Second

	// maxBurstGap is the longest time for which a burst waits for its next command.
	maxBurstGap = 100 * time.Millisecond
)

// A conn is the state of one client connection. It belongs to the goroutine that runs serve.
type conn struct {
	server  *Server
	stream  *stream
	id      int64
	owner   uint64 // identifies the connection among those of all gateways
	host    string // the client's machine
	address string // host and the client's port
	closing bool   // the connection ends after the current reply

	libraryName, libraryVersion string // from CLIENT SETINFO

	committed  *gateway.Caller // the caller of the current command, once its transaction has succeeded
	created    tokenRing       // the holds that this connection created most recently
	unreleased unreleasedLocks
	session
}

// A session is the part of a connection's state that RESET clears.
type session struct {
	version       int // of the protocol
	authenticated bool
	credential    string
	name          string // from CLIENT SETNAME
	db            int
	multi         *multi // nil outside MULTI
	watches       watches
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{server: s, stream: newStream(nc, &s.pauses), id: s.lastID.Add(1), address: nc.RemoteAddr().String()}
	c.unreleased = newUnreleasedLocks()
	c.owner = 1 + rand.Uint64N(1<<53-1) // exact in JSON
	if host, port, err := net.SplitHostPort(c.address); err == nil {
		// A loopback address would not identify the machine that holds a lock.
		if ip, err := netip.ParseAddr(host); err == nil && ip.IsLoopback() {
			host = cmp.Or(s.hostname, host)
		}
		c.host, c.address = host, net.JoinHostPort(host, port)
	}
	return c
}

// serve runs the client's commands in order until the connection ends or ctx is canceled.
//
// Scripts, transactions and TLS handshakes grow a goroutine's stack, and the runtime is slow to
// shrink it. They run in bursts on short-lived goroutines, so an idle connection has a small stack.
func (c *conn) serve(ctx context.Context) {
	ctx = gateway.WithConn(ctx, c.stream.conn)
	defer c.stream.close()
	defer context.AfterFunc(ctx, c.stream.interrupt)()
	var wg sync.WaitGroup
	wg.Go(func() { c.closing = !c.open(ctx) })
	wg.Wait()
	ctx = context.WithoutCancel(ctx) // an abandoned command would have an unknown outcome
	for !c.closing && c.stream.wait(time.Time{}) == nil {
		wg.Go(func() { c.runBurst(ctx) })
		wg.Wait()
	}
}

// open prepares the connection for its first command, and reports whether it succeeded.
func (c *conn) open(ctx context.Context) bool {
	err := c.stream.handshake(requestTimeout)
	switch {
	case err == nil:
		c.resetSession(ctx)
	case ctx.Err() != nil || errors.Is(err, io.EOF): // a shutdown or a TCP health check
	case c.server.shouldWarn():
		c.server.options.Logger.Warn("TLS handshake with a Redis client failed", "client", c.address, "error", err)
	}
	return err == nil
}

// runBurst runs commands until the connection becomes idle.
func (c *conn) runBurst(ctx context.Context) {
	var end time.Time
	for !c.closing {
		if time.Until(end) < maxBurstGap/2 { // a new deadline for every command would be slower
			end = time.Now().Add(maxBurstGap)
		}
		if err := c.stream.wait(end); err != nil {
			c.closing = !errors.Is(err, errIdle)
			return
		}
		limits := resp.Limits{Arguments: maxArguments, Bytes: maxCommandSize}
		if !c.authenticated {
			limits = resp.Limits{Arguments: maxUnauthenticatedArguments, Bytes: maxUnauthenticatedCommandSize}
		}
		args, err := c.stream.readCommand(limits)
		switch {
		case err != nil:
			c.reportProtocolError(err)
			c.closing = true
		case len(args) == 0:
		case strings.EqualFold(args[0], "post") || strings.EqualFold(args[0], "host:"):
			// A web page can make a browser send a request whose body contains inline commands.
			if c.server.shouldWarn() {
				c.server.options.Logger.Warn("closed a Redis connection that sent an HTTP request", "client", c.address)
			}
			c.closing = true
		default:
			c.reply(ctx, c.handle(ctx, args))
		}
	}
}

// reply queues the reply to the current command. The reply of a transaction is sent at once,
// because a hold may end while the next command waits for the cluster.
func (c *conn) reply(ctx context.Context, reply resp.Value) {
	c.stream.write(reply, c.version)
	if c.committed != nil && c.stream.flushBy(c.committed.ReplyBy()) != nil {
		c.committed.ReplyFailed(ctx)
		c.closing = true
	}
	c.committed = nil
}

func (c *conn) reportProtocolError(err error) {
	if malformed, ok := errors.AsType[resp.ProtocolError](err); ok {
		text := "ERR " + malformed.Error()
		if !c.authenticated {
			text += " before authentication"
		}
		c.stream.write(resp.NewError(text), c.version)
	}
}

// resetSession puts the connection into its initial state.
func (c *conn) resetSession(ctx context.Context) {
	c.session = session{version: 2}
	c.authenticated = c.server.gateway.Authenticate(ctx, "") == nil // does not contact the cluster
	// RESET must not restart the timeout.
	if !c.authenticated && c.stream.expires.IsZero() {
		c.stream.expires = time.Now().Add(authTimeout)
	}
}

// handle runs or queues one command and returns its reply.
func (c *conn) handle(ctx context.Context, args []string) resp.Value {
	cmd := c.server.lookup(args[0])
	operation := "unknown"
	if cmd != nil {
		operation = cmd.name
	}
	ctx, end := c.server.gateway.StartRequest(ctx, gateway.Redis, operation)
	reply, err := c.dispatch(ctx, cmd, args)
	end(err)
	if err != nil {
		return errorReply(operation, err)
	}
	return reply
}

func (c *conn) dispatch(ctx context.Context, cmd *command, args []string) (resp.Value, error) {
	var err error
	switch {
	case cmd == nil:
		err = unknownCommand(args[0])
	case !cmd.accepts(args):
		err = wrongArity(cmd.name)
	case !c.authenticated && !cmd.has(beforeAuth):
		err = errNoAuth
	case c.multi != nil && !cmd.has(notQueued):
		if err = c.multi.add(cmd, args); err == nil {
			return resp.NewStatus("QUEUED"), nil
		}
	case cmd.has(usesKeys):
		return c.transact(ctx, func(x *execution) (resp.Value, error) {
			x.args, x.outsideMulti = args, true
			return cmd.run(x, ctx, args)
		})
	default:
		x := &execution{conn: c, db: c.db}
		return cmd.run(x, ctx, args)
	}
	if c.multi != nil {
		c.multi.failed = true
	}
	return resp.Value{}, err
}

// caller returns the description of the client that the cluster records for its holds.
func (c *conn) caller() *gateway.Caller {
	return &gateway.Caller{
		Protocol:   gateway.Redis,
		Credential: c.credential,
		Identity:   cmp.Or(c.name, c.address),
		Host:       c.host,
		Owner:      c.owner,
		HasLeft:    c.stream.hasLeft,
	}
}

func wrongArity(name string) error {
	return redisError(fmt.Sprintf("ERR wrong number of arguments for '%s' command", name))
}
