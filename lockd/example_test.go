package lockd_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// This example embeds a single in-memory node, acquires a lock through it, and shuts it down.
func Example() {
	ready := make(chan lockd.Addresses, 1)
	server, err := lockd.New(lockd.Config{
		Memory:       true, // set DataDir instead to keep locks across restarts
		ListenClient: "127.0.0.1:0",
		ListenRaft:   "127.0.0.1:0",
		ListenHTTP:   lockd.Off,
		Ready:        func(addrs lockd.Addresses) { ready <- addrs },
	})
	if err != nil {
		log.Fatal(err)
	}

	ctx, shutdown := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() { stopped <- server.Run(ctx) }()

	var addrs lockd.Addresses
	select {
	case addrs = <-ready:
	case err := <-stopped:
		log.Fatal(err)
	}

	c, err := client.New(client.Config{Endpoints: []string{addrs.Client}})
	if err != nil {
		log.Fatal(err)
	}
	lock, err := c.Lock(ctx, "jobs/nightly")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("acquired", lock.Name())
	if err := errors.Join(lock.Unlock(ctx), c.Close(ctx)); err != nil {
		log.Fatal(err)
	}

	// Canceling the context shuts the node down gracefully.
	shutdown()
	fmt.Println("Run returned", <-stopped)

	// Output:
	// acquired jobs/nightly
	// Run returned <nil>
}

// This example acquires a lease, crashes the node, and restarts it from the same disk. The lease
// survives the restart.
func ExampleMemoryDisk() {
	ctx := context.Background()
	disk := new(lockd.MemoryDisk)

	// start runs a node on the disk and returns it with a connected client.
	start := func() (*lockd.Server, *client.Client) {
		ready := make(chan lockd.Addresses, 1)
		server, err := lockd.New(lockd.Config{
			Memory:       true,
			Disk:         disk,
			ListenClient: "127.0.0.1:0",
			ListenRaft:   "127.0.0.1:0",
			ListenHTTP:   lockd.Off,
			Ready:        func(addrs lockd.Addresses) { ready <- addrs },
		})
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			if err := server.Run(ctx); !errors.Is(err, lockd.ErrClosed) {
				log.Fatal(err)
			}
		}()
		c, err := client.New(client.Config{Endpoints: []string{(<-ready).Client}})
		if err != nil {
			log.Fatal(err)
		}
		return server, c
	}

	server, c := start()
	if _, err := c.AcquireLease(ctx, "deploy", time.Hour); err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(c.Close(ctx), server.Close()); err != nil {
		log.Fatal(err)
	}

	server, c = start()
	info, err := c.Get(ctx, "deploy")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("holders after the restart:", len(info.Holders))
	if err := errors.Join(c.Close(ctx), server.Close()); err != nil {
		log.Fatal(err)
	}

	// Output:
	// holders after the restart: 1
}

// Validate reports all problems in one error.
func ExampleConfig_Validate() {
	config := lockd.Config{ListenClient: "7400"}
	fmt.Println(config.Validate())

	// Output:
	// DataDir is required; set Memory to run without persistent storage
	// ListenClient "7400" is not host:port
}
