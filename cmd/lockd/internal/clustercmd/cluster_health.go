package clustercmd

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
)

func clusterHealthCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "health",
		Usage:     "Show the failure tolerance and the health of each node",
		UsageText: "lockd cluster health [flags]",
		Description: `Shows the leader's view of the cluster, which may be up to a second old. Any
node can respond. Exits with 1 if a node is unhealthy.

Examples:
lockd cluster health
lockd -e n1,n2,n3 cluster health -o json`,
		Flags:  []cli.Flag{command.HTTPFlag()},
		Action: action(p, runClusterHealth),
	}
}

func runClusterHealth(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	if err := c.admin.SelectToRead(ctx); err != nil {
		return err
	}
	var h lockd.ClusterHealth
	if err := c.admin.DoJSON(ctx, http.MethodGet, "/cluster/health", nil, &h); err != nil {
		return err
	}
	// Margin is the number of further voters that may fail. It is negative if the quorum is lost.
	healthy := h.Margin >= 0
	for _, s := range h.Servers {
		healthy = healthy && s.Fit // Fit means that the node is healthy
	}
	if err := c.printHealth(h); err != nil || healthy {
		return err
	}
	return &exit.Error{Code: exit.Failure, Err: errors.New("some nodes are unhealthy"), Hint: doctor.HealthAdvice(&h)}
}

func (c *cmdContext) printHealth(h lockd.ClusterHealth) error {
	if c.JSON {
		return c.PrintJSON(h)
	}
	l := c.NewList("node", "ROLE", "STATE", "CONTACT", "BEHIND", "GOSSIP")
	for _, s := range h.Servers {
		contact := "-" // time since the leader's last contact with the node
		if s.Contact >= 0 && s.Role != "leader" {
			contact = textvalue.ApproxDuration(time.Duration(s.Contact) * time.Millisecond)
		}
		if err := l.Add(s, s.Name, s.Role, healthState(s), contact, strconv.FormatUint(s.Behind, 10),
			output.OrDash(s.Gossip)); err != nil {
			return err
		}
	}
	if err := l.Flush(); err != nil {
		return err
	}
	c.Infof("%s", doctor.FormatQuorum(&h))
	for _, s := range h.Servers {
		if s.LinkError != "" {
			c.Infof("%s", output.Sanitize(s.Name+": "+s.LinkError))
		}
	}
	if h.Why != "" {
		c.Infof("autopilot: %s: %s", h.Action, h.Why)
	}
	return nil
}

// healthState returns the state of a node and how long it has been in that state.
func healthState(s lockd.ServerHealth) string {
	isHealthy := s.Fit
	timeHealthy := time.Duration(s.Healthy) * time.Millisecond
	timeUnreachable := time.Duration(s.Silent) * time.Millisecond
	switch {
	case s.Disk != "":
		return "disk " + s.Disk
	case s.LinkError != "":
		return "cannot forward"
	case isHealthy:
		return "healthy, " + textvalue.ApproxDuration(timeHealthy)
	case timeUnreachable > 0:
		return "unreachable, " + textvalue.ApproxDuration(timeUnreachable)
	}
	return "unhealthy"
}
