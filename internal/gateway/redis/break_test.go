package redis_test

import (
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
)

func TestBreakStopsExtensionsDuringTheGracePeriod(t *testing.T) {
	withServer(t, setup{}, func(t *testing.T, f *fixture) {
		c, operator := f.dial(), f.native()
		for _, step := range []string{
			`EVAL "return redis.call('get', 'a') == 'v' and redis.call('pexpire', 'a', 8000) or 0" 0 => :0`,
			"SET a v IFEQ v PX 8000 => $-1",
			"PEXPIRE a 8000 => -BROKEN...",
			"GETEX a PX 8000 => -BROKEN...",
			"PERSIST a => -BROKEN...",
			"SET a v XX PX 8000 => -BROKEN...",
			"SET a w XX PX 8000 => -BROKEN...",
			"SET a v XX PX 2000 => +OK", // ShedLock's release with lockAtLeastFor
		} {
			c.run("SET a v NX PX 8000 => +OK")
			check(t, operator.Break(t.Context(), "a", c.token("a"), client.BreakOptions{Grace: time.Minute}))
			c.run(step + "\nDELIFEQ a v => :1")
		}
	})
}
