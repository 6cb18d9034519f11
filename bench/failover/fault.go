package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/lockd/lockd/internal/test/netlab"
)

// fault is a type of leader failure. Both inject and repair return after their action has taken
// effect.
type fault struct {
	name, description string
	targetMillis      float64 // target median failover time for lockd in ms; 0 means none
	inject            func(c *cluster, n *node) error
	repair            func(ctx context.Context, c *cluster, n *node) error
}

var faults = []fault{
	{name: "kill", description: "kill -9", targetMillis: 250, inject: kill, repair: restart},
	{
		name:         "stop",
		description:  "SIGSTOP",
		targetMillis: 600,
		inject:       stop,
		repair: func(_ context.Context, _ *cluster, n *node) error {
			return n.process.Signal(syscall.SIGCONT)
		},
	},
	{name: "cut", description: "network cut", targetMillis: 600, inject: partition, repair: heal},
}

func kill(_ *cluster, n *node) error { return n.process.Kill() }

func restart(ctx context.Context, c *cluster, n *node) error { return c.startNode(ctx, n) }

// stop sends SIGSTOP and waits until every thread has stopped. On a busy machine, a thread can keep
// serving clients for several milliseconds after the signal.
func stop(_ *cluster, n *node) error {
	const timeout, interval = time.Second, 100 * time.Microsecond
	if err := n.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for deadline := time.Now().Add(timeout); ; time.Sleep(interval) {
		stopped, err := n.process.Stopped()
		if err != nil || stopped {
			return err
		}
		if time.Now().After(deadline) {
			return errors.New("process did not stop after SIGSTOP")
		}
	}
}

func partition(c *cluster, n *node) error {
	c.setLinks(n, netlab.Link{Cut: true})
	return nil
}

// heal removes the partition. It returns an error if the partition dropped no packets between n and
// one of its peers.
func heal(_ context.Context, c *cluster, n *node) error {
	c.setLinks(n, netlab.Link{})
	for _, other := range c.nodes {
		if other != n && c.lab.LinkStats(n.host, other.host).Cut+c.lab.LinkStats(other.host, n.host).Cut == 0 {
			return errors.New("partition dropped no packets between " + n.name + " and " + other.name)
		}
	}
	return nil
}

// setLinks configures the links between n and the other nodes and clients, in both directions.
func (c *cluster) setLinks(n *node, link netlab.Link) {
	hosts := []int{c.clientHost}
	for _, other := range c.nodes {
		hosts = append(hosts, other.host)
	}
	for _, host := range hosts {
		if host != n.host {
			c.lab.Set(n.host, host, link)
			c.lab.Set(host, n.host, link)
		}
	}
}
