package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/lockd/lockd/lockd"
)

// discover returns the verified HTTP ports of the cluster at the endpoints, best first. It returns
// at least one, or the reason why there is none. cluster is empty if no endpoint has responded.
func (c *cmdContext) discover(ctx context.Context, cluster survey, p purpose) ([]*target, error) {
	sources := slices.Concat(cluster, c.probes.failed())
	switch {
	case p == toJoin && (len(c.probes) > 1 || !c.flagGiven("endpoints")):
		sources = c.probes.failed() // the members are not the node that joins
	case cluster != nil && p != toDiagnose:
		sources = cluster
	}
	targets := c.candidates(ctx, sources, p)
	found := c.verify(ctx, targets, cluster, p)
	if len(found) == 0 && cluster != nil && p != toCheck && p != toJoin {
		members := c.survey(ctx, c.otherMembers(ctx, cluster), statusTimeout).inCluster(cluster.id())
		found = c.verify(ctx, c.candidates(ctx, members, p), cluster, p)
	}
	switch {
	case len(found) > 0 && p == toJoin:
		return found[:1], nil
	case len(found) > 0:
		return found, nil
	case p == toJoin && len(sources) == 0:
		return nil, unusableError(targets[0])
	}
	reasons := make([]error, len(sources))
	gather(ctx, c.timeout()+hearingTime, len(sources), func(ctx context.Context, i int) bool {
		reasons[i] = c.explainUnusable(ctx, sources[i], targets)
		return false
	})
	return nil, together(reasons)
}

// httpAddresses returns the addresses at which the node behind a probe may have its HTTP port, the
// most likely one first. Any other node may be listening there, so each must be verified.
func (c *cmdContext) httpAddresses(p probe) []string {
	listen := p.status.HTTP
	atEndpoint := net.JoinHostPort(hostOf(p.endpoint), cmp.Or(portOf(listen), defaultHTTPPort))
	switch host := hostOf(listen); {
	case p.err != nil && !p.connected:
		return []string{c.localHTTP()}
	case listen == "":
		return []string{atEndpoint, c.localHTTP()}
	case listen == lockd.Off:
		return nil
	case isLoopback(host):
		return []string{listen}
	case host == "" || net.ParseIP(host).IsUnspecified():
		// Without access rules, a node accepts changes only over loopback.
		return []string{atEndpoint, net.JoinHostPort("127.0.0.1", portOf(listen))}
	}
	return []string{atEndpoint, listen}
}

// candidates returns a target for each distinct HTTP address of the probes.
func (c *cmdContext) candidates(ctx context.Context, sources survey, p purpose) (targets []*target) {
	if p == toJoin {
		targets = append(targets, &target{address: c.localHTTP()})
	}
	for _, probe := range sources {
		for _, address := range c.httpAddresses(probe) {
			anonymous := isLoopback(hostOf(address)) && !onThisMachine(ctx, probe.endpoint)
			tlsOnly := c.requiresTLS(probe, address, p)
			if t := findTarget(targets, address); t != nil {
				t.anonymous, t.tlsOnly = t.anonymous && anonymous, t.tlsOnly || tlsOnly
			} else {
				targets = append(targets, &target{
					address: address, anonymous: anonymous, tlsOnly: tlsOnly, remote: !onThisMachine(ctx, address),
				})
			}
		}
	}
	return targets
}

// requiresTLS reports whether to skip protocol detection for an HTTP address. Detection is not
// authenticated, so a host on the network path could obtain a gossip key or forge a backup. That
// host could also block the client port, so a failed probe does not permit plaintext for those.
func (c *cmdContext) requiresTLS(source probe, address string, p purpose) bool {
	if source.err == nil {
		return source.httpTLS
	}
	config, _ := c.tlsConfig() // Send reports the error
	return config != nil && (p == toChange || p == toBackUp) && !isLoopback(hostOf(address))
}

func findTarget(targets []*target, address string) *target {
	if i := slices.IndexFunc(targets, func(t *target) bool { return t.address == address }); i >= 0 {
		return targets[i]
	}
	return nil
}

