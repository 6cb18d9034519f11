package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/bench/internal/service"
	"github.com/lockd/lockd/internal/test/netlab"
)

// clusterSize is the number of nodes in every cluster.
const clusterSize = 3

// Every node has its own host, so all nodes of all systems use the same ports.
const (
	clientPort = "7400"
	peerPort   = "7401"
	gossipPort = "7402"
	httpPort   = "7403"
)

// cluster is a running cluster of one system. Every node has its own lab host.
type cluster struct {
	*rig.Cluster
	system     system
	lab        *netlab.Lab
	firstHost  int // index of the first node's host
	clientHost int // index of the host that runs the clients
	logs       []*os.File
	volumes    []*volume // one per node; nil unless disks are frozen
}

// startCluster starts a cluster on consecutive lab hosts, beginning at firstHost.
func (p plan) startCluster(
	ctx context.Context,
	s system,
	binary string,
	lab *netlab.Lab,
	firstHost, clientHost int,
) (_ *cluster, err error) {
	c := &cluster{system: s, lab: lab, firstHost: firstHost, clientHost: clientHost}
	if c.Cluster, err = rig.NewCluster(p.dir, clusterSize); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close(ctx))
		}
	}()
	for i, n := range c.Nodes {
		n.Client = c.address(n, clientPort)
		n.Peer = c.address(n, peerPort)
		n.HTTP = c.address(n, httpPort)
		if p.freeze > 0 {
			v, err := mountVolume(ctx, n.Dir)
			if v != nil {
				c.volumes = append(c.volumes, v)
			}
			if err != nil {
				return nil, err
			}
		}
		var log io.Writer
		if p.logDir != "" {
			name := filepath.Join(p.logDir, fmt.Sprintf("%s-%d-%s.log", s.binary.Name, c.host(n), n.Name))
			file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			if err != nil {
				return nil, err
			}
			log, c.logs = file, append(c.logs, file)
		}
		n.Command = func(ctx context.Context) *exec.Cmd {
			cmd := lab.Command(ctx, c.host(n), binary, s.args(c, i)...)
			cmd.Stderr = log
			return cmd
		}
	}
	if err := s.prepare(c.Dir); err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	_, _, err = c.waitStable(ctx)
	return c, err
}

// host returns the index of a node's lab host.
func (c *cluster) host(n *rig.Node) int { return c.firstHost + slices.Index(c.Nodes, n) }

func (c *cluster) address(n *rig.Node, port string) string {
	return net.JoinHostPort(c.lab.Addr(c.host(n)).String(), port)
}

func (c *cluster) dial() dialFunc { return c.lab.Dial(c.clientHost) }

// endpoints returns the client addresses of the nodes.
func (c *cluster) endpoints() (list []string) {
	for _, n := range c.Nodes {
		list = append(list, n.Client)
	}
	return list
}

// waitStable waits until all nodes follow the same leader and have applied its committed entries.
// It returns the leader and its term.
func (c *cluster) waitStable(ctx context.Context) (leader *rig.Node, term uint64, err error) {
	err = c.Await(ctx, 10*time.Millisecond, time.Second, func(ctx context.Context) (err error) {
		leader, term, err = c.checkStable(ctx)
		return err
	})
	return leader, term, err
}

// checkStable returns the leader and its term. It returns an error unless all nodes follow that
// leader and have applied its committed entries.
func (c *cluster) checkStable(ctx context.Context) (leader *rig.Node, term uint64, err error) {
	statuses := make([]service.Status, len(c.Nodes))
	var commit uint64
	for range 2 { // the first pass determines the commit index
		for i, n := range c.Nodes {
			if statuses[i], err = c.system.status(ctx, c.dial(), n); err != nil {
				return nil, 0, fmt.Errorf("%s: %w", n.Name, err)
			}
		}
		if commit > 0 {
			break
		}
		for _, v := range statuses {
			commit = max(commit, v.Commit)
		}
	}
	for i, v := range statuses {
		switch {
		case v.Leader != statuses[0].Leader || v.Term != statuses[0].Term:
			return nil, 0, fmt.Errorf("%s follows %x in term %d, but %s follows %x in term %d",
				c.Nodes[0].Name, statuses[0].Leader, statuses[0].Term,
				c.Nodes[i].Name, v.Leader, v.Term)
		case v.Applied < commit:
			return nil, 0, fmt.Errorf("%s has applied index %d, want %d", c.Nodes[i].Name, v.Applied, commit)
		case v.Leader == v.Node:
			leader = c.Nodes[i]
		}
	}
	if leader == nil {
		return nil, 0, errors.New("leader is not a node of this cluster")
	}
	return leader, statuses[0].Term, nil
}

// close kills the nodes and removes their data.
func (c *cluster) close(ctx context.Context) (err error) {
	for _, v := range c.volumes {
		err = errors.Join(err, v.unmount(ctx))
	}
	err = errors.Join(err, c.Close())
	for _, log := range c.logs {
		err = errors.Join(err, log.Close())
	}
	return err
}
