package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd"
)

// StatusTimeout limits the status request to one node, so that an unresponsive node does not delay
// the results of the others.
const statusTimeout = 2 * time.Second

func (p *program) statusCommand() *cli.Command {
	return &cli.Command{
		Name:      "status",
		Category:  groupCluster,
		Usage:     "Show the status of each node",
		UsageText: "lockd status [NODE] [flags]",
		Description: `Shows the status of each node. FULL is the usage of the node's fullest budget.
With NODE, shows each budget of that node and its top consumers.

Exits with 69 if no node responds or there is no leader, and with 1 if the
endpoints belong to different clusters.

Examples:
lockd status -e n1,n2,n3
lockd status n1
lockd status -o json`,
		Action: p.action(runStatus),
	}
}

// nodeView is one row of "lockd status". Older releases do not report Version and Budgets.
type nodeView struct {
	Name       string `json:"name"`
	Address    string `json:"address"`
	Role       string `json:"role"` // leader, follower, learner, removed or unreachable
	Term       uint64 `json:"term"`
	Commit     uint64 `json:"commit"`
	Applied    uint64 `json:"applied"`
	Locks      uint64 `json:"locks"`
	Sessions   uint64 `json:"sessions"`
	Agent      string `json:"agent,omitempty"`
	Version    uint64 `json:"cluster_version,omitempty"`
	HeldBackBy string `json:"cluster_version_held_back_by,omitempty"`
	Error      string `json:"error,omitempty"`

	Budgets []budgetView `json:"budgets,omitempty"`

	GrantsIn int64 `json:"grants_in_ms,omitempty"` // remaining embargo after a restore

	foreign bool // a node of another cluster or incarnation has responded at the address
}

func runStatus(ctx context.Context, c *cmdContext) error {
	var nodeName string
	if c.flags.Args().Present() {
		args, err := c.args("NODE")
		if err != nil {
			return err
		}
		nodeName = args[0]
	}
	var probes survey
	if endpoints := c.endpoints(); len(endpoints) > 1 {
		probes = c.survey(ctx, endpoints, min(c.timeout(), statusTimeout))
	}
	cl, err := c.connect(func(config *client.Config) {
		cluster, _ := probes.primary()
		if cluster.hasLeader() { // a removed node has an outdated list of members
			cluster = cluster.filter(func(p probe) bool { return p.status.Leader != 0 })
		}
		if cluster != nil {
			config.Endpoints = cluster.endpoints()
		}
	})
	if err != nil {
		return err
	}
	nodes, err := c.nodeStatuses(ctx, cl, nodeName)
	if err = errors.Join(err, c.disconnect(ctx, cl)); err == nil {
		probes = c.addMembers(ctx, probes, nodes)
		err = c.printStatus(nodes, nodeName)
	}
	if splitErr := probes.split(); splitErr != nil {
		return together([]error{splitErr, err})
	}
	return err
}

// nodeStatuses returns the status of every member. It fails if nodeName is set and matches no
// member.
func (c *cmdContext) nodeStatuses(ctx context.Context, cl *client.Client, nodeName string) ([]nodeView, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	nodes, err := cl.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	matches := func(n client.Node) bool { return n.Name == nodeName || n.Address == nodeName }
	if nodeName != "" && !slices.ContainsFunc(nodes, matches) {
		err := fmt.Errorf("the cluster has no node %q", nodeName)
		return nil, &failure{code: exitFailure, err: err, hint: "run lockd status to list the nodes"}
	}
	return queryNodes(ctx, cl, nodes), nil
}

// addMembers adds all members to a survey if another cluster has responded at the address of one.
// Clients connect to the members' addresses as well as to the endpoints.
func (c *cmdContext) addMembers(ctx context.Context, probes survey, nodes []nodeView) survey {
	if !slices.ContainsFunc(nodes, func(n nodeView) bool { return n.foreign }) {
		return probes
	}
	var addresses []string
	for _, n := range nodes {
		if (n.Error == "" || n.foreign) && !slices.Contains(probes.endpoints(), n.Address) {
			addresses = append(addresses, n.Address)
		}
	}
	return append(probes, c.survey(ctx, addresses, statusTimeout)...)
}

