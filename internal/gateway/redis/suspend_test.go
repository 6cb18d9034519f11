package redis_test

import (
	"testing"
	"time"
)

// suspendDuring sends commands, and suspends the gateway's host while the first one is running.
func (f *fixture) suspendDuring(c *testConn, commands string, d time.Duration) {
	f.cluster.Net.DelayOneWay(f.cluster.Name(0), "gateway", 10*time.Millisecond)
	c.send(commands)
	advance(time.Millisecond)
	f.suspended.Add(int64(d))
}

func TestSuspendCountsAgainstTheReplyDeadline(t *testing.T) {
	for command, want := range map[string]string{
		"SET new v NX PX 3000": "closed",
		"PEXPIRE short 3000":   "closed",
		"GET short":            "closed",
		"GET long":             `"v"`,
	} {
		t.Run(command, func(t *testing.T) {
			withServer(t, setup{}, func(_ *testing.T, f *fixture) {
				c := f.dial()
				c.run("SET short v NX PX 3000 => +OK")
				c.run("SET long v NX PX 60000 => +OK")
				f.suspendDuring(c, asArray(command), 4*time.Second)
				c.expect(want)
				advance(100 * time.Millisecond) // for the undo
				f.dial().run("SET new w NX PX 3000 => +OK")
			})
		})
	}
}

func TestSuspendCountsAsDelayOfACommand(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		delayed, idle, successor := f.dial(), f.dial(), f.dial()
		successor.run("SET other v NX => +OK")
		f.suspendDuring(delayed, "GET x\r\nGET x\r\nDEL k\r\n", 4*time.Second)
		successor.run("SET k b NX PX 60000 => +OK")
		delayed.receiveMany(2)
		delayed.expect("-ERR the command was delayed, and the lock may have a new holder")
		advance(time.Second)
		idle.run("DEL k => :1")
	})
}
