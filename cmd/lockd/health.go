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
		&cli.BoolFlag{Name: "ready", Usage: "fail too while the node cannot serve: it starts, or knows no leader"},
		configFlag(),
	}
	return &cli.Command{
		Name: "health", Category: groupOperate, Usage: "tell whether the node of this machine lives, for probes", UsageText: "lockd health [flags]",
		Description: `Checks one node, not its cluster, and needs no other program in a container.
Restart a node that is not alive. Do not restart one that is not ready: it is
waiting for its disk or for other nodes. By default the settings of "lockd
serve" locate the node; -e selects another one. LOCKD_ENDPOINTS applies only if
the endpoints' cluster has no node on this machine. Exit code 1: the check has
failed, or the node did not respond.

Examples:
lockd health
lockd health --ready --timeout 1s`,
		Flags: append(flags, settingFlags("listen-http")...), Action: p.action(tellHealth),
	}
}

func tellHealth(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	settings, err := c.settings()
	if err != nil {
		return err
	}
	path := pathHealth
	if c.flags.Bool("ready") {
		path = pathReady
	}
	var text []byte
	if err = c.selectToCheck(ctx, settings); err == nil {
		text, err = c.fetch(ctx, http.MethodGet, path, nil)
	}
	if err != nil {
		_, hint := verdict(err)
		return &failure{code: exitFailure, err: err, hint: hint} // the one code that probes know
	}
	_, err = c.out.Write(text)
	return err
}

// selectToCheck selects the node for a health check.
func (c *call) selectToCheck(ctx context.Context, l *loaded) error {
	c.local = here(l.ListenHTTP)
	if c.flags.IsSet("http") {
		return c.selectNode(ctx, toCheck)
	}
	if !c.flagGiven("endpoints") && c.checksLocalNode(ctx) {
		if l.ListenHTTP == lockd.Off {
			return errors.New("the node of this machine has no HTTP port: listen_http is off")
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

// checksLocalNode reports whether a health check without -e is a probe of this machine's node.
//
// A node's environment often contains LOCKD_ENDPOINTS. Its probe must pass while the other nodes
// are down, and fail while it is down itself. The variable therefore applies only if it names a
// cluster that has no member at the local address.
func (c *call) checksLocalNode(ctx context.Context) bool {
	if !c.flags.IsSet("endpoints") || c.hasNodeSettings() {
		return true
	}
	limit := c.timeout() / 4 // leaves time for the check itself
	local := parseTarget(c.local)
	identifying, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !c.identify(identifying, local) {
		return !noNodeListens(local.err) || c.expectsLocalNode(ctx)
	}
	if !local.waiting() && !c.listsEndpoint(identifying, local) {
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
func (c *call) expectsLocalNode(ctx context.Context) bool {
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
		Name: "health", Usage: "show how many nodes may fail, and how each one is", UsageText: "lockd cluster health [flags]",
		Description: `Shows what the leader sees; any node can be asked. Exit code 1: a node is not
well. The report is up to a second behind.

Examples:
lockd cluster health
lockd -e n1,n2,n3 cluster health -o json`,
		Flags: []cli.Flag{httpFlag()}, Action: p.action(showHealth),
	}
}

func showHealth(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	if err := c.selectToRead(ctx); err != nil {
		return err
	}
	var h lockd.ClusterHealth
	if err := c.http(ctx, http.MethodGet, "/cluster/health", nil, &h); err != nil {
		return err
	}
	well := h.Margin >= 0
	for _, s := range h.Servers {
		well = well && s.Fit
	}
	if err := c.printHealth(h); err != nil || well {
		return err
	}
	return &failure{code: exitFailure, err: errors.New("not every node is healthy"), hint: unhealthyAdvice}
}

func (c *call) printHealth(h lockd.ClusterHealth) error {
	if c.json {
		return c.printJSON(h)
	}
	l := c.list("node", "ROLE", "STATE", "CONTACT", "BEHIND", "GOSSIP")
	for _, s := range h.Servers {
		contact := "-"
		if s.Contact >= 0 && s.Role != "leader" {
			contact = apitypes.About(time.Duration(s.Contact) * time.Millisecond)
		}
		if err := l.add(s, s.Name, s.Role, stateOf(s), contact, strconv.FormatUint(s.Behind, 10), orDash(s.Gossip)); err != nil {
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

// stateOf says how a node is, and since when.
func stateOf(s lockd.ServerHealth) string {
	switch {
	case s.Fit:
		return "well, " + apitypes.About(time.Duration(s.Healthy)*time.Millisecond)
	case s.Silent > 0:
		return "silent, " + apitypes.About(time.Duration(s.Silent)*time.Millisecond)
	}
	return "unwell"
}

func marginOf(margin int) string {
	if margin < 0 {
		return "nothing can be decided"
	}
	return plural(margin, "more may fail", "more may fail")
}
