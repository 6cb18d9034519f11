package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Status returns the command "lockd status".
func Status(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "status",
		Category:  command.GroupCluster,
		Usage:     "Show the status of each node",
		UsageText: "lockd status [NODE] [flags]",
		Description: `Shows the status of each node. Each node has budgets, which are limits on
resources such as memory and disk space. The FULL column shows the usage of the
budget that is closest to its limit. With NODE, the command shows each budget of
that node and its top consumers.

Exits with 69 if no node responds or there is no leader. Exits with 1 if the
endpoints belong to different clusters.

Examples:
lockd status -e n1,n2,n3
lockd status n1
lockd status -o json`,
		Action: action(p, runStatus),
	}
}

// nodeView is one row of "lockd status".
type nodeView struct {
	Name            string `json:"name"`
	Address         string `json:"address"`
	Role            string `json:"role"` // leader, follower, learner, removed or unreachable
	Term            uint64 `json:"term"`
	Commit          uint64 `json:"commit"`
	Applied         uint64 `json:"applied"`
	Locks           uint64 `json:"locks"`
	Sessions        uint64 `json:"sessions"`
	Agent           string `json:"agent,omitempty"`
	ClusterVersion  uint64 `json:"cluster_version,omitempty"`
	UpgradeBlockers string `json:"cluster_version_held_back_by,omitempty"`
	Error           string `json:"error,omitempty"`

	Budgets []budgetView `json:"budgets,omitempty"`

	// RemainingEmbargoMillis is the time until a restored cluster starts to grant locks.
	RemainingEmbargoMillis int64 `json:"grants_in_ms,omitempty"`

	// wrongCluster is true if a node of another cluster or incarnation responded at Address.
	wrongCluster bool
	// listedAsLeader is true if the node is the leader according to the endpoint.
	listedAsLeader bool
}

func runStatus(ctx context.Context, c *cmdContext) error {
	var nodeName string
	if c.Flags.Args().Present() {
		args, err := c.Args("NODE")
		if err != nil {
			return err
		}
		nodeName = args[0]
	}
	var probes adminclient.ProbeList
	if endpoints := c.Endpoints(); len(endpoints) > 1 {
		probes = c.admin.ProbeAll(ctx, endpoints, min(c.Timeout(), adminclient.StatusTimeout))
	}
	cl, err := c.Connect(func(cfg *client.Config) {
		cluster, _ := probes.Primary()
		// Use only the endpoints that have a leader. The others may include a removed node, whose
		// member list is outdated.
		if cluster.HasLeader() {
			cluster = cluster.Filter(func(p adminclient.Probe) bool { return p.Status.Leader != 0 })
		}
		if cluster != nil {
			cfg.Endpoints = cluster.Endpoints()
		}
	})
	if err != nil {
		return err
	}
	nodes, err := c.nodeStatuses(ctx, cl, nodeName)
	if err = errors.Join(err, c.Disconnect(ctx, cl)); err == nil {
		probes = c.probeMembers(ctx, probes, nodes)
		err = c.printStatus(nodes, nodeName)
		probes = c.retryNonMembers(ctx, probes, nodes)
	}
	if splitErr := probes.SplitError(); splitErr != nil {
		return exit.Join([]error{splitErr, err})
	}
	return err
}

// nodeStatuses returns the status of every member. It fails if nodeName is set and matches no
// member.
func (c *cmdContext) nodeStatuses(ctx context.Context, cl *client.Client, nodeName string) ([]nodeView, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	nodes, err := cl.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	matches := func(n client.Node) bool { return n.Name == nodeName || n.Address == nodeName }
	if nodeName != "" && !slices.ContainsFunc(nodes, matches) {
		err := fmt.Errorf("the cluster has no node %q", nodeName)
		return nil, &exit.Error{Code: exit.Failure, Err: err, Hint: "run lockd status to list the nodes"}
	}
	views := make([]nodeView, len(nodes))
	for i, r := range adminclient.QueryNodes(ctx, cl, nodes) {
		views[i] = newNodeView(r.Node, r.Status, r.Err)
	}
	return views, nil
}

// probeMembers extends probes with a probe of each member's address, so that the caller can report
// a second cluster. It does so only if a node of another cluster has responded at a member's
// address. Such a node matters even if it is not among the endpoints, because clients also connect
// to the addresses of the members.
func (c *cmdContext) probeMembers(
	ctx context.Context, probes adminclient.ProbeList, nodes []nodeView,
) adminclient.ProbeList {
	if !slices.ContainsFunc(nodes, func(n nodeView) bool { return n.wrongCluster }) {
		return probes
	}
	var addresses []string
	for _, n := range nodes {
		if (n.Error == "" || n.wrongCluster) && !slices.Contains(probes.Endpoints(), n.Address) {
			addresses = append(addresses, n.Address)
		}
	}
	return append(probes, c.admin.ProbeAll(ctx, addresses, adminclient.StatusTimeout)...)
}

