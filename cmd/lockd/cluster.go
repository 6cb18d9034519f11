package main

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/lockd"
)

const clusterHelp = `-e or LOCKD_ENDPOINTS selects the cluster, and --http overrides them. Without
access rules, commands that change the cluster work only on a node's machine.

To add a node, start it with an empty data directory and --join with the address
of any member, or with the --initial-cluster list extended by the new node. It
joins as a learner and is promoted once it has caught up. To replace a lost
node, start an empty one with the same name and its usual flags. The running
nodes need no restart.

Examples:
lockd -e n1,n2,n3 cluster status
lockd cluster remove n3
lockd cluster transfer n2`

const promoteHelp = `If a voter is unreachable and the quorum would grow, or if it has the same name
or address as NODE, that voter becomes a learner in the same change.

Examples:
lockd cluster promote n4`

const removeHelp = `A removed node can return only as a new node, with an empty data directory. To
replace a node under the same name, do not remove it: start the empty node, and
the leader removes its predecessor. If two members have the same name, NODE must
be the ID from lockd cluster members -o json.

Examples:
lockd cluster remove n3`

func (p *program) clusterCommand() *cli.Command {
	order := func(name, usage, about string, kind lockd.OrderKind, force bool) *cli.Command {
		flags := []cli.Flag{httpFlag()}
		if force {
			flags = append(flags, &cli.BoolFlag{Name: "force", Usage: "do it even if no healthy majority of the voters is left"})
		}
		text := "lockd cluster " + name + " NODE [flags]"
		if kind == lockd.OrderTransfer {
			text = "lockd cluster " + name + " [NODE] [flags]"
		}
		return &cli.Command{
			Name: name, Usage: usage, UsageText: text, Description: about, Flags: flags,
			Action: p.action(func(ctx context.Context, c *call) error { return orderCluster(ctx, c, kind) }),
		}
	}
	return &cli.Command{
		Name: "cluster", Category: groupOperate, Usage: "create a cluster, see and change its nodes", UsageText: "lockd cluster COMMAND",
		Description: clusterHelp,
		Subcommands: []*cli.Command{
			{
				Name: "init", Usage: "create a cluster on a node that waits for one", UsageText: "lockd cluster init [flags]",
				Description: `Run it once, on a node that was started with --join. The other waiting nodes
then join the new cluster. Nodes with --initial-cluster or --bootstrap-expect
create their cluster automatically. The command fails if an endpoint already
belongs to a cluster.

Examples:
lockd cluster init`,
				Flags: []cli.Flag{httpFlag()}, Action: p.action(initCluster),
			},
			clusterStatusCommand(p),
			{
				Name: "join", Usage: "let a node that has no cluster join one", UsageText: "lockd cluster join ADDRESS [flags]",
				Description: `Run it on the machine of the new node, which was started with --join or
--bootstrap-expect. ADDRESS is the gossip port of any node of the cluster. The
leader lets the new node in as a learner. The command can be repeated. Put
ADDRESS into the --join of the new node too, for its next start.

Examples:
lockd cluster join n1:7402`,
				Flags: []cli.Flag{httpFlag()}, Action: p.action(joinCluster),
			},
			{
				Name: "members", Usage: "list the nodes of the cluster", UsageText: "lockd cluster members [flags]",
				Description: "Shows the members of the cluster, and what gossip knows of them.\n\nExamples:\nlockd cluster members -o json",
				Flags:       []cli.Flag{httpFlag()}, Action: p.action(listMembers),
			},
			order("remove", "take a node out of the cluster", removeHelp, lockd.OrderRemove, true),
			order("promote", "make a learner a voter", promoteHelp, lockd.OrderPromote, false),
			order("demote", "make a voter a learner", "The leader promotes the node again, unless it was started with --non-voter.\n\nExamples:\nlockd cluster demote n4", lockd.OrderDemote, true),
			order("transfer", "hand leadership to a voter", "Without NODE it goes to the voter with the longest log.\n\nExamples:\nlockd cluster transfer n2", lockd.OrderTransfer, false),
			clusterHealthCommand(p), recoverCommand(p), endWaitCommand(p),
		},
	}
}

func initCluster(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	return c.tell(c.change(ctx, toInit, "create a cluster", "/cluster/init", struct{}{}))
}

func orderCluster(ctx context.Context, c *call, kind lockd.OrderKind) error {
	o := lockd.Order{Kind: kind, Force: c.flags.Bool("force")}
	if kind != lockd.OrderTransfer || c.flags.Args().Present() {
		args, err := c.args("NODE")
		if err != nil {
			return err
		}
		o.Node = args[0]
	}
	action := string(kind) + " " + o.Node
	if kind == lockd.OrderTransfer {
		action = "transfer leadership to " + orElse(o.Node, "any voter")
	}
	return c.tell(c.change(ctx, toChange, action, "/cluster/order", o))
}

// tell says what an order has done.
func (c *call) tell(done lockd.OrderDone, err error) error {
	if err != nil {
		return err
	}
	if c.json {
		return c.printJSON(done)
	}
	c.say("%s", done.Done)
	return nil
}

// memberShown is what is told of a node of the cluster.
type memberShown struct {
	Name   string `json:"name"`
	ID     string `json:"id"`
	Role   string `json:"role"` // leader, voter, learner, or joining: it asks to be let in
	Raft   string `json:"raft"`
	Client string `json:"client"`
	Gossip string `json:"gossip"` // alive, failed, left; empty: not known
	Zone   string `json:"zone,omitempty"`
	Build  string `json:"build,omitempty"`
}

func listMembers(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	if err := c.selectToRead(ctx); err != nil {
		return err
	}
	if removed := c.target.status.Removed; removed != "" {
		return &failure{code: exitUnavailable, err: errors.New(removed), hint: "select a member with -e"}
	}
	var gossip []lockd.GossipMember
	if err := c.http(ctx, http.MethodGet, "/gossip", nil, &gossip); err != nil {
		return err
	}
	l := c.list("node", "ROLE", "raft", "client", "GOSSIP", "ZONE", "BUILD")
	for _, m := range mergeMembers(c.target.status, gossip) {
		if err := l.add(m, m.Name, m.Role, m.Raft, m.Client, orDash(m.Gossip), orDash(m.Zone), orDash(m.Build)); err != nil {
			return err
		}
	}
	return l.end()
}

// mergeMembers puts together what the configuration and what gossip say.
func mergeMembers(s lockd.NodeStatus, gossip []lockd.GossipMember) (list []memberShown) {
	for _, n := range s.Nodes {
		m := memberShown{Name: n.Name, ID: n.ID, Role: "learner", Raft: n.Raft, Client: n.Client}
		switch {
		case n.ID == s.LeaderID || s.LeaderID == "" && n.Name == s.Leader: // Releases up to 0.2.0 omit the ID.
			m.Role = "leader"
		case n.Voter:
			m.Role = "voter"
		}
		list = append(list, m)
	}
	for _, g := range gossip {
		i := slices.IndexFunc(list, func(m memberShown) bool { return m.ID == g.ID })
		if i < 0 {
			role := "none"
			if g.Joining {
				role = "joining"
			}
			list = append(list, memberShown{Name: g.Name, ID: g.ID, Role: role, Raft: g.Raft, Client: g.Client})
			i = len(list) - 1
		}
		m := &list[i]
		m.Gossip, m.Zone, m.Build = g.Status, g.Zone, g.Build
		if m.Client == "" {
			m.Client = g.Client
		}
	}
	slices.SortFunc(list, func(a, b memberShown) int { return strings.Compare(a.Name+a.ID, b.Name+b.ID) })
	return list
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
