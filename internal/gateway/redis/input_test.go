package redis_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
)

// asArray encodes a command as libraries do.
func asArray(command string) string {
	var b strings.Builder
	args := strings.Fields(command)
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b.String()
}

func TestEndOfInputCancelsChanges(t *testing.T) {
	for _, useTLS := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS=", useTLS), func(t *testing.T) {
			var s setup
			config := testcluster.BubbleTLS(t)
			if useTLS {
				s.wrap = func(l net.Listener) net.Listener { return tls.NewListener(l, config) }
			}
			withServer(t, s, func(t *testing.T, f *fixture) {
				f.cluster.Net.Delay("app", "gateway", time.Millisecond) // the input and its end arrive together
				sendAndClose := func(input string) *testConn {
					c := f.dial()
					if useTLS {
						c = newTestConn(t, tls.Client(c.Conn, config))
					}
					c.send(input)
					half, _ := c.Conn.(interface{ CloseWrite() error })
					check(t, half.CloseWrite())
					return c
				}
				sendAndClose("SET k v NX\r\n").expect("+OK") // as nc does
				c := sendAndClose(asArray("DEL k") + strings.Repeat(asArray("PING"), 1000) + asArray("GET k"))
				if got := c.receive(); !strings.HasPrefix(got, "-ERR 'del' failed: the client closed") {
					t.Errorf("DEL: got %s, want an error", got)
				}
				c.receiveMany(1000)
				c.expect(`"v"`)
			})
		})
	}
}

func TestReplyDoesNotWaitForTheNextCommand(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.dial()
		f.cluster.Net.Delay("gateway", f.cluster.Name(0), 20*time.Millisecond)
		c.send("SET k v NX PX 1000\r\n" + strings.Repeat("GET other\r\n", 70))
		c.expect("+OK")
		f.dial().run(`GET k => "v"`)
	})
}

func TestCheckOfOwnershipChangesTheRevision(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		c, native := f.dial(), f.native()
		for command, want := range map[string]bool{
			`EVAL "return redis.call('GET', KEYS[1]) == ARGV[1]" 1 k 1`: true,
			`EVAL "return redis.call('GET', KEYS[1]) == ARGV[1]" 1 k 2`: false,
			`EVAL "return redis.call('LOCKD.TOKEN', KEYS[1], '1')" 1 k`: true,
			`EVAL "return redis.call('GET', KEYS[1]) == '1'" 1 k`:       true,

			"SET k 1 NX GET": true, "SET k 1 XX KEEPTTL": true, "LOCKD.TOKEN k 1": true, "PEXPIRE k 5 GT": true,
			"PERSIST k": true, "SET k 1 NX": false, "GET k": false, "LOCKD.TOKEN k": false,
			"SET k 2 IFNE 1": true, "DELEX k IFNE 1": true,
		} {
			c.do("DEL k")
			c.run("SET k 1 NX => +OK")
			before, err := native.ReadKey(t.Context(), "k", nil)
			check(t, err)
			c.do(command)
			after, err := native.ReadKey(t.Context(), "k", nil)
			check(t, err)
			if got := after.Revision != before.Revision; got != want {
				t.Errorf("%s: changed = %t, want %t", command, got, want)
			}
		}
	})
}

// ShedLock releases with a plain DEL.
func TestDelayedDelDoesNotEndTheNextHold(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		c, other := f.dial(), f.dial()
		other.run("SET long a NX PX 60000 => +OK")
		c.run("SET k a NX PX 1000 => +OK")
		f.cluster.Net.Delay("gateway", f.cluster.Name(0), 20*time.Millisecond)
		c.send(strings.Repeat("GET x\r\n", 50))
		advance(time.Millisecond)
		c.send("DEL k\r\nDELIFEQ k b\r\nDEL long\r\n")
		advance(1200 * time.Millisecond)
		other.run("SET k b NX PX 60000 => +OK")
		c.send("PING\r\n") // later input must not make the DEL look recent
		c.receiveMany(50)
		for range 2 {
			c.expect("-ERR the command was delayed, and the lock may have a new holder")
		}
		c.expect(":1")
		other.run(`GET k => "b"`)
	})
}

func TestBusyPipelineDoesNotLookDelayed(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c, other := f.dial(), f.dial()
		c.run("SET own v NX => +OK")
		f.cluster.Net.Delay("gateway", f.cluster.Name(0), 2*time.Millisecond)
		renew := asArray("PEXPIRE own 60000")
		c.send(strings.Repeat(renew, 8))
		for range 200 {
			c.expect(":1")
			c.send(renew)
		}
		other.run("SET k v NX => +OK")
		c.send(asArray("DEL k"))
		c.receiveMany(8)
		c.expect(":1")
	})
}

func TestSlowScriptFailsIfACheckedKeyFallsShort(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.dial()
		c.run("SET k v NX PX 4100 => +OK")
		f.cluster.Nodes[0].Config.Disk.SetSyncDelay(600 * time.Millisecond)
		const script = `EVAL "redis.call('PEXPIRE', 'k', ARGV[1], 'GT') return redis.call('SETNX', KEYS[1], 'v')" 1 `
		c.run(script + "a 4000 => -UNCERTAIN...")
		c.run(script + "b 100 => :1")
	})
}

