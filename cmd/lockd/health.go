package main

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/netaddr"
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
		Flags:  append(flags, config.Flags("listen-http")...),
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
	path := adminclient.PathHealth
	if c.flags.Bool("ready") {
		path = adminclient.PathReady
	}
	var text []byte
	if err = c.selectHealthTarget(ctx, settings); err == nil {
		text, err = c.admin.Fetch(ctx, http.MethodGet, path, nil)
	}
	if err != nil {
		_, hint := exit.Status(err)
		return &exit.Error{Code: exit.Failure, Err: err, Hint: hint} // probes expect exit code 1
	}
	_, err = c.Stdout.Write(text)
	return err
}

// selectHealthTarget selects the node for a health check.
func (c *cmdContext) selectHealthTarget(ctx context.Context, settings *config.Config) error {
	c.admin.LocalHTTP = netaddr.Dialable(settings.ListenHTTP)
	if c.flags.IsSet("http") {
		return c.admin.Select(ctx, adminclient.ToCheck)
	}
	if !c.flagGiven("endpoints") && c.checksLocalNode(ctx) {
		if settings.ListenHTTP == lockd.Off {
			return errors.New("the local node has no HTTP port: listen_http is off")
		}
		c.admin.Target = adminclient.ParseTarget(c.admin.LocalHTTP)
		return nil
	}
	err := c.admin.Select(ctx, adminclient.ToCheck)
	if err == nil {
		c.Infof("checking %s", c.admin.Target)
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
	local := adminclient.ParseTarget(c.admin.LocalHTTP)
	identifyCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !c.admin.Identify(identifyCtx, local) {
		return !diagnose.NoNodeListens(local.Err) || c.expectsLocalNode(ctx)
	}
	if !local.Waiting() && !c.admin.ListsEndpoint(identifyCtx, local) {
		probes := c.admin.Survey(ctx, c.endpoints(), limit)
		if len(probes.Clusters()) > 0 && len(probes.InCluster(local.ID())) == 0 {
			return false
		}
	}
	c.Infof("checking %s", local)
	return true
}

// expectsLocalNode reports whether an endpoint or a member of its cluster is on this machine and
// does not respond.
func (c *cmdContext) expectsLocalNode(ctx context.Context) bool {
	c.admin.Probes = c.admin.Survey(ctx, c.endpoints(), c.timeout())
	isLocal := func(p adminclient.Probe) bool { return netaddr.IsLocal(ctx, p.Endpoint) }
	cluster, _ := c.admin.Probes.Primary()
	if cluster == nil || slices.ContainsFunc(c.admin.Probes, isLocal) {
		return cluster != nil && slices.ContainsFunc(c.admin.Probes.Failed(), isLocal)
	}
	return slices.ContainsFunc(c.admin.OtherMembers(ctx, cluster),
		func(a string) bool { return netaddr.IsLocal(ctx, a) })
}
