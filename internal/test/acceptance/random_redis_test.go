package acceptance

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
	"github.com/lockd/lockd/internal/security/access"
)

// The scripts take the holder's value and a number of milliseconds, and return 1 on success.
const (
	ifOwner       = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end "
	ownedScript   = ifOwner + "return 1"
	releaseScript = ifOwner + "return redis.call('del', KEYS[1])"
	renewScript   = ifOwner + "return redis.call('pexpire', KEYS[1], ARGV[2])"
	raiseScript   = ifOwner + "return redis.call('pexpire', KEYS[1], ARGV[2], 'gt')"
	extendScript  = ifOwner + "return redis.call('pexpire', KEYS[1], redis.call('pttl', KEYS[1]) + ARGV[2])"
	obtainScript  = "if redis.call('set', KEYS[1], ARGV[1], 'nx', 'px', ARGV[2]) then return 1 end " + renewScript
)

// redisReply is the text of a bulk string, or the line of any other reply. It is empty if the
// client closed the connection first.
type redisReply string

func (r redisReply) isSuccess() bool { return r == "+OK" || r == ":1" }
func (r redisReply) isError() bool   { return strings.HasPrefix(string(r), "-") }
func (r redisReply) isUnknown() bool { return r == "" || r.isError() }

// redisClient is a model of a Redis lock library.
type redisClient struct {
	gatewayClient
	value  string
	ttl    time.Duration
	until  time.Time // End of the hold, according to the replies.
	conn   net.Conn  // Nil while disconnected.
	reader *bufio.Reader
	unread int // Outstanding replies to the commands of the application's other threads.
}

func (a *actor) newRedisClient() *redisClient {
	return &redisClient{
		gatewayClient: a.newGatewayClient(gateway.Redis),
		ttl:           maxShortfall + randomDuration(a.rand, a.maxKeyTTL/oneOf[time.Duration](a.rand, 2, 2, 6)),
	}
}

// redisMutex uses a new value for each acquisition and renews by resetting the TTL, like redsync.
// Some locks have no TTL, which is the default in Laravel.
func (a *actor) redisMutex(ctx context.Context) {
	c := a.newRedisClient()
	defer c.disconnect()
	hasTTL := a.rand.IntN(3) > 0
	if !c.setNX(ctx, hasTTL) {
		return
	}
	for c.workAWhile(ctx); hasTTL && a.rand.IntN(2) == 0; c.workAWhile(ctx) {
		if c.eval(ctx, "renew", renewScript, c.ttl).isSuccess() {
			c.relyUntil("Redis renewal", expiryOf(c.ttl))
		}
	}
	c.finish(ctx)
}

// redisReusedValue uses one value for all acquisitions of a process, as Spring's RedisLockRegistry
// does. An acquisition that finds this value renews the key.
func (a *actor) redisReusedValue(ctx context.Context) {
	c := a.newRedisClient()
	defer c.disconnect()
	c.value, c.ttl = c.identity, a.maxKeyTTL
	for range 2 + a.rand.IntN(3) {
		reply := c.store(ctx, "obtain", "EVAL", obtainScript, 1, c.name, c.value, c.ttl.Milliseconds())
		if !reply.isSuccess() {
			pause(ctx, randomDuration(a.rand, 100*time.Millisecond))
			continue
		}
		c.relyUntil("Redis acquisition with a reused value", expiryOf(c.ttl))
		c.workAWhile(ctx)
		c.stopRelying()
		c.eval(ctx, "release", releaseScript, 0)
	}
}

// redisExtender makes changes that depend on the remaining TTL, such as redis-py's Lock.extend.
// None of them may shorten the hold.
func (a *actor) redisExtender(ctx context.Context) {
	c := a.newRedisClient()
	defer c.disconnect()
	if !c.setNX(ctx, true) {
		return
	}
	for range 1 + a.rand.IntN(3) {
		c.workAWhile(ctx)
		amount := randomDuration(a.rand, a.maxKeyTTL/6)
		switch a.rand.IntN(4) {
		case 0:
			if c.eval(ctx, "raise", raiseScript, amount).isSuccess() {
				c.relyUntil("Redis PEXPIRE GT", later(c.until, expiryOf(amount)))
			}
		case 1:
			c.stopRelying() // The token changes.
			previous := c.value
			c.value += "'"
			if !c.store(ctx, "replace", "SET", c.name, c.value, "IFEQ", previous, "KEEPTTL").isSuccess() {
				return
			}
			c.relyUntil("Redis KEEPTTL", c.until)
		default:
			if c.eval(ctx, "extend", extendScript, amount).isSuccess() {
				c.relyUntil("Redis extension", c.until.Add(amount))
			}
		}
	}
	c.finish(ctx)
}

// expiryOf returns the guaranteed end of a TTL that a gateway has just confirmed.
func expiryOf(ttl time.Duration) time.Time { return time.Now().Add(ttl - maxShortfall) }

func (c *redisClient) relyUntil(action string, until time.Time) {
	c.until = until
	c.countIf(c.unread > 0, "success in a pipeline")
	c.rely(action, c.oracle.tokenOf(keyValue{c.name, c.value}), until)
}

func (c *redisClient) workAWhile(ctx context.Context) {
	pause(ctx, randomDuration(c.rand, c.ttl/oneOf[time.Duration](c.rand, 3, 10, 50)))
}

