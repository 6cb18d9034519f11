package adminclient

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// discover finds the HTTP ports of the nodes that may receive the command's requests, and returns
// them best first. It returns either at least one target or an error.
//
// The cluster argument contains the probes of the endpoints that belong to the selected cluster. It
// is empty if no endpoint has responded.
func (c *Client) discover(ctx context.Context, cluster ProbeList, p Purpose) ([]*Target, error) {
	sources := slices.Concat(cluster, c.Probes.Failed())
	switch {
	case p == PurposeJoin && (len(c.Probes) > 1 || !c.Endpoints.OnCommandLine):
		// Look for the joining node among the endpoints that have not responded, because a node
		// does not respond on its client port until it has a cluster.
		sources = c.Probes.Failed()
	case cluster != nil && p != PurposeDiagnose:
		sources = cluster
	}
	targets := c.candidates(ctx, sources, p)
	verified := c.verify(ctx, targets, cluster, p)
	if len(verified) == 0 && p != PurposeHealth && p != PurposeJoin {
		verified = c.discoverMembers(ctx, cluster, p)
	}
	switch {
	case len(verified) > 0 && p == PurposeJoin:
		return verified[:1], nil
	case len(verified) > 0:
		return verified, nil
	case p == PurposeJoin && len(sources) == 0:
		return nil, unusableError(targets[0])
	}
	reasons := make([]error, len(sources))
	runConcurrently(ctx, c.Timeout+diagnose.ReadTimeout, len(sources), func(ctx context.Context, i int) bool {
		reasons[i] = c.explainUnusable(ctx, sources[i], targets)
		return false
	})
	return nil, exit.Join(reasons)
}

// discoverMembers finds the HTTP ports of the cluster's members that are not among the probes, and
// returns them best first.
func (c *Client) discoverMembers(ctx context.Context, cluster ProbeList, p Purpose) []*Target {
	if len(cluster) == 0 {
		return nil
	}
	members := c.ProbeAll(ctx, c.OtherMembers(ctx, cluster), StatusTimeout).InCluster(cluster.id())
	return c.verify(ctx, c.candidates(ctx, members, p), cluster, p)
}

// httpAddresses returns the possible HTTP addresses of a probed node, the most likely one first. A
// different node may be listening at any of them, so each must be verified.
func (c *Client) httpAddresses(p Probe) []string {
	listenAddr := p.Status.HTTP
	onEndpointHost := net.JoinHostPort(netaddr.Host(p.Endpoint), cmp.Or(netaddr.Port(listenAddr), DefaultHTTPPort))
	switch host := netaddr.Host(listenAddr); {
	case p.err != nil && !p.Connected:
		return []string{c.localHTTP()}
	case p.err != nil: // the node has not reported its HTTP port
		return []string{onEndpointHost, c.localHTTP()}
	case listenAddr == lockd.Off:
		return nil
	case netaddr.IsLoopback(host):
		return []string{listenAddr}
	case host == "" || net.ParseIP(host).IsUnspecified():
		// The node listens on all interfaces. Try loopback too, because a node without access rules
		// accepts changes only over loopback.
		return []string{onEndpointHost, net.JoinHostPort("127.0.0.1", netaddr.Port(listenAddr))}
	}
	return []string{onEndpointHost, listenAddr}
}

// candidates returns a target for each distinct HTTP address of the probes.
func (c *Client) candidates(ctx context.Context, sources ProbeList, p Purpose) (targets []*Target) {
	if p == PurposeJoin {
		targets = append(targets, &Target{Address: c.localHTTP()})
	}
	for _, probe := range sources {
		for _, address := range c.httpAddresses(probe) {
			omitCredential := netaddr.IsLoopback(netaddr.Host(address)) && !netaddr.IsLocal(ctx, probe.Endpoint)
			if t := findTarget(targets, address); t != nil {
				t.omitCredential = t.omitCredential && omitCredential
				t.tlsOnly = t.tlsOnly || probe.httpTLS
			} else {
				t = &Target{Address: address, omitCredential: omitCredential, tlsOnly: probe.httpTLS}
				if probe.err == nil {
					t.acceptsPlaintext, t.serverName = !probe.httpTLS, netaddr.Host(probe.Endpoint)
				}
				targets = append(targets, t)
			}
		}
	}
	return targets
}

func findTarget(targets []*Target, address string) *Target {
	if i := slices.IndexFunc(targets, func(t *Target) bool { return t.Address == address }); i >= 0 {
		return targets[i]
	}
	return nil
}

// verify requests the status of each target, and returns the targets that qualify for purpose p,
// best first.
func (c *Client) verify(ctx context.Context, targets []*Target, cluster ProbeList, p Purpose) (verified []*Target) {
	qualified := make([]bool, len(targets))
	runConcurrently(ctx, c.Timeout, len(targets), func(ctx context.Context, i int) bool {
		t := targets[i]
		if c.Identify(ctx, t) {
			qualified[i] = c.qualifies(ctx, t, cluster, p)
		} else if code, _ := exit.Status(t.Err); p == PurposeHealth && code == exit.Denied && !t.omitCredential {
			// The node denied the status request, so it cannot be identified. A health check needs
			// no permission, so accept the node if its address matches an endpoint.
			qualified[i] = slices.ContainsFunc(c.Probes, func(p Probe) bool {
				return p.Connected && slices.Index(c.httpAddresses(p), t.Address) == 0
			})
		}
		return qualified[i]
	})
	for i, t := range targets {
		if qualified[i] {
			verified = append(verified, t)
		}
	}
	c.rank(verified, cluster, p)
	return verified
}

