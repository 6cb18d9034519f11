package redis_test

import (
	"fmt"
	"testing"
	"time"
)

func TestOnlyAcquisitionsAreRejected(t *testing.T) {
	withServer(t, setup{rejectsAtOnce: true}, func(_ *testing.T, f *fixture) {
		// The gateway does not remember such a long value, so it guesses that the key is free.
		value := fmt.Sprintf("%0300d", 1)
		c := f.dial()
		c.runf("SET script %[1]s NX => +OK\nSET check %[1]s NX => +OK\nSET release v NX => +OK", value)
		f.cluster.Nodes[0].Config.Disk.SetSyncDelay(100 * time.Millisecond)
		for i := range 448 {
			f.dial().send(fmt.Sprintf("SET %d v NX\r\n", i))
		}
		advance(10 * time.Millisecond)
		const acquireOrRenew = `"if redis.call('set', KEYS[1], ARGV[1], 'nx') then return 0 end ` +
			`if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('expire', KEYS[1], 60) end"`
		for command, want := range map[string]string{
			"EVAL " + acquireOrRenew + " 1 script " + value: ":1",
			"SET check " + value + " NX GET":                `"` + value + `"`,
			"DELIFEQ release v":                             ":1",
		} {
			holder := f.dial()
			holder.send(command + "\r\n")
			defer holder.expect(want)
		}
		c.run("SET new v NX => -TRYAGAIN 'set' failed: cluster is overloaded...")
	})
}
