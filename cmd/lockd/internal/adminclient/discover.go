package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/netaddr"
	"github.com/lockd/lockd/lockd"
)

// discover returns the verified HTTP ports of the cluster at the endpoints, best first. It returns
// at least one, or the reason why there is none. cluster is empty if no endpoint has responded.
func (c *Client) discover(ctx context.Context, cluster Survey, p Purpose) ([]*Target, error) {
	sources := slices.Concat(cluster, c.Probes.Failed())
	switch {
	case p == ToJoin && (len(c.Probes) > 1 || !c.Endpoints.OnCommandLine):
		sources = c.Probes.Failed() // the members are not the node that joins
	case cluster != nil && p != ToDiagnose:
		sources = cluster
	}
	targets := c.candidates(ctx, sources, p)
	found := c.verify(ctx, targets, cluster, p)
	if len(found) == 0 && cluster != nil && p != ToCheck && p != ToJoin {
		members := c.Survey(ctx, c.OtherMembers(ctx, cluster), StatusTimeout).InCluster(cluster.id())
		found = c.verify(ctx, c.candidates(ctx, members, p), cluster, p)
	}
	switch {
	case len(found) > 0 && p == ToJoin:
		return found[:1], nil
	case len(found) > 0:
		return found, nil
	case p == ToJoin && len(sources) == 0:
		return nil, unusableError(targets[0])
	}
	reasons := make([]error, len(sources))
	gather(ctx, c.Timeout+diagnose.ReadTimeout, len(sources), func(ctx context.Context, i int) bool {
		reasons[i] = c.explainUnusable(ctx, sources[i], targets)
		return false
	})
	return nil, exit.Join(reasons)
}

// httpAddresses returns the addresses at which the node behind a probe may have its HTTP port, the
// most likely one first. Any other node may be listening there, so each must be verified.
func (c *Client) httpAddresses(p Probe) []string {
	listen := p.Status.HTTP
	atEndpoint := net.JoinHostPort(netaddr.Host(p.Endpoint), cmp.Or(netaddr.Port(listen), DefaultHTTPPort))
	switch host := netaddr.Host(listen); {
	case p.err != nil && !p.Connected:
		return []string{c.localHTTP()}
	case listen == "":
		return []string{atEndpoint, c.localHTTP()}
	case listen == lockd.Off:
		return nil
	case netaddr.IsLoopback(host):
		return []string{listen}
	case host == "" || net.ParseIP(host).IsUnspecified():
		// Without access rules, a node accepts changes only over loopback.
		return []string{atEndpoint, net.JoinHostPort("127.0.0.1", netaddr.Port(listen))}
	}
	return []string{atEndpoint, listen}
}

// candidates returns a target for each distinct HTTP address of the probes.
func (c *Client) candidates(ctx context.Context, sources Survey, p Purpose) (targets []*Target) {
	if p == ToJoin {
		targets = append(targets, &Target{Address: c.localHTTP()})
	}
	for _, probe := range sources {
		for _, address := range c.httpAddresses(probe) {
			anonymous := netaddr.IsLoopback(netaddr.Host(address)) && !netaddr.IsLocal(ctx, probe.Endpoint)
			tlsOnly := c.requiresTLS(probe, address, p)
			if t := findTarget(targets, address); t != nil {
				t.anonymous, t.tlsOnly = t.anonymous && anonymous, t.tlsOnly || tlsOnly
			} else {
				targets = append(targets, &Target{
					Address: address, anonymous: anonymous, tlsOnly: tlsOnly, remote: !netaddr.IsLocal(ctx, address),
				})
			}
		}
	}
	return targets
}

// requiresTLS reports whether to skip protocol detection for an HTTP address. Detection is not
// authenticated, so a host on the network path could obtain a gossip key or forge a backup. That
// host could also block the client port, so a failed probe does not permit plaintext for those.
func (c *Client) requiresTLS(source Probe, address string, p Purpose) bool {
	if source.err == nil {
		return source.httpTLS
	}
	cfg, _ := c.TLSConfig() // Send reports the error
	return cfg != nil && (p == ToChange || p == ToBackUp) && !netaddr.IsLoopback(netaddr.Host(address))
}

func findTarget(targets []*Target, address string) *Target {
	if i := slices.IndexFunc(targets, func(t *Target) bool { return t.Address == address }); i >= 0 {
		return targets[i]
	}
	return nil
}

// verify identifies the node at each target, and returns the targets that qualify, best first.
func (c *Client) verify(ctx context.Context, targets []*Target, cluster Survey, p Purpose) (found []*Target) {
	qualified := make([]bool, len(targets))
	gather(ctx, c.Timeout, len(targets), func(ctx context.Context, i int) bool {
		t := targets[i]
		if c.Identify(ctx, t) {
			qualified[i] = c.qualifies(ctx, t, cluster, p)
		} else if code, _ := exit.Status(t.Err); p == ToCheck && code == exit.Denied && !t.anonymous {
			// Unlike /status, a health check needs no permission, so a matching address must
			// suffice.
			qualified[i] = slices.ContainsFunc(c.Probes, func(p Probe) bool {
				return p.Connected && slices.Index(c.httpAddresses(p), t.Address) == 0
			})
		}
		return qualified[i]
	})
	for i, t := range targets {
		if qualified[i] {
			found = append(found, t)
		}
	}
	c.rank(found, cluster, p)
	return found
}