func TestLongPipelineCanChangeItsOwnKeys(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		const keys = 1300
		c := f.dial()
		f.cluster.Net.Delay("gateway", f.cluster.Name(0), time.Millisecond)
		for i := range keys {
			c.send(asArray(fmt.Sprint("SETNX ", i, " v")))
		}
		c.send(asArray("DEL 200"))
		c.receiveMany(keys)
		c.expect(":1")
	})
}

func TestReportedTTLCountsFromTheReply(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.dial()
		c.run("SET k v NX PX 10000 => +OK")
		f.cluster.Net.DelayOneWay(f.cluster.Name(0), "gateway", 280*time.Millisecond)
		c.run("PTTL k => -TRYAGAIN...")
		f.cluster.Net.DelayOneWay(f.cluster.Name(0), "gateway", 0)
		f.cluster.Nodes[0].Config.Disk.SetSyncDelay(300 * time.Millisecond)
		c.run(`EVAL "redis.call('SET', 'b', 'v', 'NX', 'PX', 9000) return redis.call('PTTL', 'k')" 0 => -UNCERTAIN...`)
	})
}

// queuePastExpiry acquires k, and sends commands that wait on the same connection until it expires.
func (f *fixture) queuePastExpiry(commands string) *testConn {
	f.t.Helper()
	c := f.dial()
	c.run("SET k a NX PX 1000 => +OK")
	f.cluster.Net.Delay("gateway", f.cluster.Name(0), 20*time.Millisecond)
	c.send(strings.Repeat("GET x\r\n", 50) + commands)
	c.receiveMany(50)
	return c
}

func TestDelayedDelSparesTheNextHolderOnItsConnection(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.queuePastExpiry("SET k b NX PX 60000\r\nDEL k\r\n")
		c.expect("+OK")
		c.expect("-ERR the command was delayed, and the lock may have a new holder")
		c.run("DEL k => :1")
	})
}

// A connection of a pool accumulates acquisitions whose releases use other connections.
func TestConnectionRemembersItsLatestUnreleasedLocks(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		const keys, remembered = 2048, 1024
		c := f.dial()
		for i := range keys {
			c.run(fmt.Sprint("SET ", i, " a NX PX 1000 => +OK"))
		}
		f.cluster.Net.Delay("gateway", f.cluster.Name(0), 20*time.Millisecond)
		for i := range 20 {
			key := keys - remembered + i
			c.send(strings.Repeat("GET x\r\n", 50) + fmt.Sprintf("SET %d b NX PX 60000\r\nDEL %[1]d\r\n", key))
			c.receiveMany(50)
			c.expect("+OK")
			c.expect("-ERR the command was delayed, and the lock may have a new holder")
		}
	})
}

// redis-py's owned() is a plain GET.
func TestSlowReadDoesNotReturnAnExpiredValue(t *testing.T) {
	for _, step := range []string{"GET k => $-1", `GETRANGE k 0 -1 => ""`, "GETEX k => $-1"} {
		t.Run(step, func(t *testing.T) {
			withServer(t, setup{}, func(_ *testing.T, f *fixture) {
				c := f.dial()
				c.run("SET long v NX PX 60000 => +OK")
				c.run("SET k v NX PX 100 => +OK")
				f.cluster.Net.DelayOneWay(f.cluster.Name(0), "gateway", 400*time.Millisecond)
				c.run(step)
				c.run(`GET long => "v"`)
			})
		})
	}
}

func TestDelayedDelSparesAHoldThatAwaitsItsTTL(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		c := f.queuePastExpiry("SETNX k b\r\nDEL k\r\nEXPIRE k 60\r\n")
		c.expect(":1")
		c.expect("-ERR the command was delayed, and the lock may have a new holder")
		c.expect(":1")
	})
}

// The grant follows the arrival of the command too closely to prove their order.
func TestDelayedDelSparesAnImmediateSuccessor(t *testing.T) {
	withServer(t, setup{}, func(_ *testing.T, f *fixture) {
		blind, comparing, successor := f.dial(), f.dial(), f.dial()
		successor.run("SET earlier a NX PX 60000 => +OK")
		f.cluster.Net.Delay("gateway", f.cluster.Name(0), 10*time.Millisecond)
		advance(time.Second)
		blind.send(strings.Repeat("GET x\r\n", 50) + "DEL k\r\nDEL earlier\r\n")
		comparing.send(strings.Repeat("GET x\r\n", 60) + "DELIFEQ k b\r\n")
		successor.run("SET k b NX PX 60000 => +OK")
		blind.receiveMany(50)
		blind.expect("-ERR the command was delayed, and the lock may have a new holder")
		blind.expect(":1")
		comparing.receiveMany(60)
		comparing.expect(":1")
	})
}
