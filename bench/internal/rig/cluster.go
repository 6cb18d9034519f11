package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// Node is one server. It persists across restarts of the server process.
type Node struct {
	Name               string
	Dir                string   // data directory
	Client, Peer, HTTP string   // addresses that clients and other nodes connect to
	Process            *Process // nil while the node is stopped
	// Command returns the command that runs the server.
	Command func(ctx context.Context) *exec.Cmd
	// ProxiedClient and ProxiedPeer are set if Client and Peer are the addresses of proxies. They
	// are the addresses that those proxies forward to.
	ProxiedClient, ProxiedPeer string
}

// ListenClient returns the address on which the server listens for clients.
func (n *Node) ListenClient() string { return cmp.Or(n.ProxiedClient, n.Client) }

// ListenPeer returns the address on which the server listens for other nodes.
func (n *Node) ListenPeer() string { return cmp.Or(n.ProxiedPeer, n.Peer) }

// Cluster is a set of servers that share a temporary directory.
type Cluster struct {
	Dir     string // removed by Close
	Nodes   []*Node
	Isolate bool // run each process in its own session; see Launch
}

// NewCluster creates the directories for size nodes in parent, which must be on a disk. The caller
// sets the addresses and the command of each node, and must call Close.
func NewCluster(parent string, size int) (*Cluster, error) {
	dir, err := os.MkdirTemp(parent, "lockd-bench-")
	if err != nil {
		return nil, err
	}
	c, err := &Cluster{Dir: dir}, CheckOnDisk(dir)
	for i := range size {
		n := &Node{Name: NodeName(i), Dir: filepath.Join(dir, NodeName(i))}
		c.Nodes = append(c.Nodes, n)
		err = errors.Join(err, os.Mkdir(n.Dir, 0o700))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return c, nil
}

// NodeName returns the name of the node with index i.
func NodeName(i int) string { return fmt.Sprint("n", i+1) }

// Start starts the nodes that are stopped. It does not wait until they are ready.
func (c *Cluster) Start(ctx context.Context) (err error) {
	for _, n := range c.Nodes {
		if n.Process != nil {
			continue
		}
		if n.Process, err = Launch(n.Command(ctx), c.Isolate); err != nil {
			return fmt.Errorf("start %s: %w", n.Name, err)
		}
	}
	return nil
}

// Await calls check at the given interval until it returns nil. Each call has the given timeout.
// Await returns an error after a minute, or if a node exits.
func (c *Cluster) Await(ctx context.Context, interval, timeout time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		checkCtx, cancelCheck := context.WithTimeout(ctx, timeout)
		err := check(checkCtx)
		cancelCheck()
		if err == nil {
			return nil
		}
		if exitErr := c.CheckAlive(); exitErr != nil {
			return exitErr
		}
		if sleepErr := Sleep(ctx, interval); sleepErr != nil {
			return fmt.Errorf("wait for the servers: %w; last error: %w", sleepErr, err)
		}
	}
}

// PIDs returns the process IDs of the nodes, which must all be running.
func (c *Cluster) PIDs() (pids []int) {
	for _, n := range c.Nodes {
		pids = append(pids, n.Process.PID())
	}
	return pids
}

// CheckAlive returns an error if a node has exited unexpectedly.
func (c *Cluster) CheckAlive() error {
	for _, n := range c.Nodes {
		if n.Process == nil {
			continue
		}
		if err := n.Process.CheckAlive(); err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
	}
	return nil
}

// Close kills the nodes and removes their data.
func (c *Cluster) Close() error {
	err := errors.Join(Kill(c.Nodes...), os.RemoveAll(c.Dir))
	syscall.Sync() // flush pending writes so that they do not slow the next run
	return err
}

// Kill sends SIGKILL to all the nodes that are not stopped, and then waits for them to exit.
func Kill(nodes ...*Node) (err error) {
	for _, n := range nodes {
		if n.Process != nil {
			err = errors.Join(err, n.Process.Signal(syscall.SIGKILL))
		}
	}
	for _, n := range nodes {
		if n.Process != nil {
			<-n.Process.Done()
			n.Process = nil
		}
	}
	return err
}
