package main

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/view"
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
		Description: `Checks this node, not its cluster, and needs no other program in a container.
Restart a node that does not live. Do not restart one that is not ready: it
waits for its disk or for other nodes. Without --http the settings of "lockd
serve" say where it is. Exit code 1: no, or no answer.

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
	if err := c.askHere(settings); err != nil {
		return err
	}
	path := pathHealth
	if c.flags.Bool("ready") {
		path = pathReady
	}
	text, err := c.fetch(ctx, http.MethodGet, path, nil)
	if err != nil {
		_, hint := verdict(err)
		return &failure{code: exitFailure, err: err, hint: hint} // the one code that probes know
	}
	_, err = c.out.Write(text)
	return err
}

func clusterHealthCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "health", Usage: "show how many nodes may fail, and how each one is", UsageText: "lockd cluster health [flags]",
		Description: `Shows what the leader sees; any node can be asked. Exit code 1: a node is not
well. The report is up to a second behind.

Examples:
lockd cluster health
lockd cluster health --http n1:7403 -o json`,
		Flags: []cli.Flag{httpFlag()}, Action: p.action(showHealth),
	}
}

func showHealth(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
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
	return &failure{code: exitFailure, err: errors.New("not every node is healthy"), hint: "see their logs; one that is lost for good: lockd cluster remove NODE"}
}

func (c *call) printHealth(h lockd.ClusterHealth) error {
	if c.json {
		return c.printJSON(h)
	}
	l := c.list("node", "ROLE", "STATE", "CONTACT", "BEHIND", "GOSSIP")
	for _, s := range h.Servers {
		contact := "-"
		if s.Contact >= 0 && s.Role != "leader" {
			contact = view.About(time.Duration(s.Contact) * time.Millisecond)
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
		return "well, " + view.About(time.Duration(s.Healthy)*time.Millisecond)
	case s.Silent > 0:
		return "silent, " + view.About(time.Duration(s.Silent)*time.Millisecond)
	}
	return "unwell"
}

func marginOf(margin int) string {
	if margin < 0 {
		return "nothing can be decided"
	}
	return plural(margin, "more may fail", "more may fail")
}
