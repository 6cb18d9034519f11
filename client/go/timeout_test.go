package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
)

func TestTimeoutDistinguishesQueueFromOutage(t *testing.T) {
	const timeout = 8 * time.Second
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		mustLock(t, env.newClient("b"), "x")
		check := func(want, other error) {
			t.Helper()
			start := time.Now()
			_, err := c.Lock(t.Context(), "x", client.Timeout(timeout))
			if !errors.Is(err, want) || errors.Is(err, other) || time.Since(start) != timeout {
				t.Errorf("got error %v after %v, want %v", err, time.Since(start), want)
			}
		}
		check(client.ErrNotAcquired, client.ErrUnavailable)
		time.AfterFunc(time.Second, func() { env.partition("a") })
		check(client.ErrUnavailable, client.ErrNotAcquired) // queued before the outage
		check(client.ErrUnavailable, client.ErrNotAcquired)
		wantMatch(t, errOf(c.Lock(t.Context(), "x", client.Timeout(0))), client.ErrInvalid)
	})
}
