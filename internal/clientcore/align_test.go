package clientcore_test

import (
	"math"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
)

// TestAlignmentNeverDelaysKeepAlive checks that the core moves the next keepalive to the middle of
// the node's batching cycle. Even an invalid cycle length must not delay a keepalive or cause a
// flood of keepalives.
func TestAlignmentNeverDelaysKeepAlive(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ latency, cycle, want time.Duration }{
		{30 * ms, 0, 2000 * ms},
		{30 * ms, 100 * ms, 1980 * ms},
		{50 * ms, 100 * ms, 2000 * ms},
		{70 * ms, 100 * ms, 1920 * ms},
		{1900 * ms, 100 * ms, 2000 * ms},
		{30 * ms, time.Second, 2000 * ms},
		{30 * ms, -100 * ms, 2000 * ms},
		{30 * ms, math.MaxInt64, 2000 * ms},
	} {
		core, err := clientcore.New(clientcore.Config{TTL: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		core.Connected(0, 0)
		core.Receive(0, 0, clientcore.OpenResponse{Code: clientcore.Done, Index: 1})
		ref, _ := core.Ref()
		sent, _ := core.Deadline()
		core.Wake(sent)
		core.Receive(sent+c.latency, 0,
			clientcore.KeepAliveResponse{Ref: ref, Number: 1, Code: clientcore.Done, Cycle: c.cycle})
		if next, _ := core.Deadline(); next-sent != c.want {
			t.Errorf("response after %v with cycle %v: next keepalive after %v, want %v", c.latency, c.cycle, next-sent,
				c.want)
		}
	}
}
