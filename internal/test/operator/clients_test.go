package operator

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
)

const (
	anchorLock   = "anchor" // A lease that is held from the start, and so is in every backup.
	workerLock   = "job"    // The lock for which the workers compete.
	sessionTTL   = 4 * time.Second
	leaseTTL     = 24 * time.Hour
	probeTimeout = time.Second
	serveTimeout = 20 * time.Second // It covers an election, and the wait after a restore.
)

// clients is the state that all clients share. It is safe for concurrent use.
type clients struct {
	mu        sync.Mutex // Guards the fields below.
	endpoints []string   // The operator's list.
	tls       *tls.Config
	highest   uint64       // The highest token that was acknowledged.
	holder    *client.Lock // The latest grant of workerLock.
	leases    int          // The number of lease names that were used.
}

func (c *clients) highestToken() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.highest
}

// publishEndpoints updates the operator's list. A retired machine stays in it while it runs.
func (w *world) publishEndpoints() {
	var list []string
	for _, m := range w.machines {
		if !m.retired || m.node != nil {
			list = append(list, m.endpoint())
		}
	}
	w.clients.mu.Lock()
	defer w.clients.mu.Unlock()
	w.clients.endpoints = list
}

// withClient runs f with a new client. If only is not empty, the client reaches no other endpoint.
func (w *world) withClient(only string, timeout time.Duration, f func(context.Context, *client.Client) error) error {
	w.clients.mu.Lock()
	config := client.Config{Endpoints: w.clients.endpoints, TLS: w.clients.tls, TTL: sessionTTL, Identity: "app"}
	w.clients.mu.Unlock()
	if only != "" {
		config.Endpoints = []string{only}
	}
	config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if only != "" && address != only {
			return nil, syscall.ECONNREFUSED
		}
		return w.net.Host("app").Dial(ctx, address)
	}
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(w.t.Context(), probeTimeout/10)
		defer cancel()
		_ = c.Close(ctx) // Close fails if the node is unavailable. The session then expires.
	}()
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()
	return f(ctx, c)
}

// checkToken records a grant. Floor is the highest token from before the request was sent.
func (w *world) checkToken(name string, token, floor uint64) {
	if token <= floor {
		w.fail("token decreased", "%s was granted with token %d after token %d", name, token, floor)
	}
	w.clients.mu.Lock()
	defer w.clients.mu.Unlock()
	w.clients.highest = max(w.clients.highest, token)
}

func (w *world) acquireAnchor() {
	var err error
	w.await(func() {
		err = w.withClient("", serveTimeout, func(ctx context.Context, c *client.Client) error {
			_, err := c.AcquireLease(ctx, anchorLock, leaseTTL)
			return err
		})
	})
	if err != nil {
		w.abort("unavailable", "the new cluster does not serve: %v", err)
	}
	w.acked = append(w.acked, anchorLock)
}

// acquireNew acquires a lease that has not been used before and returns its name.
func (w *world) acquireNew(ctx context.Context, c *client.Client) (string, error) {
	w.clients.mu.Lock()
	w.clients.leases++
	name, floor := fmt.Sprint("lease/", w.clients.leases), w.clients.highest
	w.clients.mu.Unlock()
	lease, err := c.AcquireLease(ctx, name, leaseTTL)
	if err != nil {
		return "", err
	}
	w.checkToken(name, lease.Token(), floor)
	return name, nil
}

// check verifies that no endpoint grants a held lock, and that the cluster serves.
func (w *world) check() {
	w.publishEndpoints()
	w.probeEndpoints()
	var name string
	var err error
	w.await(func() {
		err = w.withClient("", serveTimeout, func(ctx context.Context, c *client.Client) (err error) {
			name, err = w.acquireNew(ctx, c)
			return err
		})
	})
	if err != nil {
		w.abort("unavailable", "no grant for %v with a healthy majority: %v", serveTimeout, err)
	}
	w.acked = append(w.acked, name)
}

// probeEndpoints requests the anchor lease and a new lease through each running node. Every member
// of a settled cluster must respond.
func (w *world) probeEndpoints() {
	machines := w.running()
	names, errs := make([]string, len(machines)), make([]error, len(machines))
	timeout := probeTimeout
	if w.settled {
		timeout *= 5
	}
	w.await(func() {
		var probes sync.WaitGroup
		for i, m := range machines {
			probes.Go(func() { names[i], errs[i] = w.probe(m.endpoint(), timeout) })
		}
		probes.Wait()
	})
	for i, m := range machines {
		if errs[i] == nil {
			w.acked = append(w.acked, names[i])
		} else if w.settled && !m.retired {
			w.fail("unavailable", "%s does not serve: %v", m, errs[i])
		}
	}
}

func (w *world) probe(endpoint string, timeout time.Duration) (name string, err error) {
	err = w.withClient(endpoint, timeout, func(ctx context.Context, c *client.Client) error {
		lease, err := c.TryLease(ctx, anchorLock, leaseTTL)
		if err == nil {
			w.fail("conflicting grant", "%s granted the anchor lease again, with token %d", endpoint, lease.Token())
		} else if !errors.Is(err, client.ErrNotAcquired) {
			return err
		}
		name, err = w.acquireNew(ctx, c)
		return err
	})
	return name, err
}

// startWorkers starts two clients that compete for a lock during all procedures.
func (w *world) startWorkers() (stop func()) {
	running, cancel := context.WithCancel(w.t.Context())
	var workers sync.WaitGroup
	for range 2 {
		workers.Go(func() {
			for running.Err() == nil {
				_ = w.withClient("", 3*sessionTTL, w.work) // Errors are expected during outages.
				wait(running, time.Second)
			}
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// work acquires workerLock and holds it until ctx ends or the lock is lost.
func (w *world) work(ctx context.Context, c *client.Client) error {
	floor := w.clients.highestToken()
	lock, err := c.Lock(ctx, workerLock)
	if err != nil {
		return err
	}
	w.clients.mu.Lock()
	previous := w.clients.holder
	w.clients.holder = lock
	w.clients.mu.Unlock()
	if previous != nil {
		floor = max(floor, previous.Token())
		if previous.Err() == nil && lock.Err() == nil {
			w.fail("conflicting grant", "tokens %d and %d hold the same lock", previous.Token(), lock.Token())
		}
	}
	w.checkToken(workerLock, lock.Token(), floor)
	select {
	case <-ctx.Done():
	case <-lock.Context().Done():
	}
	return nil
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
