package redis_test

import (
	"context"
	"testing"
	"time"
)

// The gateway of this test has no credential of its own.
func TestHealthChecksFailOnlyDuringAnOutage(t *testing.T) {
	const healthy = `
		PING => +PONG
		INFO replication => "# Replication\r\nrole:master...
		ROLE => ["master"...`
	const unhealthy = `
		PING => -MASTERDOWN 'ping' failed: the gateway is not ready: ...
		INFO replication => "# Replication\r\nrole:slave\r\nmaster_link_status:down...
		ROLE => ["slave"...
		HELLO 2 => ["server"...`
	withServer(t, setup{nodes: 3, accessFile: writeAccessFile(t)}, func(t *testing.T, f *fixture) {
		// monitor checks the readiness for 15 s, and the transcript after each check.
		monitor := func(transcript string) {
			for end := time.Now().Add(15 * time.Second); time.Now().Before(end); advance(250 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				_ = f.gateway.Ready(ctx)
				cancel()
				f.dial().run("AUTH ann => +OK" + transcript)
			}
		}
		monitor(healthy)
		for range 3 {
			leader := f.cluster.MustLeader()
			f.cluster.Crash(leader)
			monitor(healthy)
			f.cluster.Run(leader)
			monitor(healthy)
		}

		f.cluster.Crash(0)
		f.cluster.Crash(1)
		monitor("")
		monitor(unhealthy)
		f.cluster.Run(0)
		monitor("")
		monitor(healthy)

		f.cluster.Isolate("gateway")
		monitor("")
		monitor(unhealthy)
	})
}
