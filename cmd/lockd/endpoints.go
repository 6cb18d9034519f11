package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// A ClusterID identifies one incarnation of a cluster. Both fields are hexadecimal. The cluster is
// empty for a node without a cluster, and the incarnation is empty until the node has received it.
type clusterID struct{ cluster, incarnation string }

func clusterIDOf(s lockd.NodeStatus) clusterID {
	if strings.Trim(s.Incarnation, "0") == "" {
		return clusterID{cluster: s.Cluster}
	}
	return clusterID{s.Cluster, s.Incarnation}
}

// matches reports whether both IDs name the same cluster. An unknown incarnation matches any.
func (id clusterID) matches(other clusterID) bool {
	return id.cluster != "" && id.cluster == other.cluster &&
		(id.incarnation == other.incarnation || id.incarnation == "" || other.incarnation == "")
}

func (id clusterID) String() string {
	switch {
	case id.cluster == "":
		return "no cluster"
	case id.incarnation == "":
		return "cluster " + id.cluster
	}
	return "cluster " + id.cluster + ", incarnation " + id.incarnation
}

// A Probe is the result of one status request to a client port.
type probe struct {
	endpoint  string
	connected bool // the TCP connection was established
	httpTLS   bool // the HTTP port requires TLS; the scheme is removed from status.HTTP
	status    client.Status
	err       error
}

func (p probe) id() clusterID { return clusterID{p.status.Cluster, p.status.Incarnation} }

// timedOut reports whether the port accepted the connection and sent no response. A node does that
// until it has a cluster.
func (p probe) timedOut() bool { return p.connected && errors.Is(p.err, context.DeadlineExceeded) }

// A Survey is a list of probes, in the order of their endpoints.
type survey []probe

// gather calls f concurrently for 0 to n-1 and waits for all calls. Their context is canceled after
// limit, or StatusTimeout after the first call returns true, so that one unresponsive node does not
// delay a command for the whole limit.
func gather(ctx context.Context, limit time.Duration, n int, f func(ctx context.Context, i int) bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	grace := time.AfterFunc(limit, cancel)
	defer grace.Stop()
	startGrace := sync.OnceFunc(func() { grace.Reset(statusTimeout) })
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if f(ctx, i) {
				startGrace()
			}
		})
	}
	wg.Wait()
}

// Survey requests the status of every endpoint, and waits no longer than limit.
func (c *cmdContext) survey(ctx context.Context, endpoints []string, limit time.Duration) survey {
	s := make(survey, len(endpoints))
	gather(ctx, limit, len(s), func(ctx context.Context, i int) bool {
		s[i] = c.probe(ctx, endpoints[i])
		return s[i].err == nil
	})
	return s
}

// probe requests the status of one endpoint. It uses a separate client, because a client rejects
// every cluster but the first one that it has connected to.
func (c *cmdContext) probe(ctx context.Context, endpoint string) probe {
	p := probe{endpoint: endpoint}
	config, err := c.clientConfig()
	if err != nil {
		p.err = err
		return p
	}
	var connected atomic.Bool
	config.Endpoints = []string{endpoint}
	config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		connected.Store(err == nil)
		return conn, err
	}
	cl, err := client.New(config)
	if err != nil {
		p.err = err
		return p
	}
	defer func() { _ = c.disconnect(ctx, cl) }() // the client has no session
	ctx, cancel := context.WithTimeout(ctx, client.DefaultRequestTimeout)
	defer cancel()
	p.status, p.err = cl.Status(ctx, endpoint)
	if p.err != nil && ctx.Err() != nil {
		p.err = fmt.Errorf("%w: %w", context.DeadlineExceeded, p.err)
	}
	p.status.HTTP, p.httpTLS = strings.CutPrefix(p.status.HTTP, "https://")
	p.connected = connected.Load()
	return p
}

