package client_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// keepRenewed renews l five times per TTL until d has elapsed, and checks that l stays valid.
func keepRenewed(t *testing.T, l *client.Lease, ttl, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(ttl / 5)
		synctest.Wait()
		must(t, l.Renew(l.Context(), ttl))
		must(t, l.Err())
	}
}

func TestRenewalSurvivesOneHungNode(t *testing.T) {
	const ttl = 6 * time.Second
	for hung := range 3 {
		withShortTTL(t, 3, func(t *testing.T, env *testEnv, c *client.Client) {
			l := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", ttl))
			keepRenewed(t, l, ttl, 5*time.Second)
			for _, other := range []string{"a", env.Name((hung + 1) % 3), env.Name((hung + 2) % 3)} {
				env.Net.Cut(other, env.Name(hung))
			}
			keepRenewed(t, l, ttl, 15*time.Second)
		})
	}
}

// dropRenewals discards all lease renewals. The returned channel is closed at the first one.
func (p *proxy) dropRenewals() <-chan struct{} {
	dropped := make(chan struct{})
	report := sync.OnceFunc(func() { close(dropped) })
	p.withMutex(func() {
		p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
			if m.Type() == wire.TypeRenewLease {
				report()
				return nil, nil
			}
			return []wire.Message{m}, nil
		}
	})
	return dropped
}

// A pausingContext blocks the goroutines that use it while it is paused.
type pausingContext struct {
	context.Context
	paused atomic.Bool
	resume chan struct{}
}

func (c *pausingContext) Value(key any) any {
	if c.paused.Load() {
		<-c.resume
	}
	return c.Context.Value(key)
}

func TestCloseReleasesAnUnconfirmedLease(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		other := env.newClient("b")
		renewing := p.dropRenewals()
		ctx := &pausingContext{Context: context.WithoutCancel(t.Context()), resume: make(chan struct{})}
		result := make(chan error, 1)
		l := mustLock(t, other, "x") // a queued lease is renewed before it is returned
		go func() { result <- errOf(c.AcquireLease(ctx, "x", time.Hour)) }()
		time.Sleep(2 * client.DefaultTTL)
		must(t, l.Unlock(t.Context()))
		<-renewing
		ctx.paused.Store(true) // the caller's own cleanup would race with that of Close
		must(t, c.Close(t.Context()))
		close(ctx.resume)
		if err := <-result; !errors.Is(err, client.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
		if _, err := other.TryLock(t.Context(), "x"); err != nil {
			t.Errorf("TryLock after Close: %v", err)
		}
	})
}

// TestSlowDialDoesNotDelayRenewalRetries simulates a slow DNS lookup on a fast network. The retry
// of a lost renewal must still arrive before the validity deadline.
func TestSlowDialDoesNotDelayRenewalRetries(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		const ttl = 6 * time.Second
		var cached atomic.Bool
		c, p := env.newProxiedClient("a", func(c *client.Config) {
			dial := c.Dial
			c.TTL = ttl
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if !cached.Swap(true) {
					time.Sleep(2500 * time.Millisecond)
				}
				return dial(ctx, address)
			}
		})
		mustGet[client.Status](t)(c.Status(t.Context(), "")) // opens the connection that renewals use
		l := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", ttl))
		dropped := false
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() == wire.TypeRenewLease && !dropped {
					dropped = true
					return nil, nil
				}
				return []wire.Message{m}, nil
			}
		})
		keepRenewed(t, l, ttl, 2*ttl)
	})
}