// retryNonMembers repeats the failed probes of endpoints that are not in nodes, with the full
// timeout. Such an endpoint may be a slow node of a second cluster, and has no row in the output.
func (c *cmdContext) retryNonMembers(
	ctx context.Context, probes adminclient.ProbeList, nodes []nodeView,
) adminclient.ProbeList {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	unchecked := probes.Failed().Filter(func(p adminclient.Probe) bool {
		isAtEndpoint := func(n nodeView) bool { return netaddr.SameAddress(ctx, n.Address, p.Endpoint) }
		return !slices.ContainsFunc(nodes, isAtEndpoint)
	})
	retried := c.admin.ProbeAll(ctx, unchecked.Endpoints(), c.Timeout())
	for _, endpoint := range retried.Failed().Endpoints() {
		c.Warnf("%s did not respond, and is not the address of a member", endpoint)
	}
	return append(probes, retried...)
}

// printStatus prints all nodes, or the details of one node if nodeName is set.
func (c *cmdContext) printStatus(nodes []nodeView, nodeName string) error {
	l := c.NewList("node", "address", "ROLE", "TERM", "APPLIED", "LOCKS", "SESSIONS", "FULL")
	views := nodes
	if nodeName != "" {
		views = slices.DeleteFunc(slices.Clone(nodes),
			func(n nodeView) bool { return n.Name != nodeName && n.Address != nodeName })
	}
	for _, n := range views {
		cells := []string{n.Name, n.Address, n.Role, "-", "-", "-", "-", maxUsage(n.Budgets)}
		if n.Error == "" {
			for i, v := range []uint64{n.Term, n.Applied, n.Locks, n.Sessions} {
				cells[i+3] = strconv.FormatUint(v, 10)
			}
		}
		if err := l.Add(n, cells...); err != nil {
			return err
		}
	}
	if err := l.Flush(); err != nil {
		return err
	}
	switch {
	case nodeName == "":
		c.warnAboutBudgets(nodes)
	case !c.JSON:
		if err := c.printBudgets(views[0].Budgets); err != nil {
			return err
		}
	}
	c.printUpgradeBlockers(nodes)
	reportsEmbargo := func(n nodeView) bool { return n.Role == "leader" && n.RemainingEmbargoMillis > 0 }
	if i := slices.IndexFunc(nodes, reportsEmbargo); i >= 0 {
		c.Infof("%s; %s", doctor.FormatEmbargo(nodes[i].RemainingEmbargoMillis), doctor.EmbargoAdvice)
	}
	return c.checkAvailability(nodes)
}

// printUpgradeBlockers reports the nodes that prevent an upgrade of the cluster version, if any.
func (c *cmdContext) printUpgradeBlockers(nodes []nodeView) {
	i := slices.IndexFunc(nodes, func(n nodeView) bool { return n.UpgradeBlockers != "" })
	if i >= 0 {
		c.Infof("cluster version %d; the upgrade is blocked by %s", nodes[i].ClusterVersion, nodes[i].UpgradeBlockers)
	}
}

func newNodeView(n client.Node, s client.Status, err error) nodeView {
	view := nodeView{Name: n.Name, Address: n.Address, Role: "follower", listedAsLeader: n.Leader}
	switch {
	case err != nil:
		view.Role, view.Error = "unreachable", err.Error()
		rejection, ok := errors.AsType[*client.Error](err)
		view.wrongCluster = ok && rejection.Code == uint16(wire.WrongCluster)
		return view
	case s.Removed:
		view.Role, view.Error = "removed", diagnose.Removed.Format
		return view
	case s.Leader == n.ID:
		view.Role = "leader"
	case !n.Voter:
		view.Role = "learner"
	}
	view.Term = s.Term
	view.Commit = s.Commit
	view.Applied = s.Applied
	view.Locks = s.Locks
	view.Sessions = s.Sessions
	view.Agent = s.Agent
	view.RemainingEmbargoMillis = s.GrantsIn.Milliseconds()
	view.ClusterVersion = s.ClusterVersion
	view.UpgradeBlockers = s.HeldBackBy
	view.Budgets = newBudgetViews(s.Usage)
	return view
}

