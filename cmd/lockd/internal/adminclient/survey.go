package adminclient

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
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/lockd"
)

// A ClusterID identifies a cluster and its incarnation, which changes when the cluster is restored.
// Both fields are hexadecimal. The cluster field is empty for a node without a cluster, and the
// incarnation field is empty until the node has received it.
type ClusterID struct{ cluster, incarnation string }

func newClusterID(s lockd.NodeStatus) ClusterID {
	if strings.Trim(s.Incarnation, "0") == "" {
		return ClusterID{cluster: s.Cluster}
	}
	return ClusterID{s.Cluster, s.Incarnation}
}

// matches reports whether both IDs name the same cluster. An unknown incarnation matches any.
func (id ClusterID) matches(other ClusterID) bool {
	return id.cluster != "" && id.cluster == other.cluster &&
		(id.incarnation == other.incarnation || id.incarnation == "" || other.incarnation == "")
}

func (id ClusterID) String() string {
	switch {
	case id.cluster == "":
		return "no cluster"
	case id.incarnation == "":
		return "cluster " + id.cluster
	}
	return "cluster " + id.cluster + ", incarnation " + id.incarnation
}

// A Probe is the result of one status request to a client port.
type Probe struct {
	Endpoint  string
	Connected bool // the TCP connection was established
	// httpTLS is true if the HTTP port requires TLS. Status.HTTP never includes the scheme.
	httpTLS bool
	Status  client.Status
	err     error
}

func (p Probe) id() ClusterID { return ClusterID{p.Status.Cluster, p.Status.Incarnation} }

// timedOut reports whether the port accepted the connection and sent no response. A node behaves
// that way until it has a cluster.
func (p Probe) timedOut() bool { return p.Connected && errors.Is(p.err, context.DeadlineExceeded) }

// A ProbeList is a list of probes, in the order of their endpoints.
type ProbeList []Probe

// runConcurrently calls f concurrently for each i from 0 to n-1, and waits for all calls. Their
// context is canceled after timeout, or StatusTimeout after the first call returns true, whichever
// is earlier. One unresponsive node therefore does not delay a command for the whole timeout.
func runConcurrently(ctx context.Context, timeout time.Duration, n int, f func(ctx context.Context, i int) bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cancelTimer := time.AfterFunc(timeout, cancel)
	defer cancelTimer.Stop()
	shortenTimeout := sync.OnceFunc(func() { cancelTimer.Reset(StatusTimeout) })
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if f(ctx, i) {
				shortenTimeout()
			}
		})
	}
	wg.Wait()
}

// ProbeAll requests the status of every endpoint, and waits no longer than timeout.
func (c *Client) ProbeAll(ctx context.Context, endpoints []string, timeout time.Duration) ProbeList {
	s := make(ProbeList, len(endpoints))
	runConcurrently(ctx, timeout, len(s), func(ctx context.Context, i int) bool {
		s[i] = c.probe(ctx, endpoints[i])
		return s[i].err == nil
	})
	return s
}

// probe requests the status of one endpoint. It creates a separate client, because a client that
// has connected to one cluster rejects the nodes of any other.
func (c *Client) probe(ctx context.Context, endpoint string) Probe {
	p := Probe{Endpoint: endpoint}
	cfg, err := c.ClientConfig()
	if err != nil {
		p.err = err
		return p
	}
	var connected atomic.Bool
	cfg.Endpoints = []string{endpoint}
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		connected.Store(err == nil)
		return conn, err
	}
	cl, err := client.New(cfg)
	if err != nil {
		p.err = err
		return p
	}
	defer func() { _ = c.Disconnect(ctx, cl) }() // no session to end, so ignore errors
	ctx, cancel := context.WithTimeout(ctx, client.DefaultRequestTimeout)
	defer cancel()
	p.Status, p.err = cl.Status(ctx, endpoint)
	if p.err != nil && ctx.Err() != nil {
		p.err = fmt.Errorf("%w: %w", context.DeadlineExceeded, p.err)
	}
	p.Status.HTTP, p.httpTLS = strings.CutPrefix(p.Status.HTTP, "https://")
	p.Connected = connected.Load()
	return p
}

