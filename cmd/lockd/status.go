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

// statusTimeout is how long one node may take to tell how it is; the others are told without it.
const statusTimeout = 2 * time.Second

func (p *program) statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Category: groupOperate, Usage: "show the state of every node", UsageText: "lockd status [NODE] [flags]",
		Description: `Shows the state of every node. FULL is the usage of the node's fullest budget.
With NODE it shows each budget of that node and its top consumers. Exit code 69:
no node responded, or there is no leader; 1: the endpoints belong to different
clusters.

Examples:
lockd status -e n1,n2,n3
lockd status n1
lockd status -o json`,
		Action: p.action(status),
	}
}

// nodeShown is what is told of a node.
type nodeShown struct {
	Name       string `json:"name"`
	Address    string `json:"address"`
	Role       string `json:"role"` // leader, follower, learner, removed or unreachable
	Term       uint64 `json:"term"`
	Commit     uint64 `json:"commit"`
	Applied    uint64 `json:"applied"`
	Locks      uint64 `json:"locks"`
	Sessions   uint64 `json:"sessions"`
	Agent      string `json:"agent,omitempty"`
	Version    uint64 `json:"cluster_version,omitempty"` // none: a release that does not tell
	HeldBackBy string `json:"cluster_version_held_back_by,omitempty"`
	Error      string `json:"error,omitempty"`

	Budgets []budgetShown `json:"budgets,omitempty"` // none: a release that does not tell

	GrantsIn int64 `json:"grants_in_ms,omitempty"` // after a restore: time until locks are granted

	foreign bool // a node of another cluster or incarnation has responded at the address
}

func status(ctx context.Context, c *call) error {
	var only string
	if c.flags.Args().Present() {
		args, err := c.args("NODE")
		if err != nil {
			return err
		}
		only = args[0]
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
	nodes, err := c.nodeStatuses(ctx, cl, only)
	if err = errors.Join(err, c.disconnect(ctx, cl)); err == nil {
		probes = c.addMembers(ctx, probes, nodes)
		err = c.printStatus(nodes, only)
	}
	if split := probes.split(); split != nil {
		return together([]error{split, err})
	}
	return err
}

// nodeStatuses returns the status of every member. It fails if only is set and names no member.
func (c *call) nodeStatuses(ctx context.Context, cl *client.Client, only string) ([]nodeShown, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	nodes, err := cl.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	named := func(n client.Node) bool { return n.Name == only || n.Address == only }
	if only != "" && !slices.ContainsFunc(nodes, named) {
		err := fmt.Errorf("the cluster has no node %q", only)
		return nil, &failure{code: exitFailure, err: err, hint: "lockd status shows their names"}
	}
	return askAll(ctx, cl, nodes), nil
}

// addMembers adds all members to a survey if another cluster has responded at the address of one.
// Clients connect to the members' addresses as well as to the endpoints.
func (c *call) addMembers(ctx context.Context, probes survey, nodes []nodeShown) survey {
	if !slices.ContainsFunc(nodes, func(n nodeShown) bool { return n.foreign }) {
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

// printStatus shows the nodes, or only one of them in detail.
func (c *call) printStatus(nodes []nodeShown, only string) error {
	l := c.list("node", "address", "ROLE", "TERM", "APPLIED", "LOCKS", "SESSIONS", "FULL")
	shown := nodes
	if only != "" {
		shown = slices.DeleteFunc(slices.Clone(nodes), func(n nodeShown) bool { return n.Name != only && n.Address != only })
	}
	for _, n := range shown {
		cells := []string{n.Name, n.Address, n.Role, "-", "-", "-", "-", fullest(n.Budgets)}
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
	case only == "":
		c.sayFull(nodes)
	case !c.json:
		if err := c.printBudgets(shown[0].Budgets); err != nil {
			return err
		}
	}
	c.sayVersion(nodes)
	if i := slices.IndexFunc(nodes, func(n nodeShown) bool { return n.Role == "leader" && n.GrantsIn > 0 }); i >= 0 {
		c.say("%s; %s", restoreWait(nodes[i].GrantsIn), restoreWaitAdvice)
	}
	return c.judge(nodes)
}

// sayVersion tells which nodes keep the cluster at an older version than the newest that one of them knows.
func (c *call) sayVersion(nodes []nodeShown) {
	i := slices.IndexFunc(nodes, func(n nodeShown) bool { return n.HeldBackBy != "" })
	if i >= 0 {
		c.say("cluster version %d; it is not raised yet because of %s", nodes[i].Version, nodes[i].HeldBackBy)
	}
}

// askAll asks all nodes at once.
func askAll(ctx context.Context, cl *client.Client, nodes []client.Node) []nodeShown {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	shown := make([]nodeShown, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			s, err := cl.Status(ctx, n.Address)
			shown[i] = showNode(n, s, err)
		})
	}
	all.Wait()
	slices.SortFunc(shown, func(a, b nodeShown) int { return strings.Compare(a.Name, b.Name) })
	return shown
}

func showNode(n client.Node, s client.Status, err error) nodeShown {
	shown := nodeShown{Name: n.Name, Address: n.Address, Role: "follower"}
	switch {
	case err != nil:
		shown.Role, shown.Error = "unreachable", err.Error()
		rejection, ok := errors.AsType[*client.Error](err)
		shown.foreign = ok && rejection.Code == uint16(wire.WrongCluster)
		return shown
	case s.Removed:
		shown.Role, shown.Error = "removed", lockd.Removed
		return shown
	case s.Leader == n.ID:
		shown.Role = "leader"
	case !n.Voter:
		shown.Role = "learner"
	}
	shown.Term, shown.Commit, shown.Applied = s.Term, s.Commit, s.Applied
	shown.Locks, shown.Sessions, shown.Agent = s.Locks, s.Sessions, s.Agent
	shown.GrantsIn = s.GrantsIn.Milliseconds()
	shown.Version, shown.HeldBackBy, shown.Budgets = s.ClusterVersion, s.HeldBackBy, showBudgets(s.Usage)
	return shown
}

// judge reports unreachable and removed nodes, and fails if there is no leader.
func (c *call) judge(nodes []nodeShown) error {
	var down []string
	leads := false
	for _, n := range nodes {
		leads = leads || n.Role == "leader"
		switch n.Role {
		case "unreachable":
			down = append(down, n.Name)
		case "removed":
			c.say("%s was removed from the cluster: stop it, and take it out of the endpoints", n.Name)
		}
	}
	switch {
	case !leads:
		return &failure{
			code: exitUnavailable, err: errors.New("the nodes have no leader"),
			hint: "more than half of them must run and reach each other's Raft ports; see their logs",
		}
	case len(down) > 0:
		spare := (len(nodes)-1)/2 - len(down)
		c.say("%s cannot be reached; %s", strings.Join(down, ", "), plural(spare, "more node may fail", "more nodes may fail"))
	}
	return nil
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
