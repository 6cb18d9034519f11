package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// lockdViaGateway is lockd behind one gateway, with the same clients as redlock.
var lockdViaGateway = func() system {
	s := lockd
	s.name, s.description = "gateway", "the Redlock client through one lockd gateway with defaults"
	s.hasGateway, s.connect = true, connectRedlock
	return s
}()

// startGateway starts a gateway for the nodes, and waits until a lock can be acquired through it.
// The gateway's Client address serves Redis, and its HTTP address serves Kubernetes Leases.
func (c *cluster) startGateway(ctx context.Context) error {
	const timeout = time.Minute
	free, err := rig.FreeAddresses(ctx, 2)
	if err != nil {
		return err
	}
	address, leases := free[0], free[1]
	endpoints, _ := c.addresses()
	c.gateway = &rig.Node{Name: "gateway", Client: address, HTTP: leases, Command: func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, c.binary, "gateway", "--endpoints="+strings.Join(endpoints, ","),
			"--listen-redis="+address, "--listen-kubernetes="+leases, "--log-level=error")
	}}
	c.Nodes = append(c.Nodes, c.gateway)
	if err := c.Start(ctx); err != nil {
		return err
	}
	return c.Await(ctx, pollInterval, timeout, func(ctx context.Context) error {
		s, err := probeOnce(ctx, redlock, job{Endpoints: []string{address}, TTL: timeout / 4})
		if err != nil {
			return err
		}
		return s.Close(ctx)
	})
}

// connectionsTrial measures the resident memory of the gateway with idle connections. Each
// connection first acquires a lock, so that its buffers and its stack have been used. The trial
// does not force a garbage collection.
func connectionsTrial(ctx context.Context, c *cluster, s scale, j job) (_ metrics, err error) {
	const mebibyte = 1 << 20
	pid := c.gateway.Process.PID()
	before, err := rig.RSS(pid)
	if err != nil {
		return nil, err
	}
	j.Workload = "hold"
	j.Clients = s.Sessions
	j.Locks = s.Sessions
	j.TTL = 5 * time.Minute
	clients, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, clients.kill()) }()
	after, err := rig.RSS(pid)
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return nil, err
	}
	if len(files) < s.Sessions {
		return nil, fmt.Errorf("the gateway has %d open files, but %d clients", len(files), s.Sessions)
	}
	return metrics{"gateway-base": float64(before) / mebibyte, "gateway-idle": float64(after) / mebibyte}, nil
}
