package sim

import (
	"time"

	"github.com/lockd/lockd/internal/clientcore"
)

// conn is a simulated connection between a client process and a server. It delivers messages
// reliably and in order in each direction until it fails. The two ends detect the failure
// independently.
type conn struct {
	env          *environment
	process      *clientProcess
	slot         clientcore.ConnID
	server       *endpoint
	failed       bool
	closed       bool             // the server has closed its end
	lastDelivery [2]time.Duration // delivery time of the latest message, by direction
}

// Directions of a connection, used as indexes into conn.lastDelivery.
const (
	toServer = 0
	toClient = 1
)

// transmit schedules deliver after a random delay, preserving the order of messages in the given
// direction.
func (c *conn) transmit(direction int, deliver func()) {
	at := c.env.now + c.env.randomDuration(20*time.Microsecond, c.env.opts.maxLatency)
	if !c.env.faultsEnded && c.env.chance(c.env.opts.stallRate) {
		c.env.countEvent("connection stalled")
		at += c.env.randomDuration(0, c.env.opts.maxStall)
	}
	c.lastDelivery[direction] = max(c.lastDelivery[direction], at)
	c.env.runAt(c.lastDelivery[direction], func() {
		if !c.failed {
			deliver()
		}
	})
}

// sendToServer sends a message from the client process to the server.
func (c *conn) sendToServer(msg any) {
	c.transmit(toServer, func() { c.server.receive(c, msg) })
}

// sendToClient sends a message from the server to the client process.
func (c *conn) sendToClient(msg any) {
	if c.closed {
		return
	}
	c.transmit(toClient, func() { c.process.receive(c, msg) })
}

// sever makes the connection fail. Messages in flight are lost, and each end detects the failure
// after its own random delay.
func (c *conn) sever() {
	if c.failed {
		return
	}
	c.failed = true
	env := c.env
	env.tracef("connection %d of client %d breaks", c.slot, c.process.id)
	env.runAfter(env.randomDuration(0, env.opts.maxDetectDelay), func() { c.process.onDisconnect(c) })
	env.runAfter(env.randomDuration(0, env.opts.maxDetectDelay), func() { c.server.receive(c, nil) })
}

// hangUp closes the connection from the server side. The client receives all earlier messages
// before it sees the disconnect.
func (c *conn) hangUp() {
	if c.failed || c.closed {
		return
	}
	c.closed = true
	c.env.tracef("server closes the connection of client %d in slot %d", c.process.id, c.slot)
	c.transmit(toClient, func() {
		c.failed = true
		c.process.onDisconnect(c)
	})
}

// close marks the server's end of the connection as closed.
func (c *conn) close() { c.closed = true }
