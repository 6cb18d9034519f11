package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// node is one server.
type node struct {
	name               string
	dir                string
	client, peer, http string // listen addresses
	process            *rig.Process
}

// cluster is a running cluster of one system.
type cluster struct {
	system  system
	binary  string
	dir     string // removed by close
	nodes   []*node
	gateway *node // nil unless the system has a gateway
	isolate bool  // run each process in its own scheduling group
}

func nodeName(i int) string { return fmt.Sprint("n", i+1) }

// startCluster starts a new cluster and waits until all nodes recognize a leader.
func startCluster(
	ctx context.Context,
	s system,
	binary, parent string,
	size int,
	isolate bool,
) (_ *cluster, err error) {
	dir, err := os.MkdirTemp(parent, "lockd-bench-")
	if err != nil {
		return nil, err
	}
	c := &cluster{system: s, binary: binary, dir: dir, nodes: make([]*node, size), isolate: isolate}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()
	if err := rig.CheckOnDisk(dir); err != nil {
		return nil, err
	}
	addresses, err := rig.FreeAddresses(ctx, 3*size+1)
	if err != nil {
		return nil, err
	}
	for i := range c.nodes {
		name := nodeName(i)
		a := addresses[3*i:]
		c.nodes[i] = &node{name: name, dir: filepath.Join(dir, name), client: a[0], peer: a[1], http: a[2]}
		if err := os.Mkdir(c.nodes[i].dir, 0o700); err != nil {
			return nil, err
		}
	}
	if err := c.start(ctx); err != nil || !s.hasGateway {
		return c, err
	}
	return c, c.startGateway(ctx, addresses[3*size])
}

// start starts the nodes that are not running and waits until all nodes are ready.
func (c *cluster) start(ctx context.Context) error {
	for i, n := range c.nodes {
		if n.process != nil {
			continue
		}
		p, err := rig.Launch(exec.CommandContext(ctx, c.binary, c.system.args(c.nodes, i)...), c.isolate)
		if err != nil {
			return fmt.Errorf("start %s: %w", n.name, err)
		}
		n.process = p
	}
	_, err := c.waitLeader(ctx)
	return err
}

// waitLeader waits until every node is ready and exactly one is the leader, and returns the leader.
func (c *cluster) waitLeader(ctx context.Context) (*node, error) {
	const timeout, interval = time.Minute, 20 * time.Millisecond
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errors.New("nodes did not agree on a leader"))
	defer cancel()
	for {
		leader, err := c.findLeader(ctx)
		if leader != nil {
			return leader, nil
		}
		if exitErr := c.checkAlive(); exitErr != nil {
			return nil, exitErr
		}
		if e := rig.Sleep(ctx, interval); e != nil {
			return nil, fmt.Errorf("wait for %s: %w; last error: %w", c.system.name, e, err)
		}
	}
}

// findLeader returns the leader. It returns an error unless all nodes are ready and exactly one is
// the leader.
func (c *cluster) findLeader(ctx context.Context) (leader *node, err error) {
	const timeout = time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, n := range c.nodes {
		isLeader, err := c.system.isLeader(ctx, n, len(c.nodes))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", n.name, err)
		}
		if isLeader && leader != nil {
			return nil, fmt.Errorf("both %s and %s claim to be the leader", leader.name, n.name)
		}
		if isLeader {
			leader = n
		}
	}
	if leader == nil {
		return nil, errors.New("no leader")
	}
	return leader, nil
}

// servers returns the nodes and the gateway, if there is one.
func (c *cluster) servers() []*node {
	if c.gateway == nil {
		return c.nodes
	}
	return append(slices.Clone(c.nodes), c.gateway)
}

// checkAlive returns an error if a server has exited unexpectedly.
func (c *cluster) checkAlive() error {
	for _, n := range c.servers() {
		if n.process == nil {
			continue
		}
		if err := n.process.CheckAlive(); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
	}
	return nil
}

func (c *cluster) pids() (pids []int) {
	for _, n := range c.servers() {
		pids = append(pids, n.process.PID())
	}
	return pids
}

// addresses returns the addresses for clients and the pprof addresses of the nodes. Once a gateway
// is running, it is the only address for clients.
func (c *cluster) addresses() (client, pprof []string) {
	for _, n := range c.nodes {
		client = append(client, n.client)
		if c.system.pprof != nil {
			pprof = append(pprof, c.system.pprof(n))
		}
	}
	if c.gateway != nil {
		client = []string{c.gateway.client}
	}
	return client, pprof
}

// killNodes sends SIGKILL to all the nodes and then waits for them to exit.
func killNodes(nodes ...*node) error {
	var errs []error
	for _, n := range nodes {
		errs = append(errs, n.process.Signal(syscall.SIGKILL))
	}
	for _, n := range nodes {
		<-n.process.Done()
		n.process = nil
	}
	return errors.Join(errs...)
}

// close kills the servers and removes their data.
func (c *cluster) close() error {
	var errs []error
	for _, n := range c.servers() {
		if n != nil && n.process != nil {
			errs = append(errs, n.process.Kill())
		}
	}
	errs = append(errs, os.RemoveAll(c.dir))
	syscall.Sync() // flush pending writes so that they do not slow the next system
	return errors.Join(errs...)
}
