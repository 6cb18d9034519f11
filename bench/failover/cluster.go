package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/internal/test/netlab"
)

// clusterSize is the number of nodes in every cluster.
const clusterSize = 3

// node is one server. It persists across restarts of the server process.
type node struct {
	name    string
	host    int // host index in the lab
	address string
	dir     string
	log     *os.File     // nil discards the log
	process *rig.Process // current or most recent process
}

// hostPort returns the node's address with the given port.
func (n *node) hostPort(port int) string { return net.JoinHostPort(n.address, strconv.Itoa(port)) }

// cluster is a running cluster of one system.
type cluster struct {
	system     system
	binary     string
	dir        string
	lab        *netlab.Lab
	clientHost int // index of the host that runs the clients
	nodes      []*node
}

// startCluster starts a cluster on consecutive lab hosts, beginning at firstHost. If logDir is not
// empty, the nodes write their logs there.
func startCluster(
	ctx context.Context,
	s system,
	binary, parent, logDir string,
	lab *netlab.Lab,
	firstHost, clientHost int,
) (_ *cluster, err error) {
	dir, err := os.MkdirTemp(parent, "lockd-failover-")
	if err != nil {
		return nil, err
	}
	c := &cluster{system: s, binary: binary, dir: dir, lab: lab, clientHost: clientHost}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()
	if err := errors.Join(rig.CheckOnDisk(dir), s.prepare(dir)); err != nil {
		return nil, err
	}
	for i := range clusterSize {
		name := fmt.Sprint("n", i+1)
		n := &node{
			name:    name,
			host:    firstHost + i,
			address: lab.Addr(firstHost + i).String(),
			dir:     filepath.Join(dir, name),
		}
		c.nodes = append(c.nodes, n)
		if logDir == "" {
			continue
		}
		file := filepath.Join(logDir, fmt.Sprintf("%s-%d-%s.log", s.binary.Name, n.host, name))
		if n.log, err = os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
			return nil, err
		}
	}
	for _, n := range c.nodes {
		if err := c.startNode(ctx, n); err != nil {
			return nil, err
		}
	}
	_, _, err = c.waitStable(ctx)
	return c, err
}

// startNode starts a node that is not running.
func (c *cluster) startNode(ctx context.Context, n *node) error {
	i := n.host - c.nodes[0].host
	cmd := c.lab.Command(ctx, n.host, c.binary, c.system.args(c, i)...)
	if n.log != nil {
		cmd.Stderr = n.log
	}
	p, err := rig.Launch(cmd, false)
	if err != nil {
		return fmt.Errorf("start %s: %w", n.name, err)
	}
	n.process = p
	return nil
}

func (c *cluster) dial() dialFunc { return c.lab.Dial(c.clientHost) }

// endpoints returns the client addresses of the nodes.
func (c *cluster) endpoints() (list []string) {
	port := lockdClientPort
	if c.system.binary.Name == etcd.binary.Name {
		port = etcdClientPort
	}
	for _, n := range c.nodes {
		list = append(list, n.hostPort(port))
	}
	return list
}

// waitStable waits until all nodes follow the same leader and have applied its committed entries.
// It returns the leader and its term.
func (c *cluster) waitStable(ctx context.Context) (leader *node, term uint64, err error) {
	const timeout, interval = time.Minute, 10 * time.Millisecond
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errors.New("nodes did not converge"))
	defer cancel()
	for {
		leader, term, err := c.checkStable(ctx)
		if err == nil {
			return leader, term, nil
		}
		for _, n := range c.nodes {
			if exitErr := n.process.CheckAlive(); exitErr != nil {
				return nil, 0, fmt.Errorf("%s: %s: %w", c.system.name, n.name, exitErr)
			}
		}
		if e := rig.Sleep(ctx, interval); e != nil {
			return nil, 0, fmt.Errorf("wait for %s: %w; last error: %w", c.system.name, e, err)
		}
	}
}

// checkStable returns the leader and its term. It returns an error unless all nodes follow that
// leader and have applied its committed entries.
func (c *cluster) checkStable(ctx context.Context) (leader *node, term uint64, err error) {
	const timeout = time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	statuses := make([]nodeStatus, len(c.nodes))
	var commit uint64
	for range 2 { // the first pass determines the commit index
		for i, n := range c.nodes {
			if statuses[i], err = c.system.status(ctx, c.dial(), n); err != nil {
				return nil, 0, fmt.Errorf("%s: %w", n.name, err)
			}
		}
		if commit > 0 {
			break
		}
		for _, v := range statuses {
			commit = max(commit, v.commit)
		}
	}
	for i, v := range statuses {
		switch {
		case v.leader == 0 || v.leader != statuses[0].leader || v.term != statuses[0].term:
			return nil, 0, fmt.Errorf("%s follows %x in term %d, but %s follows %x in term %d",
				c.nodes[0].name, statuses[0].leader, statuses[0].term,
				c.nodes[i].name, v.leader, v.term)
		case v.applied < commit:
			return nil, 0, fmt.Errorf("%s has applied index %d, want %d", c.nodes[i].name, v.applied, commit)
		case v.leader == v.node:
			leader = c.nodes[i]
		}
	}
	if leader == nil {
		return nil, 0, errors.New("leader is not a node of this cluster")
	}
	return leader, statuses[0].term, nil
}

// close kills the nodes and removes their data.
func (c *cluster) close() error {
	var errs []error
	for _, n := range c.nodes {
		if n.process != nil {
			errs = append(errs, n.process.Kill())
		}
		if n.log != nil {
			errs = append(errs, n.log.Close())
		}
	}
	errs = append(errs, os.RemoveAll(c.dir))
	syscall.Sync() // flush pending writes so that they do not slow the next run
	return errors.Join(errs...)
}