// qualifies reports whether an identified node may receive the command's requests.
func (c *Client) qualifies(ctx context.Context, t *Target, cluster ProbeList, p Purpose) bool {
	switch {
	case p == PurposeJoin && t.HasNoCluster() && (t.Address == c.localHTTP() || c.HTTP.IsSet):
		// For a join, the endpoints may name the cluster to join rather than the joining node.
		// Accept the local node, unless the endpoints appear to name some other node that is
		// waiting to join.
		return cluster != nil || (!c.Endpoints.OnCommandLine && !slices.ContainsFunc(c.Probes, Probe.timedOut)) ||
			c.ownsEndpoint(ctx, t)
	case t.HasNoCluster():
		return (cluster == nil || p == PurposeDiagnose || p == PurposeJoin) && c.ownsEndpoint(ctx, t)
	case cluster != nil:
		return t.ID().matches(cluster.id()) && (p != PurposeHealth || cluster.hasNode(t.Status.Node))
	}
	// No endpoint has responded, for example because the client port requires a certificate that
	// the HTTP port does not. The cluster ID is therefore unknown, so compare addresses instead.
	return c.ownsEndpoint(ctx, t) || (p != PurposeHealth && c.ListsEndpoint(ctx, t))
}

func (s ProbeList) hasNode(name string) bool {
	return slices.ContainsFunc(s, func(p Probe) bool { return p.Status.Name == name })
}

// ListsEndpoint reports whether an endpoint is the client address of a member of t's cluster.
func (c *Client) ListsEndpoint(ctx context.Context, t *Target) bool {
	return slices.ContainsFunc(t.Status.Nodes, func(n lockd.NodeState) bool {
		return slices.ContainsFunc(c.Endpoints.Value,
			func(e string) bool { return netaddr.SameAddress(ctx, n.Client, e) })
	})
}

// ownsEndpoint reports whether t is the node at one of the endpoints that have not responded.
func (c *Client) ownsEndpoint(ctx context.Context, t *Target) bool {
	advertisedAddr := t.Status.Client // empty while the node is starting
	return slices.ContainsFunc(c.Probes.Failed(), func(p Probe) bool {
		if netaddr.SameAddress(ctx, advertisedAddr, p.Endpoint) {
			return true
		}
		// A node that listens on all interfaces advertises only one of its addresses, which may
		// differ from the endpoint. Also accept a node that has the endpoint's port and runs on the
		// endpoint's machine.
		samePort := advertisedAddr == "" ||
			(netaddr.Port(advertisedAddr) == netaddr.Port(p.Endpoint) &&
				!netaddr.IsLoopback(netaddr.Host(advertisedAddr)))
		sameMachine := netaddr.SameHost(ctx, netaddr.Host(t.Address), netaddr.Host(p.Endpoint)) ||
			(netaddr.IsLoopback(netaddr.Host(t.Address)) && !netaddr.IsLoopback(netaddr.Host(p.Endpoint)) &&
				netaddr.IsLocal(ctx, p.Endpoint))
		return p.Connected && samePort && sameMachine
	})
}

// rank sorts targets by preference. Targets with equal preference stay in the order of the
// endpoints.
func (c *Client) rank(targets []*Target, cluster ProbeList, p Purpose) {
	// Take the member list from the node with the highest commit index, because a node that was
	// just removed still reports itself as a member.
	var newestStatus lockd.NodeStatus
	for _, t := range targets {
		if t.Status.Commit > newestStatus.Commit {
			newestStatus = t.Status
		}
	}
	// The criteria are listed in order of importance. Each one contributes one bit to the score.
	score := func(t *Target) (score int) {
		for _, preferred := range []bool{
			p == PurposeJoin && t.HasNoCluster(),
			t.Address == c.LocalHTTP && !c.Endpoints.OnCommandLine,
			t.Status.Removed == "",
			t.Status.Leader != "",
			slices.ContainsFunc(newestStatus.Nodes, func(n lockd.NodeState) bool { return n.ID == t.Status.ID }),
			cluster.hasNode(t.Status.Node),
			netaddr.IsLoopback(netaddr.Host(t.Address)),
		} {
			score *= 2
			if preferred {
				score++
			}
		}
		return score
	}
	slices.SortStableFunc(targets, func(a, b *Target) int { return score(b) - score(a) })
}

// explainUnusable returns an error that explains why no usable HTTP port was found for a probed
// endpoint.
func (c *Client) explainUnusable(ctx context.Context, p Probe, targets []*Target) error {
	addresses := c.httpAddresses(p)
	for _, address := range addresses {
		t := findTarget(targets, address)
		if code, _ := exit.Status(t.Err); code == exit.Denied && !t.omitCredential {
			return t.Err
		}
	}
	node := fmt.Sprintf("node %s at %s", p.Status.Name, p.Endpoint)
	switch {
	case p.err != nil:
		return c.explain(ctx, p)
	case len(addresses) == 0:
		return diagnose.HTTPOff.Wrap(node, nil)
	}
	t := findTarget(targets, addresses[0])
	mayBeOtherHost := t.omitCredential || t.Err == nil || diagnose.IsUnreachable(t.Err)
	if netaddr.IsLoopback(netaddr.Host(p.Status.HTTP)) && mayBeOtherHost {
		return diagnose.HTTPOnLoopback.Wrap(fmt.Sprintf("%s (HTTP port %s)", node, t.Address), nil)
	}
	return unusableError(t)
}

// unusableError returns the error for a target that did not qualify.
func unusableError(t *Target) error {
	if t.Err != nil {
		return t.Err
	}
	return diagnose.WrongNode.Wrap(t.String(), nil)
}