// qualifies reports whether an identified node may receive the command's requests.
func (c *Client) qualifies(ctx context.Context, t *Target, cluster Survey, p Purpose) bool {
	switch {
	case p == ToJoin && t.Waiting() && (t.Address == c.localHTTP() || c.HTTP.IsSet):
		// The endpoints may name the cluster to join, unless they name another waiting node.
		return cluster != nil || !c.Endpoints.OnCommandLine && !slices.ContainsFunc(c.Probes, Probe.timedOut) ||
			c.ownsEndpoint(ctx, t)
	case t.Waiting():
		return (cluster == nil || p == ToDiagnose || p == ToJoin) && c.ownsEndpoint(ctx, t)
	case cluster != nil:
		return t.ID().matches(cluster.id()) && (p != ToCheck || cluster.hasNode(t.Status.Node))
	}
	// No endpoint has responded, for example because the client port requires a certificate that
	// the HTTP port does not. Only addresses can be compared then.
	return c.ownsEndpoint(ctx, t) || p != ToCheck && c.ListsEndpoint(ctx, t)
}

func (s Survey) hasNode(name string) bool {
	return slices.ContainsFunc(s, func(p Probe) bool { return p.Status.Name == name })
}

// ListsEndpoint reports whether an endpoint is the client address of a member of t's cluster.
func (c *Client) ListsEndpoint(ctx context.Context, t *Target) bool {
	return slices.ContainsFunc(t.Status.Nodes, func(n lockd.NodeState) bool {
		return slices.ContainsFunc(c.Endpoints.Value, func(e string) bool { return netaddr.Same(ctx, n.Client, e) })
	})
}

// ownsEndpoint reports whether t is the node at one of the endpoints that have not responded.
func (c *Client) ownsEndpoint(ctx context.Context, t *Target) bool {
	advertised := c.clientAddress(ctx, t)
	return slices.ContainsFunc(c.Probes.Failed(), func(p Probe) bool {
		if netaddr.Same(ctx, advertised, p.Endpoint) {
			return true
		}
		// A node that listens on all addresses advertises only one of them.
		samePort := advertised == "" ||
			netaddr.Port(advertised) == netaddr.Port(p.Endpoint) && !netaddr.IsLoopback(netaddr.Host(advertised))
		sameMachine := netaddr.SameHost(ctx, netaddr.Host(t.Address), netaddr.Host(p.Endpoint)) ||
			netaddr.IsLoopback(netaddr.Host(t.Address)) && !netaddr.IsLoopback(netaddr.Host(p.Endpoint)) &&
				netaddr.IsLocal(ctx, p.Endpoint)
		return p.Connected && samePort && sameMachine
	})
}

// clientAddress returns the advertised client address of a node, or an empty string. Earlier
// releases report it only in the list of members or, without a cluster, in that of gossip members.
func (c *Client) clientAddress(ctx context.Context, t *Target) string {
	if t.Status.Client != "" {
		return t.Status.Client
	}
	for _, n := range t.Status.Nodes {
		if n.ID == t.Status.ID {
			return n.Client
		}
	}
	var gossip []lockd.GossipMember
	text, err := c.fetchFrom(ctx, t, http.MethodGet, "/gossip", nil)
	if err == nil && json.Unmarshal(text, &gossip) == nil {
		for _, g := range gossip {
			if g.Name == t.Status.Node {
				return g.Client
			}
		}
	}
	return ""
}

// rank sorts targets by preference. Equal ones stay in the order of the endpoints.
func (c *Client) rank(targets []*Target, cluster Survey, p Purpose) {
	var newest lockd.NodeStatus // a node that was just removed still lists itself and its leader
	for _, t := range targets {
		if t.Status.Commit > newest.Commit {
			newest = t.Status
		}
	}
	score := func(t *Target) (score int) {
		for _, preferred := range []bool{
			p == ToJoin && t.Waiting(),
			t.Address == c.LocalHTTP && !c.Endpoints.OnCommandLine,
			t.Status.Removed == "",
			t.Status.Leader != "",
			slices.ContainsFunc(newest.Nodes, func(n lockd.NodeState) bool { return n.ID == t.Status.ID }),
			cluster.hasNode(t.Status.Node),
			netaddr.IsLoopback(netaddr.Host(t.Address)),
		} {
			if score *= 2; preferred {
				score++
			}
		}
		return score
	}
	slices.SortStableFunc(targets, func(a, b *Target) int { return score(b) - score(a) })
}

// explainUnusable returns the reason why an endpoint did not lead to an HTTP port that qualifies.
func (c *Client) explainUnusable(ctx context.Context, p Probe, targets []*Target) error {
	addresses := c.httpAddresses(p)
	for _, address := range addresses {
		t := findTarget(targets, address)
		if code, _ := exit.Status(t.Err); code == exit.Denied && !t.anonymous {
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
	switch {
	case netaddr.IsLoopback(netaddr.Host(p.Status.HTTP)) &&
		(t.anonymous || t.Err == nil || diagnose.NoNodeListens(t.Err)):
		return diagnose.HTTPOnLoopback.Wrap(fmt.Sprintf("%s (HTTP port %s)", node, t.Address), nil)
	case p.Status.HTTP == "" && (t.Err == nil || diagnose.NoNodeListens(t.Err)):
		return diagnose.HTTPNotReported.Wrap(node, unusableError(t))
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
