package main

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

func (p *program) healthCommand() *cli.Command {
	flags := []cli.Flag{
		httpFlag(),
		&cli.BoolFlag{
			Name:  "ready",
			Usage: "Check readiness instead: also fail while the node is starting or has no leader",
		},
		configFlag(),
	}
	return &cli.Command{
		Name:      "health",
		Category:  groupCluster,
		Usage:     "Check the liveness or readiness of the local node",
		UsageText: "lockd health [flags]",
		Description: `Checks one node, not its cluster. Use it for liveness and readiness probes.
Restart a node only if its liveness check fails; a node that is not ready is
waiting for its disk or for other nodes.

By default the settings of "lockd serve" locate the node, and -e selects another
one. LOCKD_ENDPOINTS applies only if its cluster has no node on this host.
Exits with 1 if the check fails or the node does not respond.

Examples:
lockd health
lockd health --ready --timeout 1s`,
		Flags:  append(flags, settingFlags("listen-http")...),
		Action: p.action(runHealth),
	}
}

func runHealth(ctx context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	settings, err := c.loadSettings()
	if err != nil {
		return err
	}
	path := pathHealth
	if c.flags.Bool("ready") {
		path = pathReady
	}
	var text []byte
	if err = c.selectHealthTarget(ctx, settings); err == nil {
		text, err = c.fetch(ctx, http.MethodGet, path, nil)
	}
	if err != nil {
		_, hint := verdict(err)
		return &failure{code: exitFailure, err: err, hint: hint} // probes expect exit code 1
	}
	_, err = c.out.Write(text)
	return err
}

// selectHealthTarget selects the node for a health check.
func (c *cmdContext) selectHealthTarget(ctx context.Context, l *loaded) error {
	c.local = here(l.ListenHTTP)
	if c.flags.IsSet("http") {
		return c.selectNode(ctx, toCheck)
	}
	if !c.flagGiven("endpoints") && c.checksLocalNode(ctx) {
		if l.ListenHTTP == lockd.Off {
			return errors.New("the local node has no HTTP port: listen_http is off")
		}
		c.target = parseTarget(c.local)
		return nil
	}
	err := c.selectNode(ctx, toCheck)
	if err == nil {
		c.say("checking %s", c.target)
	}
	return err
}

// checksLocalNode reports whether a health check without -e is a probe of the local node.
//
// A node's environment often contains LOCKD_ENDPOINTS. Its probe must pass while the other nodes
// are down, and fail while it is down itself. The variable therefore applies only if it names a
// cluster that has no member at the local address.
func (c *cmdContext) checksLocalNode(ctx context.Context) bool {
	if !c.flags.IsSet("endpoints") || c.hasNodeSettings() {
		return true
	}
	limit := c.timeout() / 4 // leaves time for the check itself
	local := parseTarget(c.local)
	identifyCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !c.identify(identifyCtx, local) {
		return !noNodeListens(local.err) || c.expectsLocalNode(ctx)
	}
	if !local.waiting() && !c.listsEndpoint(identifyCtx, local) {
		probes := c.survey(ctx, c.endpoints(), limit)
		if len(probes.clusters()) > 0 && len(probes.inCluster(local.id())) == 0 {
			return false
		}
	}
	c.say("checking %s", local)
	return true
}

// expectsLocalNode reports whether an endpoint or a member of its cluster is on this machine and
// does not respond.
func (c *cmdContext) expectsLocalNode(ctx context.Context) bool {
	c.probes = c.survey(ctx, c.endpoints(), c.timeout())
	isLocal := func(p probe) bool { return onThisMachine(ctx, p.endpoint) }
	cluster, _ := c.probes.primary()
	if cluster == nil || slices.ContainsFunc(c.probes, isLocal) {
		return cluster != nil && slices.ContainsFunc(c.probes.failed(), isLocal)
	}
	return slices.ContainsFunc(c.otherMembers(ctx, cluster), func(a string) bool { return onThisMachine(ctx, a) })
}

func clusterHealthCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:      "health",
		Usage:     "Show the failure tolerance and the health of each node",
		UsageText: "lockd cluster health [flags]",
		Description: `Shows the leader's view of the cluster, which may be up to a second old. Any
node can respond. Exits with 1 if a node is unhealthy.

Examples:
lockd cluster health
lockd -e n1,n2,n3 cluster health -o json`,
		Flags:  []cli.Flag{httpFlag()},
		Action: p.action(runClusterHealth),
	}
}

func runClusterHealth(ctx context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	if err := c.selectToRead(ctx); err != nil {
		return err
	}
	var h lockd.ClusterHealth
	if err := c.doJSON(ctx, http.MethodGet, "/cluster/health", nil, &h); err != nil {
		return err
	}
	healthy := h.Margin >= 0
	for _, s := range h.Servers {
		healthy = healthy && s.Fit
	}
	if err := c.printHealth(h); err != nil || healthy {
		return err
	}
	return &failure{code: exitFailure, err: errors.New("some nodes are unhealthy"), hint: unhealthyAdvice}
}

func (c *cmdContext) printHealth(h lockd.ClusterHealth) error {
	if c.json {
		return c.printJSON(h)
	}
	l := c.list("node", "ROLE", "STATE", "CONTACT", "BEHIND", "GOSSIP")
	for _, s := range h.Servers {
		contact := "-"
		if s.Contact >= 0 && s.Role != "leader" {
			contact = apitypes.About(time.Duration(s.Contact) * time.Millisecond)
		}
		if err := l.add(s, s.Name, s.Role, healthState(s), contact, strconv.FormatUint(s.Behind, 10),
			orDash(s.Gossip)); err != nil {
			return err
		}
	}
	if err := l.end(); err != nil {
		return err
	}
	c.say("%s", quorumOf(&h))
	if h.Why != "" {
		c.say("autopilot: %s: %s", h.Action, h.Why)
	}
	return nil
}

// healthState returns the state of a node and how long it has been in that state.
func healthState(s lockd.ServerHealth) string {
	switch {
	case s.Fit:
		return "healthy, " + apitypes.About(time.Duration(s.Healthy)*time.Millisecond)
	case s.Silent > 0:
		return "unreachable, " + apitypes.About(time.Duration(s.Silent)*time.Millisecond)
	}
	return "unhealthy"
}

func formatMargin(margin int) string {
	if margin < 0 {
		return "quorum lost"
	}
	return plural(margin, "more may fail", "more may fail")
}
