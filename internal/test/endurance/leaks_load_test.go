//go:build unix

package endurance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const (
	longLivedClients = 4               // clients that live for the entire test
	meanDelay        = 3 * time.Second // mean delay between the operations of a client
	operationTimeout = 30 * time.Second
)

// A mixedLoad consists of long-lived clients, short-lived clients that exit or crash, and
// connections that do not use the lockd protocol.
type mixedLoad struct {
	t          *testing.T
	cluster    *testcluster.Cluster
	clients    []*client.Client // the long-lived clients
	rngs       []*rand.Rand
	operations atomic.Int64

	done chan struct{}
	wg   sync.WaitGroup
}

func newMixedLoad(t *testing.T, c *testcluster.Cluster, seed uint64) *mixedLoad {
	t.Helper()
	m := &mixedLoad{t: t, cluster: c}
	for i := range longLivedClients {
		m.clients = append(m.clients, m.newClient(fmt.Sprint("long-lived", i), 15*time.Second))
		m.rngs = append(m.rngs, rand.New(rand.NewPCG(seed, uint64(i+2))))
	}
	m.rngs = append(m.rngs, rand.New(rand.NewPCG(seed, 100)), rand.New(rand.NewPCG(seed, 101)))
	return m
}

func (m *mixedLoad) newClient(host string, ttl time.Duration) *client.Client {
	m.t.Helper()
	c, err := client.New(
		client.Config{Endpoints: m.cluster.Endpoints(), TTL: ttl, Identity: host, Dial: m.cluster.Net.Host(host).Dial},
	)
	if err != nil {
		m.t.Fatal(err)
	}
	return c
}

// start runs the load until stop is called.
func (m *mixedLoad) start() {
	m.done = make(chan struct{})
	for i, c := range m.clients {
		m.wg.Go(func() {
			w := worker{mixedLoad: m, client: c, rng: m.rngs[i]}
			m.repeat(w.rng, meanDelay, w.step)
		})
	}
	m.wg.Go(func() {
		m.repeat(m.rngs[longLivedClients], 20*time.Second, m.shortLivedClient(m.rngs[longLivedClients]))
	})
	m.wg.Go(func() {
		m.repeat(m.rngs[longLivedClients+1], 20*time.Second, m.invalidConnection(m.rngs[longLivedClients+1]))
	})
}

// repeat calls op at random intervals with the given mean until stop is called.
func (m *mixedLoad) repeat(rng *rand.Rand, mean time.Duration, op func(ctx context.Context) error) {
	for {
		timer := time.NewTimer(time.Duration(rng.Int64N(int64(2 * mean))))
		select {
		case <-m.done:
			timer.Stop()
			return
		case <-timer.C:
		}
		ctx, cancel := context.WithTimeout(m.t.Context(), operationTimeout)
		err := op(ctx)
		cancel()
		if err != nil {
			m.t.Errorf("after %d operations: %v", m.operations.Load(), err)
			return
		}
		m.operations.Add(1)
	}
}

func (m *mixedLoad) stop() {
	close(m.done)
	m.wg.Wait()
}

func (m *mixedLoad) close() {
	m.t.Helper()
	for _, c := range m.clients {
		ctx, cancel := context.WithTimeout(m.t.Context(), operationTimeout)
		if err := c.Close(ctx); err != nil {
			m.t.Errorf("close: %v", err)
		}
		cancel()
	}
}

// sleep waits for d of fake time.
func sleep(d time.Duration) { <-time.NewTimer(d).C }

// shortLivedClient returns an operation that starts a client with a session, a hold and a waiter.
// The client then closes normally, or exits after a connection reset or a partition.
func (m *mixedLoad) shortLivedClient(rng *rand.Rand) func(ctx context.Context) error {
	const hosts = 4
	n := 0
	return func(ctx context.Context) error {
		n++
		host := fmt.Sprint("short-lived", n%hosts)
		c := m.newClient(host, 5*time.Second)
		l, err := c.Lock(ctx, "short-lived", client.MaxWait(10*time.Second), client.LockDelay(time.Second))
		if err != nil && !errors.Is(err, client.ErrNotAcquired) {
			return fmt.Errorf("short-lived client: %w", err)
		}
		waitCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		waitDone := make(chan struct{})
		go func() {
			defer close(waitDone)
			_, _ = c.Lock(waitCtx, "short-lived") // the client exits whether or not it succeeds
		}()
		sleep(time.Duration(rng.Int64N(int64(4 * time.Second))))
		switch rng.IntN(3) {
		case 0: // normal exit
			if l != nil {
				_ = l.Unlock(ctx) // the session may have expired
			}
			cancel()
			<-waitDone
			return c.Close(ctx)
		case 1:
			m.cluster.Net.Reset(host)
		default:
			for i := range 3 {
				m.cluster.Net.Cut(host, m.cluster.Name(i))
			}
		}
		cancel()
		<-waitDone
		canceledCtx, cancelNow := context.WithCancel(ctx)
		cancelNow()
		_ = c.Close(canceledCtx) // the nodes are not notified
		for i := range 3 {
			m.cluster.Net.Heal(host, m.cluster.Name(i))
		}
		return nil
	}
}