// OtherMembers returns the client addresses of the cluster members that are not in s.
func (c *cmdContext) otherMembers(ctx context.Context, s survey) (addresses []string) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	cl, err := c.connect(func(config *client.Config) { config.Endpoints = s.endpoints() })
	if err != nil {
		return nil
	}
	defer func() { _ = c.disconnect(ctx, cl) }() // the client has no session
	nodes, _ := cl.Nodes(ctx)                    // without the list, only the endpoints are tried
	for _, n := range nodes {
		if n.Address != "" && !slices.ContainsFunc(s, func(p probe) bool { return p.status.Node == n.ID }) {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

func (s survey) endpoints() (endpoints []string) {
	for _, p := range s {
		endpoints = append(endpoints, p.endpoint)
	}
	return endpoints
}

func (s survey) filter(keep func(probe) bool) survey {
	return slices.DeleteFunc(slices.Clone(s), func(p probe) bool { return !keep(p) })
}

// Failed returns the probes that received no status.
func (s survey) failed() survey { return s.filter(func(p probe) bool { return p.err != nil }) }

// InCluster returns the probes of the nodes that belong to the given cluster.
func (s survey) inCluster(id clusterID) survey {
	return s.filter(func(p probe) bool { return p.err == nil && p.id().matches(id) })
}

// id returns the ID of a group returned by Clusters. It is zero for an empty group.
func (s survey) id() (id clusterID) {
	for _, p := range s {
		id = clusterID{p.status.Cluster, cmp.Or(id.incarnation, p.status.Incarnation)}
	}
	return id
}

func (s survey) hasLeader() bool {
	return slices.ContainsFunc(s, func(p probe) bool { return p.status.Leader != 0 })
}

// Clusters groups the successful probes by cluster and incarnation.
func (s survey) clusters() (groups []survey) {
	for _, p := range s {
		i := slices.IndexFunc(groups, func(g survey) bool { return g.id().matches(p.id()) })
		switch {
		case p.err != nil || p.status.Cluster == "":
		case i < 0:
			groups = append(groups, survey{p})
		default:
			groups[i] = append(groups[i], p)
		}
	}
	return groups
}

// Primary returns the first cluster that has a leader, or else the first cluster. The result is
// unambiguous if it is the only cluster, or the only one with a leader.
func (s survey) primary() (group survey, unambiguous bool) {
	groups := s.clusters()
	live := slices.DeleteFunc(slices.Clone(groups), func(g survey) bool { return !g.hasLeader() })
	switch {
	case len(live) > 0:
		return live[0], len(live) == 1
	case len(groups) > 0:
		return groups[0], len(groups) == 1
	}
	return nil, true
}

// Describe returns one line for each cluster, with its endpoints and IDs.
func (s survey) describe() (lines []string) {
	for _, g := range s.clusters() {
		leader := "no leader"
		if g.hasLeader() {
			leader = "has a leader"
		}
		lines = append(lines, fmt.Sprintf("%s: %s (%s)", strings.Join(g.endpoints(), ", "), g.id(), leader))
	}
	return lines
}

// SplitError returns an error if the endpoints belong to different clusters.
func (s survey) split() error {
	if lines := s.describe(); len(lines) > 1 {
		return differentClusters.about(":\n"+strings.Join(lines, "\n"), nil)
	}
	return nil
}

// explain returns an error that describes why a probe failed, with advice.
func (c *cmdContext) explain(ctx context.Context, p probe) error {
	rejection, fromClient := errors.AsType[*client.Error](p.err)
	config, err := c.tlsConfig()
	switch {
	case !fromClient || rejection.Code != 0 || err != nil:
		return p.err
	case p.timedOut():
		if _, err := detectTLS(ctx, p.endpoint, false, min(c.timeout(), tryingTime)); err == nil {
			return httpPort.about(p.endpoint, nil)
		}
		return waitsForCluster.about(p.endpoint, nil)
	}
	return examinePort(ctx, p.endpoint, config)
}
