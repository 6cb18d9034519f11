package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// startExampleNode starts an in-memory lockd node and returns a client for it. The stop function
// closes the client and shuts down the node. A real program would pass the addresses of its cluster
// to client.New instead.
func startExampleNode() (c *client.Client, stop func()) {
	ready := make(chan lockd.Addresses, 1)
	server, err := lockd.New(lockd.Config{
		Memory:       true,
		ListenClient: "127.0.0.1:0",
		ListenRaft:   "127.0.0.1:0",
		ListenHTTP:   lockd.Off,
		Ready:        func(a lockd.Addresses) { ready <- a },
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- server.Run(ctx) }()

	select {
	case addresses := <-ready:
		c, err = client.New(client.Config{Endpoints: []string{addresses.Client}, Identity: "worker-1"})
	case err = <-done:
	}
	if err != nil {
		log.Fatal(err)
	}
	return c, func() {
		closeErr := c.Close(ctx)
		cancel()
		if err := errors.Join(closeErr, <-done); err != nil {
			log.Fatal(err)
		}
	}
}

func ExampleClient_WithLock() {
	c, stop := startExampleNode()
	defer stop()

	err := c.WithLock(context.Background(), "jobs/nightly", func(ctx context.Context, l *client.Lock) error {
		// Pass ctx to the work so that it stops if the lock is lost, and send l.Token() with
		// every write so that the resource can reject a previous holder.
		fmt.Println("holding", l.Name())
		return ctx.Err()
	})
	if err != nil {
		fmt.Println(err)
	}
	// Output: holding jobs/nightly
}

func ExampleClient_TryLock() {
	c, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	l, err := c.TryLock(ctx, "jobs/nightly")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("acquired", l.Name())

	// A second request fails immediately while the lock is held.
	if _, err := c.TryLock(ctx, "jobs/nightly"); errors.Is(err, client.ErrNotAcquired) {
		fmt.Println("already running, skipping")
	}

	if err := l.Unlock(ctx); err != nil {
		fmt.Println(err)
	}
	// Output:
	// acquired jobs/nightly
	// already running, skipping
}

func ExampleClient_RunElection() {
	c, stop := startExampleNode()
	defer stop()

	err := c.RunElection(context.Background(), "scheduler", client.Callbacks{
		Lead: func(ctx context.Context, l *client.Leadership) error {
			// Publish the leader's address so that other processes can find it.
			if err := l.Proclaim(ctx, []byte("worker-1:8080")); err != nil {
				return err
			}
			leader, err := c.Leader(ctx, "scheduler")
			if err != nil {
				return err
			}
			fmt.Printf("%s is the leader at %s\n", leader.Identity, leader.Value)

			// A real leader would work until ctx is canceled. ErrStop leaves the election.
			return client.ErrStop
		},
		Lost: func(error) { fmt.Println("no longer the leader") },
	})
	if err != nil {
		fmt.Println(err)
	}
	// Output:
	// worker-1 is the leader at worker-1:8080
	// no longer the leader
}

func ExampleClient_AcquireLease() {
	c, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	lease, err := c.AcquireLease(ctx, "deploy/production", time.Minute)
	if err != nil {
		fmt.Println(err)
		return
	}
	// The reference is a secret that lets another process renew or release the lease.
	saved := lease.Ref().String()

	// Later, possibly in another process:
	ref, err := client.ParseLeaseRef(saved)
	if err != nil {
		fmt.Println(err)
		return
	}
	lease = c.Lease(ref)
	fmt.Println("renew:", lease.Renew(ctx, time.Hour))
	fmt.Println("release:", lease.Release(ctx))
	// Output:
	// renew: <nil>
	// release: <nil>
}

func ExampleClient_Watch() {
	c, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	l, err := c.Lock(ctx, "jobs/nightly")
	if err != nil {
		fmt.Println(err)
		return
	}

	// Current reports the existing holders first, and then every change.
	for e, err := range c.Watch(ctx, "jobs/", client.Prefix(), client.Current()) {
		if err != nil {
			fmt.Println(err)
			return
		}
		switch e.Kind {
		case client.EventGranted:
			fmt.Println(e.Name, "is held by", e.Identity)
			// Release the lock to produce the next event.
			if err := l.Unlock(ctx); err != nil {
				fmt.Println(err)
				return
			}
		case client.EventEnded:
			fmt.Println(e.Name, "was", e.How)
			return
		default:
			// Ignore other kinds of events.
		}
	}
	// Output:
	// jobs/nightly is held by worker-1
	// jobs/nightly was released
}