// invalidConnection returns an operation that connects to a node, sends either nothing or invalid
// data, and disconnects after a random time.
func (m *mixedLoad) invalidConnection(rng *rand.Rand) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		conn, err := m.cluster.Net.Host("invalid").Dial(ctx, m.cluster.Endpoints()[rng.IntN(3)])
		if err != nil {
			return nil //nolint:nilerr // the node may be down
		}
		if rng.IntN(2) == 0 {
			// The node may have closed the connection.
			_, _ = conn.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
		}
		sleep(time.Duration(rng.Int64N(int64(10 * time.Second))))
		return conn.Close()
	}
}

// A worker is one long-lived client.
type worker struct {
	*mixedLoad
	client *client.Client
	rng    *rand.Rand
}

// step runs one random operation.
func (w *worker) step(ctx context.Context) error {
	hot := fmt.Sprint("hot/", w.rng.IntN(3))
	switch w.rng.IntN(14) {
	case 0:
		l, err := w.client.TryLock(ctx, hot)
		return w.holdBriefly(ctx, "try", l, err)
	case 1:
		l, err := w.client.LockAll(ctx, []string{"hot/0", "hot/1", "hot/2"}[:2+w.rng.IntN(2)])
		return w.holdBriefly(ctx, "lock all", l, err)
	case 2:
		l, err := w.client.Lock(ctx, hot, client.MaxWait(time.Duration(1+w.rng.Int64N(int64(time.Second)))))
		return w.holdBriefly(ctx, "lock with MaxWait", l, err)
	case 3:
		shortCtx, cancel := context.WithTimeout(ctx, time.Duration(w.rng.Int64N(int64(300*time.Millisecond))))
		defer cancel()
		l, err := w.client.Lock(shortCtx, hot)
		if errors.Is(err, context.DeadlineExceeded) {
			return nil // the request is canceled in the background
		}
		return w.holdBriefly(ctx, "lock with a deadline", l, err)
	case 4:
		l, err := w.client.Lock(ctx, "shared", client.Shared())
		return w.holdBriefly(ctx, "share", l, err)
	case 5:
		l, err := w.client.Lock(ctx, "slots", client.Slots(2), client.Value([]byte("me")))
		return w.holdBriefly(ctx, "slot", l, err)
	case 6:
		return w.useLease(ctx)
	case 7:
		return w.useSession(ctx)
	case 8:
		return w.campaign(ctx)
	case 9:
		return w.read(ctx)
	default:
		l, err := w.client.Lock(ctx, hot)
		return w.holdBriefly(ctx, "lock", l, err)
	}
}

// holdBriefly takes the results of an acquisition. If it succeeded, holdBriefly holds the lock for
// a random time and unlocks it.
func (w *worker) holdBriefly(ctx context.Context, op string, l *client.Lock, err error) error {
	if errors.Is(err, client.ErrNotAcquired) {
		return nil
	}
	if err == nil {
		sleep(time.Duration(w.rng.Int64N(int64(time.Second))))
		err = l.Unlock(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// useLease acquires a lease and randomly renews it, takes it over, releases it or lets it expire.
func (w *worker) useLease(ctx context.Context) error {
	l, err := w.client.TryLease(ctx, fmt.Sprint("lease/", w.rng.IntN(4)), time.Duration(10+w.rng.IntN(50))*time.Second)
	if errors.Is(err, client.ErrNotAcquired) {
		return nil
	}
	if err == nil && w.rng.IntN(2) == 0 {
		err = l.Renew(ctx, time.Minute)
	}
	if err == nil && w.rng.IntN(3) == 0 {
		l, err = l.TakeOver(ctx, 20*time.Second)
	}
	if err == nil && w.rng.IntN(2) == 0 {
		err = l.Release(ctx)
	}
	if err != nil {
		return fmt.Errorf("lease: %w", err)
	}
	return nil
}

// useSession opens a new session, acquires a lock in it, and unlocks it before or after closing
// the session.
func (w *worker) useSession(ctx context.Context) error {
	s, err := w.client.NewSession(ctx, client.SessionConfig{TTL: 10 * time.Second})
	if err != nil {
		return fmt.Errorf("open a session: %w", err)
	}
	l, err := w.client.Lock(ctx, "session/"+s.ID().String(), client.InSession(s))
	if err == nil && w.rng.IntN(2) == 0 {
		err = l.Unlock(ctx)
	}
	if err != nil {
		return fmt.Errorf("lock in a session: %w", err)
	}
	sleep(time.Duration(w.rng.Int64N(int64(3 * time.Second))))
	if err := s.Close(ctx); err != nil {
		return fmt.Errorf("close a session: %w", err)
	}
	_ = l.Unlock(ctx) // it reports the close, or the earlier Unlock
	return nil
}

// campaign wins an election and then resigns.
func (w *worker) campaign(ctx context.Context) error {
	l, err := w.client.Campaign(ctx, "election", []byte("me"))
	if err == nil {
		err = l.Proclaim(ctx, []byte("updated"))
	}
	if err == nil {
		_, err = w.client.Leader(ctx, "election")
	}
	if err == nil {
		err = l.Resign(ctx)
	}
	if err != nil {
		return fmt.Errorf("election: %w", err)
	}
	return nil
}

// read sends several kinds of queries.
func (w *worker) read(ctx context.Context) error {
	_, err := w.client.Get(ctx, "hot/0")
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	for _, e := range w.client.List(ctx, "") {
		err = errors.Join(err, e)
	}
	for _, e := range w.client.Sessions(ctx) {
		err = errors.Join(err, e)
	}
	if err == nil {
		_, err = w.client.CheckToken(ctx, "hot/0", 1)
	}
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return nil
}
