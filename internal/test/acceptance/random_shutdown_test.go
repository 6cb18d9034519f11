package acceptance

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// stubbornJob is work that ignores its context while its client closes.
type stubbornJob struct {
	*actor
	isRunning atomic.Bool
	isParked  atomic.Bool // The client has sent CloseOnDisconnect.
}

// stopClient runs a job and another acquisition in a new client, and calls Shutdown or Close
// without waiting for them.
func (a *actor) stopClient(ctx context.Context) {
	job, host := &stubbornJob{actor: a.fork()}, *a.appHost
	host.config.Dial = job.dialWatched
	var err error
	if host.client, err = client.New(host.config); err != nil {
		a.fail("unexpected error", "", "%s: create a client: %v", a.host, err)
		return
	}
	job.appHost, job.mayBeClosed = &host, true
	other, drains := job.fork(), a.rand.IntN(3) > 0
	var users sync.WaitGroup
	defer users.Wait()
	users.Go(func() { job.run(ctx) })
	users.Go(func() { choose(a.seed, other.rand, acquisitions()).value(other, ctx) })
	pause(ctx, randomDuration(a.rand, 300*time.Millisecond))

	action, stop := "Close", host.client.Close
	if drains {
		action, stop = "Shutdown", host.client.Shutdown
	}
	_ = a.do(ctx, action, "", []string{""}, func(ctx context.Context) error {
		deadline, _ := ctx.Deadline()
		a.releases.startClose(host.client.Session(), deadline)
		wasRunning := job.isRunning.Load()
		err := stop(ctx)
		if time.Since(deadline) > time.Second {
			a.fail("late return", "", "%s: %s returned %v after its deadline", a.host, action, time.Since(deadline))
		}
		a.countIf(wasRunning && err == nil, action+" waited for work")
		a.countIf(job.isParked.Load(), action+" left work running")
		return err
	})
}

func (j *stubbornJob) run(ctx context.Context) {
	req := j.newRequest()
	work := func(_ context.Context, l *client.Lock) error {
		c := j.registerClaim(req, l, l.Slot())
		j.isRunning.Store(true)
		pause(ctx, randomDuration(j.rand, 1500*time.Millisecond))
		j.isRunning.Store(false)
		// The reset of a parked connection looks like an exit.
		g := j.oracle.grantOf(c.token)
		isFreed := !g.endedAt.IsZero() && !g.broken && g.endReason != client.EndExpired
		if isFreed && errors.Is(l.Err(), client.ErrReleased) && !j.isParked.Load() {
			j.fail("freed under work", c.names[0], "%v ended as %v", c, g.endReason)
		}
		j.expectFunctionResult(l, client.Result{}, client.Result{Outcome: client.OutcomeSucceeded})
		return nil
	}
	j.acquire(ctx, req, func(ctx context.Context, options ...client.Option) error {
		return j.client.WithLock(ctx, req.names[0], work, options...)
	})
}

func (j *stubbornJob) dialWatched(ctx context.Context, address string) (net.Conn, error) {
	conn, err := j.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &watchedConn{Conn: conn, job: j}, nil
}

// watchedConn detects a CloseOnDisconnect request, which the client always writes by itself.
type watchedConn struct {
	net.Conn
	job *stubbornJob
}

func (c *watchedConn) Write(b []byte) (int, error) {
	if len(b) > lengthSize && wire.Type(b[lengthSize]) == wire.TypeCloseOnDisconnect {
		c.job.isParked.Store(true)
	}
	return c.Conn.Write(b)
}
