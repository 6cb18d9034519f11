package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/internal/test/netlab"
)

// fault is a type of leader failure. Both inject and repair return after their action has taken
// effect.
type fault struct {
	name, description string
	targetMillis      float64 // target median failover time for lockd in ms; 0 means none
	inject            func(c *cluster, n *rig.Node) error
	repair            func(ctx context.Context, c *cluster, n *rig.Node) error
}

var faults = []fault{
	{name: "kill", description: "kill -9", targetMillis: 250, inject: kill, repair: restart},
	{
		name:         "stop",
		description:  "SIGSTOP",
		targetMillis: 600,
		inject:       stop,
		repair: func(_ context.Context, _ *cluster, n *rig.Node) error {
			return n.Process.Signal(syscall.SIGCONT)
		},
	},
	{name: "cut", description: "network cut", targetMillis: 600, inject: partition, repair: heal},
}

func kill(_ *cluster, n *rig.Node) error { return rig.Kill(n) }

func restart(ctx context.Context, c *cluster, _ *rig.Node) error { return c.Start(ctx) }

// stop sends SIGSTOP and waits until every thread has stopped. On a busy machine, a thread can keep
// serving clients for several milliseconds after the signal.
func stop(_ *cluster, n *rig.Node) error {
	const timeout, interval = time.Second, 100 * time.Microsecond
	if err := n.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for deadline := time.Now().Add(timeout); ; time.Sleep(interval) {
		stopped, err := n.Process.Stopped()
		if err != nil || stopped {
			return err
		}
		if time.Now().After(deadline) {
			return errors.New("process did not stop after SIGSTOP")
		}
	}
}

func partition(c *cluster, n *rig.Node) error {
	c.setLinks(n, netlab.Link{Cut: true})
	return nil
}

// heal removes the partition. It returns an error if the partition dropped no packets between n and
// one of its peers.
func heal(_ context.Context, c *cluster, n *rig.Node) error {
	c.setLinks(n, netlab.Link{})
	for _, other := range c.Nodes {
		a, b := c.host(n), c.host(other)
		if a != b && c.lab.LinkStats(a, b).Cut+c.lab.LinkStats(b, a).Cut == 0 {
			return errors.New("partition dropped no packets between " + n.Name + " and " + other.Name)
		}
	}
	return nil
}

// setLinks configures the links between n and the other nodes and clients, in both directions.
func (c *cluster) setLinks(n *rig.Node, link netlab.Link) {
	hosts := []int{c.clientHost}
	for _, other := range c.Nodes {
		hosts = append(hosts, c.host(other))
	}
	for _, host := range hosts {
		if host != c.host(n) {
			c.lab.Set(c.host(n), host, link)
			c.lab.Set(host, c.host(n), link)
		}
	}
}