// checkAvailability reports unreachable and removed nodes. It returns an error if there is no
// leader.
func (c *cmdContext) checkAvailability(nodes []nodeView) error {
	var unreachableNodes []string
	hasLeader := false
	for _, n := range nodes {
		hasLeader = hasLeader || n.Role == "leader"
		switch n.Role {
		case "unreachable":
			unreachableNodes = append(unreachableNodes, n.Name)
		case "removed":
			c.Infof("%s was removed from the cluster; stop it and remove it from the endpoints", n.Name)
		}
	}
	silentLeader := slices.IndexFunc(nodes,
		func(n nodeView) bool { return n.listedAsLeader && n.Role == "unreachable" })
	switch {
	case !hasLeader && silentLeader >= 0:
		n := nodes[silentLeader]
		return &exit.Error{
			Code: exit.Unavailable,
			Err:  fmt.Errorf("the leader %s is unreachable at %s", n.Name, n.Address),
			Hint: "if it is running, check its --advertise-client address and the firewall for that port",
		}
	case !hasLeader:
		return &exit.Error{
			Code: exit.Unavailable,
			Err:  errors.New("the cluster has no leader"),
			Hint: "a majority of the voters must be running and able to reach each other's Raft ports; " +
				"check their logs",
		}
	case len(unreachableNodes) > 0:
		tolerance := (len(nodes)-1)/2 - len(unreachableNodes)
		c.Infof("%s unreachable; %s",
			strings.Join(unreachableNodes, ", "), output.Plural(tolerance, "more node may fail", "more nodes may fail"))
	}
	return nil
}

// budgetView is the usage of one budget of a node.
type budgetView struct {
	Budget       string         `json:"budget"`
	Used         uint64         `json:"used"` // bytes or a count, depending on the budget
	Limit        uint64         `json:"limit"`
	Percent      int            `json:"percent"`
	TopConsumers []consumerView `json:"users,omitempty"`
}

// consumerView is a session, a host or a group of locks that uses part of a budget.
type consumerView struct {
	Used     uint64 `json:"used"`
	Session  string `json:"session,omitempty"`
	Identity string `json:"identity,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Prefix   string `json:"prefix,omitempty"` // lock name prefix
}

func newBudgetViews(u *client.Usage) (views []budgetView) {
	if u == nil {
		return nil
	}
	for _, b := range u.Budgets {
		view := budgetView{Budget: b.Name, Used: b.Used, Limit: b.Limit, Percent: b.Percent()}
		for _, user := range b.Users {
			consumer := consumerView{
				Used: user.Used, Identity: user.Identity, Host: user.Host, PID: user.PID, Prefix: user.Prefix,
			}
			if user.Session != (client.SessionID{}) {
				consumer.Session = user.Session.String()
			}
			view.TopConsumers = append(view.TopConsumers, consumer)
		}
		views = append(views, view)
	}
	return views
}

func (b budgetView) format(n uint64) string {
	if slices.Contains([]string{"state", "buffers", "commands", "disk"}, b.Budget) {
		return config.Size(n).Approx()
	}
	return strconv.FormatUint(n, 10)
}

// maxUsage returns the usage of the fullest budget as a percentage.
func maxUsage(budgets []budgetView) string {
	if len(budgets) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%%",
		slices.MaxFunc(budgets, func(a, b budgetView) int { return a.Percent - b.Percent }).Percent)
}

// printBudgets prints the budgets of a node and their top consumers.
func (c *cmdContext) printBudgets(budgets []budgetView) error {
	t := output.Table{Header: []string{"BUDGET", "FULL", "USED", "LIMIT"}}
	consumers := output.Table{Header: []string{"BUDGET", "USED", "SESSION", "consumer"}}
	for _, b := range budgets {
		t.Rows = append(t.Rows, []string{b.Budget, fmt.Sprintf("%d%%", b.Percent), b.format(b.Used), b.format(b.Limit)})
		for _, u := range b.TopConsumers {
			consumers.Rows = append(consumers.Rows,
				[]string{b.Budget, b.format(u.Used), cmp.Or(u.Session, "-"), u.label()})
		}
	}
	for _, t := range []output.Table{t, consumers} {
		if len(t.Rows) == 0 {
			continue
		}
		fmt.Fprintln(c.Stdout)
		if err := t.Write(c.Stdout, output.Width(c.Stdout)); err != nil {
			return err
		}
	}
	return nil
}

// label returns the name of the consumer for a table.
func (v consumerView) label() string {
	switch {
	case v.Prefix != "":
		return "locks " + v.Prefix + "…"
	case v.Session == "":
		return "from " + v.Host
	}
	return cmp.Or(v.Identity, v.Host)
}

// warnAboutBudgets reports the budgets that are full or nearly full.
func (c *cmdContext) warnAboutBudgets(nodes []nodeView) {
	for _, n := range nodes {
		for _, b := range n.Budgets {
			switch {
			case b.Budget == "disk" && b.Percent >= 100:
				c.Infof("%s: the disk is full and new locks are rejected; free some space or lower --min-free", n.Name)
			case b.Percent >= doctor.BudgetWarningPercent:
				c.Infof("%s: %s %d%% full, %s of %s; run \"lockd status %s\" to see the top consumers",
					n.Name, b.Budget, b.Percent, b.format(b.Used),
					b.format(b.Limit), n.Name)
			}
		}
	}
}