// printStatus prints all nodes, or the details of one node if nodeName is set.
func (c *cmdContext) printStatus(nodes []nodeView, nodeName string) error {
	l := c.list("node", "address", "ROLE", "TERM", "APPLIED", "LOCKS", "SESSIONS", "FULL")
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
		if err := l.add(n, cells...); err != nil {
			return err
		}
	}
	if err := l.end(); err != nil {
		return err
	}
	switch {
	case nodeName == "":
		c.warnAboutBudgets(nodes)
	case !c.json:
		if err := c.printBudgets(views[0].Budgets); err != nil {
			return err
		}
	}
	c.printVersionHoldback(nodes)
	if i := slices.IndexFunc(nodes, func(n nodeView) bool { return n.Role == "leader" && n.GrantsIn > 0 }); i >= 0 {
		c.say("%s; %s", restoreWait(nodes[i].GrantsIn), restoreWaitAdvice)
	}
	return c.checkAvailability(nodes)
}

// printVersionHoldback reports the nodes that prevent an upgrade of the cluster version, if any.
func (c *cmdContext) printVersionHoldback(nodes []nodeView) {
	i := slices.IndexFunc(nodes, func(n nodeView) bool { return n.HeldBackBy != "" })
	if i >= 0 {
		c.say("cluster version %d; the upgrade is held back by %s", nodes[i].Version, nodes[i].HeldBackBy)
	}
}

// queryNodes requests the status of all nodes concurrently, and returns the results sorted by name.
func queryNodes(ctx context.Context, cl *client.Client, nodes []client.Node) []nodeView {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	views := make([]nodeView, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			s, err := cl.Status(ctx, n.Address)
			views[i] = newNodeView(n, s, err)
		})
	}
	wg.Wait()
	slices.SortFunc(views, func(a, b nodeView) int { return strings.Compare(a.Name, b.Name) })
	return views
}

func newNodeView(n client.Node, s client.Status, err error) nodeView {
	view := nodeView{Name: n.Name, Address: n.Address, Role: "follower"}
	switch {
	case err != nil:
		view.Role, view.Error = "unreachable", err.Error()
		rejection, ok := errors.AsType[*client.Error](err)
		view.foreign = ok && rejection.Code == uint16(wire.WrongCluster)
		return view
	case s.Removed:
		view.Role, view.Error = "removed", lockd.Removed
		return view
	case s.Leader == n.ID:
		view.Role = "leader"
	case !n.Voter:
		view.Role = "learner"
	}
	view.Term, view.Commit, view.Applied = s.Term, s.Commit, s.Applied
	view.Locks, view.Sessions, view.Agent = s.Locks, s.Sessions, s.Agent
	view.GrantsIn = s.GrantsIn.Milliseconds()
	view.Version, view.HeldBackBy, view.Budgets = s.ClusterVersion, s.HeldBackBy, newBudgetViews(s.Usage)
	return view
}

// checkAvailability reports unreachable and removed nodes. It returns an error if there is no
// leader.
func (c *cmdContext) checkAvailability(nodes []nodeView) error {
	var down []string
	hasLeader := false
	for _, n := range nodes {
		hasLeader = hasLeader || n.Role == "leader"
		switch n.Role {
		case "unreachable":
			down = append(down, n.Name)
		case "removed":
			c.say("%s was removed from the cluster; stop it and remove it from the endpoints", n.Name)
		}
	}
	switch {
	case !hasLeader:
		return &failure{
			code: exitUnavailable,
			err:  errors.New("the cluster has no leader"),
			hint: "a majority of the voters must be running and able to reach each other's Raft ports; check their logs",
		}
	case len(down) > 0:
		tolerance := (len(nodes)-1)/2 - len(down)
		c.say("%s unreachable; %s",
			strings.Join(down, ", "), plural(tolerance, "more node may fail", "more nodes may fail"))
	}
	return nil
}

func plural(n int, singular, pluralForm string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, pluralForm)
}
