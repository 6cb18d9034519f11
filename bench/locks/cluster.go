package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// cluster is a running cluster of one system. Its nodes include the gateway, if there is one.
type cluster struct {
	*rig.Cluster
	system  system
	binary  string
	members []*rig.Node // the nodes without the gateway
	gateway *rig.Node   // nil unless the system has a gateway
	proxies []*rig.DelayProxy
}

// startCluster starts a new cluster and waits until all nodes recognize a leader. Unless delay is
// zero, every link has that delay in each direction.
func startCluster(
	ctx context.Context,
	s system,
	binary, parent string,
	size int,
	delay time.Duration,
	isolate bool,
) (_ *cluster, err error) {
	addresses, err := rig.FreeAddresses(ctx, 5*size)
	if err != nil {
		return nil, err
	}
	c := &cluster{system: s, binary: binary}
	if c.Cluster, err = rig.NewCluster(parent, size); err != nil {
		return nil, err
	}
	c.members, c.Isolate = c.Nodes, isolate
	for i, n := range c.members {
		n.Client = addresses[3*i]
		n.Peer = addresses[3*i+1]
		n.HTTP = addresses[3*i+2]
		n.Command = func(ctx context.Context) *exec.Cmd {
			return exec.CommandContext(ctx, binary, s.args(c.members, i)...)
		}
	}
	if delay > 0 {
		err = c.delayLinks(ctx, delay, addresses[3*size:])
	}
	if s.configure != nil {
		for i := range c.members {
			err = errors.Join(err, s.configure(c.members, i))
		}
	}
	if err == nil {
		err = c.start(ctx)
	}
	if err == nil && s.hasGateway {
		err = c.startGateway(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// delayLinks puts a proxy in front of the client port and the peer port of each node. The nodes
// advertise the addresses of the proxies, and listen on two of the unused addresses each.
func (c *cluster) delayLinks(ctx context.Context, delay time.Duration, unused []string) error {
	for i, n := range c.members {
		n.ProxiedClient, n.ProxiedPeer = unused[2*i], unused[2*i+1]
		for address, target := range map[string]string{n.Client: n.ProxiedClient, n.Peer: n.ProxiedPeer} {
			proxy, err := rig.StartDelayProxy(ctx, address, target, delay)
			if err != nil {
				return err
			}
			c.proxies = append(c.proxies, proxy)
		}
	}
	return nil
}

// Close stops the nodes and the proxies, and removes the data.
func (c *cluster) Close() error {
	err := c.Cluster.Close()
	for _, proxy := range c.proxies {
		err = errors.Join(err, proxy.Close())
	}
	return err
}

// start starts the nodes that are not running and waits until all members are ready.
func (c *cluster) start(ctx context.Context) error {
	if err := c.Start(ctx); err != nil {
		return err
	}
	_, err := c.waitLeader(ctx)
	return err
}

// pollInterval is the time between two checks of servers that are not ready.
const pollInterval = 20 * time.Millisecond

// waitLeader waits until every node is ready and exactly one is the leader, and returns the leader.
func (c *cluster) waitLeader(ctx context.Context) (leader *rig.Node, err error) {
	err = c.Await(ctx, pollInterval, time.Second, func(ctx context.Context) (err error) {
		leader, err = c.findLeader(ctx)
		return err
	})
	return leader, err
}

// findLeader returns the leader. It returns an error unless all nodes are ready and exactly one is
// the leader.
func (c *cluster) findLeader(ctx context.Context) (leader *rig.Node, err error) {
	for _, n := range c.members {
		isLeader, err := c.system.isLeader(ctx, n, len(c.members))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", n.Name, err)
		}
		if isLeader && leader != nil {
			return nil, fmt.Errorf("both %s and %s claim to be the leader", leader.Name, n.Name)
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

// addresses returns the addresses for clients and the pprof addresses of the nodes. Once a gateway
// is running, it is the only address for clients.
func (c *cluster) addresses() (client, pprof []string) {
	for _, n := range c.members {
		client = append(client, n.Client)
		if c.system.pprof != nil {
			pprof = append(pprof, c.system.pprof(n))
		}
	}
	if c.gateway != nil {
		client = []string{c.gateway.Client}
	}
	return client, pprof
}