// setNX tries to acquire the lock with a new value, and reports whether it succeeded.
func (c *redisClient) setNX(ctx context.Context, hasTTL bool) bool {
	c.value = fmt.Sprint("r", c.rand.Uint64())
	command := []any{"SET", c.name, c.value, "NX"}
	if hasTTL {
		command = append(command, "PX", c.ttl.Milliseconds())
	}
	reply := c.store(ctx, "acquire", command...)
	switch {
	case reply.isSuccess():
		c.relyUntil("Redis acquisition", expiryOf(c.ttl))
	case reply.isUnknown() && c.rand.IntN(2) == 0:
		c.eval(ctx, "release", releaseScript, 0)
	default:
		c.oracle.abandon(keyValue{c.name, c.value})
	}
	return reply.isSuccess()
}

// finish either releases the lock or leaves it to a job that uses the whole TTL.
func (c *redisClient) finish(ctx context.Context) {
	if c.rand.IntN(2) == 0 {
		return
	}
	c.stopRelying()
	// A failed release must not take effect once a later command has found the key. After a close,
	// that command must contain the value.
	isHeld := false
	switch reply := c.eval(ctx, "release", releaseScript, 0); {
	case reply.isError():
		isHeld = c.call(ctx, "get", "GET", c.name) == redisReply(c.value)
	case reply.isUnknown():
		isHeld = c.eval(ctx, "check", ownedScript, 0).isSuccess()
	}
	if isHeld && c.oracle.grantOf(c.oracle.tokenOf(keyValue{c.name, c.value})).restoredAt.IsZero() {
		c.relyUntil("Redis lock kept after a failed release", c.until)
	}
}

func (c *redisClient) eval(ctx context.Context, action, script string, d time.Duration) redisReply {
	return c.call(ctx, action, "EVAL", script, 1, c.name, c.value, d.Milliseconds())
}

// store is like call, for a command that may create a key with the client's value.
func (c *redisClient) store(ctx context.Context, action string, command ...any) redisReply {
	end := c.oracle.startWrite(keyValue{c.name, c.value})
	reply := c.call(ctx, action, command...)
	end(reply != "")
	return reply
}

// call runs a command on the lock. After a failure, the next call may use another gateway.
func (c *redisClient) call(ctx context.Context, action string, command ...any) redisReply {
	if c.rand.IntN(8) == 0 {
		c.disconnect()
	}
	if c.conn == nil && !c.connect(ctx) {
		c.disconnect()
		return ""
	}
	before, after := 0, 0
	if c.chance("pipelining") {
		before, after = c.rand.IntN(2), c.rand.IntN(3)
	}
	_ = c.conn.SetDeadline(c.startRequest(ctx))
	reply := c.roundTrip(before, after, command...)
	c.trace("client: %s: %s %s with %s on %s: %q after %v",
		c.identity, action, c.name, c.value, c.via.host, reply, time.Since(c.sentAt))
	code, _, _ := strings.Cut(string(reply), " ")
	c.countIf(reply == "", "Redis client closes first")
	c.countIf(code == "-UNCERTAIN", "Redis UNCERTAIN")
	if code == "-NOPERM" && c.allowed(c.role, access.Hold, c.name) {
		c.fail("wrongly forbidden", c.name, "%s: %s %s: %s", c.identity, action, c.name, reply)
	}
	if reply.isUnknown() {
		c.disconnect()
	} else {
		c.oracle.recordObservation(c.name, c.sentAt)
	}
	return reply
}

func (c *redisClient) connect(ctx context.Context) bool {
	conn, err := c.dialGateway(ctx, redisPort)
	if err != nil {
		return false
	}
	c.conn, c.reader, c.unread = conn, bufio.NewReader(conn), 0
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if c.hasAccessRules && !c.roundTrip(0, 0, "AUTH", c.role.name).isSuccess() {
		return false
	}
	return c.roundTrip(0, 0, "CLIENT", "SETNAME", c.identity).isSuccess()
}

func (c *redisClient) disconnect() {
	if c.conn != nil {
		_ = c.conn.Close()
	}
	c.conn, c.via = nil, oneOf(c.rand, c.hosts...)
}

// roundTrip sends a command in one write with the given numbers of unrelated commands before and
// after it. It returns as soon as the reply to that command has arrived.
func (c *redisClient) roundTrip(before, after int, command ...any) (reply redisReply) {
	var batch []byte
	for i := -before; i <= after; i++ {
		args := command
		if i != 0 {
			args = []any{"SET", fmt.Sprint(c.name[:2], "piped", i), "unused", "NX", "PX", 100}
		}
		array := resp.NewArray()
		for _, arg := range args {
			array.Elems = append(array.Elems, resp.NewBulk(fmt.Sprint(arg)))
		}
		batch = resp.Append(batch, array, 2)
	}
	if _, err := c.conn.Write(batch); err != nil {
		return ""
	}
	for range c.unread + before + 1 {
		line, err := c.reader.ReadString('\n')
		if strings.HasPrefix(line, "$") && line != "$-1\r\n" {
			line, err = c.reader.ReadString('\n')
		}
		if err != nil {
			return ""
		}
		reply = redisReply(strings.TrimSpace(line))
	}
	c.unread = after
	return reply
}
