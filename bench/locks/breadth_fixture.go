package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// The names and parameters of the fixture. The programs in the directory scripts repeat them.
const (
	busyLock       = "bench/busy" // has a leader, and a crowd of waiters
	readersLock    = "readers"    // has a crowd of shared holders, each with a nested hold
	semaphoreLock  = "semaphore"  // has a crowd of holders, and free slots
	itemPool       = "pool"       // has a crowd of held items, and free ones
	pastLock       = "past"       // has a crowd of failed holds in the history
	listedPrefix   = "listed/"    // has a crowd of held locks
	jobsPrefix     = "jobs/"      // has a crowd of jobs that have succeeded
	semaphoreSlots = 100_000
	jobSchedule    = "@yearly UTC"
	shortDelay     = 10 * time.Millisecond // a minimum hold, a delay of a release or a settle time
	// fixtureTTL is long, so that keepalives add no measurable cost.
	fixtureTTL = 10 * time.Minute
)

// fixture describes the state in which the operations of the breadth benchmark run.
type fixture struct {
	Crowd   int    // number of waiters, holders, items or names that an operation meets
	Token   uint64 // token of busyLock
	Session string // session of the holder of busyLock
	HTTP    string // HTTP address of the leader
	Binary  string // path of the lockd command
	Dir     string // directory for the workers' files
}

// fixtureClient holds the locks of a fixture.
type fixtureClient struct {
	*client.Client
	waiters sync.WaitGroup
}

// close closes the client and waits for its goroutines. The cluster is about to be removed, so it
// need not confirm the end of the sessions.
func (c *fixtureClient) close(ctx context.Context) {
	_ = c.Close(ctx)
	c.waiters.Wait()
}

// build creates a fixture with the given crowd and number of unrelated holds. Each member of the
// crowd has its own session.
func (c *fixtureClient) build(ctx context.Context, crowd, unrelated int) (fixture, error) {
	const concurrency, freeItems = 64, 64
	leader, err := c.Campaign(ctx, busyLock, []byte("10.0.0.7:8080"))
	if err != nil {
		return fixture{}, err
	}
	f := fixture{Crowd: crowd, Token: leader.Token(), Session: leader.Session().ID().String()}
	if err := c.SetPool(ctx, itemPool, client.PoolConfig{Count: crowd + freeItems}); err != nil {
		return f, err
	}
	err = inParallel(ctx, concurrency, crowd, func(_ context.Context, i int) error { return c.addMember(ctx, i) })
	if err != nil {
		return f, err
	}
	other, err := c.NewSession(ctx, client.SessionConfig{})
	if err != nil {
		return f, err
	}
	return f, inParallel(ctx, concurrency, unrelated, func(_ context.Context, i int) error {
		return errorOf(c.Lock(ctx, heldName(i), client.InSession(other)))
	})
}

// addMember adds member i of the crowd to every lock of the fixture.
func (c *fixtureClient) addMember(ctx context.Context, i int) error {
	s, err := c.NewSession(ctx, client.SessionConfig{})
	if err != nil {
		return err
	}
	own := client.InSession(s)
	reader, err := c.Lock(ctx, readersLock, own, client.Shared())
	if err != nil {
		return err
	}
	errFailure := errors.New("failure")
	err = c.WithLock(ctx, pastLock, func(context.Context, *client.Lock) error { return errFailure }, own)
	return errors.Join(
		expectError(err, errFailure),
		errorOf(c.Lock(reader.Context(), fmt.Sprint(listedPrefix, i), own)),
		errorOf(c.Lock(ctx, semaphoreLock, own, client.Slots(semaphoreSlots))),
		errorOf(c.Lock(ctx, itemPool, own, client.AnyItem())),
		c.WithLock(ctx, fmt.Sprint(jobsPrefix, i), noWork, own, client.Every(jobSchedule)),
		c.enqueue(ctx, busyLock, own))
}

// enqueue requests a lock that stays in use, and returns once the request is in the queue.
func (c *fixtureClient) enqueue(ctx context.Context, name string, options ...client.Option) error {
	queued, failed := make(chan struct{}), make(chan error, 1)
	notify := sync.OnceFunc(func() { close(queued) })
	c.waiters.Go(func() {
		_, err := c.Lock(ctx, name, append(options, client.OnQueued(func(client.QueueInfo) { notify() }))...)
		failed <- errors.Join(fmt.Errorf("the request for %s was not queued", name), err)
	})
	select {
	case <-queued:
		return nil
	case err := <-failed:
		return err
	}
}
