package clustercmd

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// Health returns the command "lockd health".
func Health(p *command.Program) *cli.Command {
	flags := []cli.Flag{
		command.HTTPFlag(),
		&cli.BoolFlag{
			Name:  "ready",
			Usage: "Check readiness, not only liveness: also fail while the node is starting or has no leader",
		},
		localnode.ConfigFlag(),
	}
	return &cli.Command{
		Name:      "health",
		Category:  command.GroupCluster,
		Usage:     "Check the liveness or readiness of the local node",
		UsageText: "lockd health [flags]",
		Description: `Checks one node, not its cluster. Use it for liveness and readiness probes.
Restart a node only if its liveness check fails; a node that is not ready is
waiting for its disk or for other nodes.

By default, the command checks the node on this host. It reads the node's
address from the same settings as "lockd serve", or else from the systemd unit.
If the host has only a gateway with --listen-http, it checks the gateway. Use -e
to check another node.

If LOCKD_ENDPOINTS is set, the command still checks the node on this host,
because a probe must not depend on the health of another node. It uses the
variable only if all nodes of that cluster run on other hosts.

Exits with 1 if the check fails or the node does not respond.

Examples:
lockd health
lockd health --ready --timeout 1s`,
		Flags:  append(flags, config.Flags("listen-http")...),
		Action: action(p, runHealth),
	}
}

func runHealth(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	settings, err := localnode.From(c.Context).LoadSettings()
	if err != nil {
		return err
	}
	path := adminclient.PathHealth
	if c.Flags.Bool("ready") {
		path = adminclient.PathReady
	}
	var text []byte
	if err = c.selectHealthTarget(ctx, settings); err == nil {
		text, err = c.admin.Fetch(ctx, http.MethodGet, path, nil)
	}
	if err != nil {
		_, hint := exit.Status(err)
		// Health probes expect exit code 1 for every failure, so keep only the hint.
		return &exit.Error{Code: exit.Failure, Err: err, Hint: hint}
	}
	_, err = c.Stdout.Write(text)
	return err
}

// selectHealthTarget selects the node for a health check.
func (c *cmdContext) selectHealthTarget(ctx context.Context, settings *config.Config) error {
	c.admin.LocalHTTP = netaddr.Dialable(settings.ListenHTTP)
	if c.Flags.IsSet("http") {
		return c.admin.Select(ctx, adminclient.PurposeHealth)
	}
	if !c.IsOnCommandLine("endpoints") && c.shouldCheckLocalNode(ctx) {
		if settings.ListenHTTP == lockd.Off {
			return errors.New("the local node has no HTTP port: listen_http is off")
		}
		c.admin.Target = adminclient.ParseTarget(c.admin.LocalHTTP)
		return nil
	}
	err := c.admin.Select(ctx, adminclient.PurposeHealth)
	if err == nil {
		c.Infof("checking %s", c.admin.Target)
	}
	return err
}

// shouldCheckLocalNode reports whether a health check without -e applies to the local node, as
// opposed to a node in LOCKD_ENDPOINTS.
//
// A node's environment often contains LOCKD_ENDPOINTS. The health check of that node must still
// pass when the other nodes are down, and fail when the node itself is down. LOCKD_ENDPOINTS is
// therefore used only if it names a cluster that has no member at the local address.
func (c *cmdContext) shouldCheckLocalNode(ctx context.Context) bool {
	if !c.Flags.IsSet("endpoints") || localnode.From(c.Context).HasNodeSettings() {
		return true
	}
	probeTimeout := c.Timeout() / 4 // leaves time for the check itself
	localNode := adminclient.ParseTarget(c.admin.LocalHTTP)
	identifyCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if !c.admin.Identify(identifyCtx, localNode) {
		return !diagnose.IsUnreachable(localNode.Err) || c.expectsLocalNode(ctx)
	}
	if !localNode.HasNoCluster() && !c.admin.ListsEndpoint(identifyCtx, localNode) {
		probes := c.admin.ProbeAll(ctx, c.Endpoints(), probeTimeout)
		if len(probes.Clusters()) > 0 && len(probes.InCluster(localNode.ID())) == 0 {
			return false
		}
	}
	c.Infof("checking %s", localNode)
	return true
}

// expectsLocalNode reports whether the cluster at the endpoints should have a node on this host. It
// is called after no node has responded at the local HTTP address. The expected node may be an
// endpoint that has not responded, or a member that is not among the endpoints.
func (c *cmdContext) expectsLocalNode(ctx context.Context) bool {
	c.admin.Probes = c.admin.ProbeAll(ctx, c.Endpoints(), c.Timeout())
	isLocal := func(p adminclient.Probe) bool { return netaddr.IsLocal(ctx, p.Endpoint) }
	cluster, _ := c.admin.Probes.Primary()
	if cluster == nil || slices.ContainsFunc(c.admin.Probes, isLocal) {
		return cluster != nil && slices.ContainsFunc(c.admin.Probes.Failed(), isLocal)
	}
	return slices.ContainsFunc(c.admin.OtherMembers(ctx, cluster),
		func(a string) bool { return netaddr.IsLocal(ctx, a) })
}
