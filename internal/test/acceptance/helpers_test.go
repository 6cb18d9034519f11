package acceptance

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// runInBubble runs f against a three-node cluster in a synctest bubble, on fake time.
func runInBubble(t *testing.T, f func(t *testing.T, c *testcluster.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, testcluster.StartBubble(t, 3)) })
}

// dialFrom returns a client that connects from the named host of the in-memory network. The client
// is closed when the test ends.
func dialFrom(
	t *testing.T,
	c *testcluster.Cluster,
	host string,
	ttl time.Duration,
	options ...func(*client.Config),
) *client.Client {
	t.Helper()
	config := client.Config{Endpoints: c.Endpoints(), TTL: ttl, Identity: host, Dial: c.Net.Host(host).Dial}
	for _, f := range options {
		f(&config)
	}
	cl, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Minute)
		defer cancel()
		if err := cl.Close(ctx); err != nil {
			t.Errorf("close client on %s: %v", host, err)
		}
	})
	return cl
}

func mustLock(t *testing.T, c *client.Client, name string) *client.Lock {
	t.Helper()
	l, err := c.Lock(t.Context(), name)
	if err != nil {
		t.Fatalf("lock %s: %v", name, err)
	}
	return l
}

func mustUnlock(t *testing.T, l *client.Lock) {
	t.Helper()
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatalf("unlock %s: %v", l.Name(), err)
	}
}

func mustGet(t *testing.T, c *client.Client, name string) client.LockInfo {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if err != nil {
		t.Fatalf("get %s: %v", name, err)
	}
	return info
}

// endTime returns a channel that receives the time at which the lock's context is canceled.
func endTime(l *client.Lock) <-chan time.Time {
	ch := make(chan time.Time, 1)
	context.AfterFunc(l.Context(), func() { ch <- time.Now() })
	return ch
}

// pendingLock is a Lock call that runs in the background. Its results are set before done is
// closed.
type pendingLock struct {
	lock       *client.Lock
	err        error
	returnedAt time.Time
	done       chan struct{}
}

func lockAsync(ctx context.Context, c *client.Client, name string, opts ...client.Option) *pendingLock {
	p := &pendingLock{done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.lock, p.err = c.Lock(ctx, name, opts...)
		p.returnedAt = time.Now()
	}()
	return p
}

func (p *pendingLock) wait(t *testing.T) *client.Lock {
	t.Helper()
	<-p.done
	if p.err != nil {
		t.Fatal(p.err)
	}
	return p.lock
}

func newClient(t *testing.T, endpoints []string, ttl time.Duration) *client.Client {
	t.Helper()
	return testcluster.NewClient(t, client.Config{Endpoints: endpoints, TTL: ttl})
}

// checkAllHeld verifies that both the client and the cluster still consider every lock held.
func checkAllHeld(t *testing.T, c *client.Client, held []*client.Lock) {
	t.Helper()
	lost := 0
	for _, l := range held {
		check, err := c.CheckToken(t.Context(), l.Name(), l.Token())
		if err != nil {
			t.Fatal(err)
		}
		if l.Err() != nil || check.Validity != client.TokenValid {
			if lost++; lost <= 5 {
				t.Errorf("%s: got error %v and a %v token, want a valid hold", l.Name(), l.Err(), check.Validity)
			}
		}
	}
	t.Logf("%d of %d sessions lost", lost, len(held))
}