// verify identifies the node at each target, and returns the targets that qualify, best first.
func (c *cmdContext) verify(ctx context.Context, targets []*target, cluster survey, p purpose) (found []*target) {
	qualified := make([]bool, len(targets))
	gather(ctx, c.timeout(), len(targets), func(ctx context.Context, i int) bool {
		t := targets[i]
		if c.identify(ctx, t) {
			qualified[i] = c.qualifies(ctx, t, cluster, p)
		} else if code, _ := verdict(t.err); p == toCheck && code == exitDenied && !t.anonymous {
			// Unlike /status, a health check needs no permission, so a matching address must
			// suffice.
			qualified[i] = slices.ContainsFunc(c.probes, func(p probe) bool {
				return p.connected && slices.Index(c.httpAddresses(p), t.address) == 0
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
func (c *cmdContext) qualifies(ctx context.Context, t *target, cluster survey, p purpose) bool {
	switch {
	case p == toJoin && t.waiting() && (t.address == c.localHTTP() || c.flags.IsSet("http")):
		// The endpoints may name the cluster to join, unless they name another waiting node.
		return cluster != nil || !c.flagGiven("endpoints") && !slices.ContainsFunc(c.probes, probe.timedOut) ||
			c.ownsEndpoint(ctx, t)
	case t.waiting():
		return (cluster == nil || p == toDiagnose || p == toJoin) && c.ownsEndpoint(ctx, t)
	case cluster != nil:
		return t.id().matches(cluster.id()) && (p != toCheck || cluster.hasNode(t.status.Node))
	}
	// No endpoint has responded, for example because the client port requires a certificate that
	// the HTTP port does not. Only addresses can be compared then.
	return c.ownsEndpoint(ctx, t) || p != toCheck && c.listsEndpoint(ctx, t)
}

func (s survey) hasNode(name string) bool {
	return slices.ContainsFunc(s, func(p probe) bool { return p.status.Name == name })
}

// ListsEndpoint reports whether an endpoint is the client address of a member of t's cluster.
func (c *cmdContext) listsEndpoint(ctx context.Context, t *target) bool {
	return slices.ContainsFunc(t.status.Nodes, func(n lockd.NodeState) bool {
		return slices.ContainsFunc(c.endpoints(), func(e string) bool { return sameAddress(ctx, n.Client, e) })
	})
}

// ownsEndpoint reports whether t is the node at one of the endpoints that have not responded.
func (c *cmdContext) ownsEndpoint(ctx context.Context, t *target) bool {
	advertised := c.clientAddress(ctx, t)
	return slices.ContainsFunc(c.probes.failed(), func(p probe) bool {
		if sameAddress(ctx, advertised, p.endpoint) {
			return true
		}
		// A node that listens on all addresses advertises only one of them.
		samePort := advertised == "" || portOf(advertised) == portOf(p.endpoint) && !isLoopback(hostOf(advertised))
		sameMachine := sameHost(ctx, hostOf(t.address), hostOf(p.endpoint)) ||
			isLoopback(hostOf(t.address)) && !isLoopback(hostOf(p.endpoint)) && onThisMachine(ctx, p.endpoint)
		return p.connected && samePort && sameMachine
	})
}

// clientAddress returns the advertised client address of a node, or an empty string. Earlier
// releases report it only in the list of members or, without a cluster, in that of gossip members.
func (c *cmdContext) clientAddress(ctx context.Context, t *target) string {
	if t.status.Client != "" {
		return t.status.Client
	}
	for _, n := range t.status.Nodes {
		if n.ID == t.status.ID {
			return n.Client
		}
	}
	var gossip []lockd.GossipMember
	text, err := c.fetchFrom(ctx, t, http.MethodGet, "/gossip", nil)
	if err == nil && json.Unmarshal(text, &gossip) == nil {
		for _, g := range gossip {
			if g.Name == t.status.Node {
				return g.Client
			}
		}
	}
	return ""
}

// rank sorts targets by preference. Equal ones stay in the order of the endpoints.
func (c *cmdContext) rank(targets []*target, cluster survey, p purpose) {
	var newest lockd.NodeStatus // a node that was just removed still lists itself and its leader
	for _, t := range targets {
		if t.status.Commit > newest.Commit {
			newest = t.status
		}
	}
	score := func(t *target) (score int) {
		for _, preferred := range []bool{
			p == toJoin && t.waiting(),
			t.address == c.local && !c.flagGiven("endpoints"),
			t.status.Removed == "",
			t.status.Leader != "",
			slices.ContainsFunc(newest.Nodes, func(n lockd.NodeState) bool { return n.ID == t.status.ID }),
			cluster.hasNode(t.status.Node),
			isLoopback(hostOf(t.address)),
		} {
			if score *= 2; preferred {
				score++
			}
		}
		return score
	}
	slices.SortStableFunc(targets, func(a, b *target) int { return score(b) - score(a) })
}

// explainUnusable returns the reason why an endpoint did not lead to an HTTP port that qualifies.
func (c *cmdContext) explainUnusable(ctx context.Context, p probe, targets []*target) error {
	addresses := c.httpAddresses(p)
	for _, address := range addresses {
		t := findTarget(targets, address)
		if code, _ := verdict(t.err); code == exitDenied && !t.anonymous {
			return t.err
		}
	}
	node := fmt.Sprintf("node %s at %s", p.status.Name, p.endpoint)
	switch {
	case p.err != nil:
		return c.explain(ctx, p)
	case len(addresses) == 0:
		return httpOff.about(node, nil)
	}
	t := findTarget(targets, addresses[0])
	switch {
	case isLoopback(hostOf(p.status.HTTP)) && (t.anonymous || t.err == nil || noNodeListens(t.err)):
		return httpOnLoopback.about(fmt.Sprintf("%s (HTTP port %s)", node, t.address), nil)
	case p.status.HTTP == "" && (t.err == nil || noNodeListens(t.err)):
		return httpNotReported.about(node, unusableError(t))
	}
	return unusableError(t)
}

// unusableError returns the error for a target that did not qualify.
func unusableError(t *target) error {
	if t.err != nil {
		return t.err
	}
	return otherNode.about(t.String(), nil)
}
