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
		if got := keepAliveGap(t, 10*time.Second, true, c.latency, c.cycle); got != c.want {
			t.Errorf("response after %v with cycle %v: next keepalive after %v, want %v", c.latency, c.cycle, got,
				c.want)
		}
	}
}

// TestIdleKeepAliveInterval checks each limit on the interval of an idle session.
func TestIdleKeepAliveInterval(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		limit            string
		ttl, cycle, want time.Duration
	}{
		{"regular interval", time.Second, 0, 200 * ms},
		{"jeopardy", 10 * time.Second, 0, 3950 * ms},
		{"jeopardy, aligned", 10 * time.Second, 100 * ms, 3880 * ms},
		{"two intervals", 15 * time.Second, 0, 6000 * ms},
		{"liveness", 10 * time.Minute, 0, 130 * time.Second},
	} {
		if got := keepAliveGap(t, c.ttl, false, 30*ms, c.cycle); got != c.want {
			t.Errorf("%s: got %v for a TTL of %v, want %v", c.limit, got, c.ttl, c.want)
		}
	}
}

// keepAliveGap returns the time from a session's first keepalive to its second, if the first is
// confirmed after the given latency.
func keepAliveGap(t *testing.T, ttl time.Duration, holdsLock bool, latency, cycle time.Duration) time.Duration {
	t.Helper()
	core, err := clientcore.New(clientcore.Config{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	core.Connected(0, 0)
	core.Receive(0, 0, clientcore.OpenResponse{Code: clientcore.Done, Index: 1})
	ref, _ := core.Ref()
	if holdsLock {
		if _, err := core.Do(0, clientcore.Op{Kind: clientcore.OpTry}); err != nil {
			t.Fatal(err)
		}
		core.Receive(0, 0, clientcore.Response{Ref: ref, Seq: 1, Code: clientcore.Granted, Token: 1})
	}
	sent, _ := core.Deadline()
	core.Wake(sent)
	core.Receive(sent+latency, 0, clientcore.KeepAliveResponse{
		Ref: ref, Number: 1, Code: clientcore.Done, Cycle: cycle, MayPostpone: true,
	})
	next, _ := core.Deadline()
	return next - sent
}