// OtherMembers returns the client addresses of the cluster members that are not in s.
func (c *Client) OtherMembers(ctx context.Context, s ProbeList) (addresses []string) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	cl, err := c.Connect(func(cfg *client.Config) { cfg.Endpoints = s.Endpoints() })
	if err != nil {
		return nil
	}
	defer func() { _ = c.Disconnect(ctx, cl) }() // no session to end, so ignore errors
	nodes, _ := cl.Nodes(ctx)                    // on error, return no addresses
	for _, n := range nodes {
		if n.Address != "" && !slices.ContainsFunc(s, func(p Probe) bool { return p.Status.Node == n.ID }) {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

// Endpoints returns the endpoint of each probe.
func (s ProbeList) Endpoints() (endpoints []string) {
	for _, p := range s {
		endpoints = append(endpoints, p.Endpoint)
	}
	return endpoints
}

// Filter returns the probes for which keep returns true.
func (s ProbeList) Filter(keep func(Probe) bool) ProbeList {
	return slices.DeleteFunc(slices.Clone(s), func(p Probe) bool { return !keep(p) })
}

// Failed returns the probes that received no status.
func (s ProbeList) Failed() ProbeList { return s.Filter(func(p Probe) bool { return p.err != nil }) }

// InCluster returns the probes of the nodes that belong to the given cluster.
func (s ProbeList) InCluster(id ClusterID) ProbeList {
	return s.Filter(func(p Probe) bool { return p.err == nil && p.id().matches(id) })
}

// id returns the cluster ID of a list whose probes all belong to one cluster. It returns the zero
// ID for an empty list.
func (s ProbeList) id() (id ClusterID) {
	for _, p := range s {
		id = ClusterID{p.Status.Cluster, cmp.Or(id.incarnation, p.Status.Incarnation)}
	}
	return id
}

// HasLeader reports whether any of the probed nodes has a leader.
func (s ProbeList) HasLeader() bool {
	return slices.ContainsFunc(s, func(p Probe) bool { return p.Status.Leader != 0 })
}

// Clusters groups the successful probes by cluster and incarnation.
func (s ProbeList) Clusters() (groups []ProbeList) {
	for _, p := range s {
		i := slices.IndexFunc(groups, func(g ProbeList) bool { return g.id().matches(p.id()) })
		switch {
		case p.err != nil || p.Status.Cluster == "":
		case i < 0:
			groups = append(groups, ProbeList{p})
		default:
			groups[i] = append(groups[i], p)
		}
	}
	return groups
}

// Primary returns the first cluster that has a leader, or else the first cluster. The unambiguous
// result is true if there is no other cluster, or if only the returned cluster has a leader.
func (s ProbeList) Primary() (group ProbeList, unambiguous bool) {
	groups := s.Clusters()
	withLeader := slices.DeleteFunc(slices.Clone(groups), func(g ProbeList) bool { return !g.HasLeader() })
	switch {
	case len(withLeader) > 0:
		return withLeader[0], len(withLeader) == 1
	case len(groups) > 0:
		return groups[0], len(groups) == 1
	}
	return nil, true
}

// Describe returns one line for each cluster, with its endpoints and IDs.
func (s ProbeList) Describe() (lines []string) {
	for _, g := range s.Clusters() {
		leader := "no leader"
		if g.HasLeader() {
			leader = "has a leader"
		}
		lines = append(lines, fmt.Sprintf("%s: %s (%s)", strings.Join(g.Endpoints(), ", "), g.id(), leader))
	}
	return lines
}

// SplitError returns an error if the endpoints belong to different clusters.
func (s ProbeList) SplitError() error {
	if lines := s.Describe(); len(lines) > 1 {
		return diagnose.DifferentClusters.Wrap(":\n"+strings.Join(lines, "\n"), nil)
	}
	return nil
}

// explain returns an error that describes why a probe failed, with advice.
func (c *Client) explain(ctx context.Context, p Probe) error {
	rejection, fromClient := errors.AsType[*client.Error](p.err)
	cfg, err := c.TLSConfig()
	switch {
	case !fromClient || rejection.Code != 0 || err != nil:
		return p.err
	case p.timedOut():
		if diagnose.ServesHTTP(ctx, p.Endpoint, min(c.Timeout, diagnose.DialTimeout)) {
			return diagnose.IsHTTPPort.Wrap(p.Endpoint, nil)
		}
		return diagnose.WaitingForCluster.Wrap(p.Endpoint, nil)
	}
	return diagnose.ProbeClientPort(ctx, p.Endpoint, cfg)
}

// StatusTimeout limits the status request to one node, so that an unresponsive node does not delay
// the results of the others.
const StatusTimeout = 2 * time.Second
