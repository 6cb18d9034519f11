package main

import (
	"context"
	"fmt"
	"iter"
	"strconv"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func staleFlag() cli.Flag {
	return &cli.BoolFlag{
		Name: "stale",
		Usage: "Read the node's local state, which may be outdated; " +
			"this is faster than the default linearizable read and needs no leader",
	}
}

// readOptions returns the client options for --stale.
func (c *cmdContext) readOptions() []client.ReadOption {
	if c.flags.Bool("stale") {
		return []client.ReadOption{client.Stale()}
	}
	return nil
}

func (p *program) lsCommand() *cli.Command {
	return &cli.Command{
		Name:      "ls",
		Aliases:   []string{"list"},
		Category:  groupInspect,
		Usage:     "List locks",
		UsageText: "lockd ls [PREFIX] [flags]",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "host", Usage: "Show only locks held from `HOST` (short or fully qualified name)"},
			&cli.StringFlag{Name: "holder", Usage: "Show only locks whose holder's identity contains `TEXT`"},
			&cli.DurationFlag{Name: "older-than", Usage: "Show only locks held for longer than `DURATION`"},
			staleFlag(),
		},
		Description: `Lists the locks that have holders or waiters.

--host, --holder and --older-than filter by holder: a lock is listed only if one
of its holders matches all the filters that you set. If several holders of a
lock match, only the first is shown.

Examples:
lockd ls
lockd ls jobs/ -o json
lockd ls --host db1               # before shutting down db1
lockd ls --older-than 1h`,
		Action: p.action(runLs),
	}
}

// listFilters returns the client options for the filter flags of "lockd ls".
func (c *cmdContext) listFilters() (options []client.ReadOption) {
	if c.flags.IsSet("host") {
		options = append(options, client.HeldOn(c.flags.String("host")))
	}
	if c.flags.IsSet("holder") {
		options = append(options, client.HeldBy(c.flags.String("holder")))
	}
	if c.flags.IsSet("older-than") {
		options = append(options, client.HeldFor(c.flags.Duration("older-than")))
	}
	return options
}

func runLs(ctx context.Context, c *cmdContext) error {
	var prefix string
	if c.flags.Args().Present() {
		args, err := c.args("PREFIX")
		if err != nil {
			return err
		}
		prefix = args[0]
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		filters := c.listFilters()
		l := c.NewList("name", "KIND", "HELD", "WAITING", "TOKEN")
		l.EmptyMessage = "no active locks"
		if len(filters) > 0 {
			l = c.NewList("name", "holder", "host", "AGE", "WAITING")
			l.EmptyMessage = "no locks match the filters"
		}
		locks := func(ctx context.Context) iter.Seq2[client.Summary, error] {
			return cl.List(ctx, prefix, append(filters, c.readOptions()...)...)
		}
		err := forEach(ctx, c.timeout(), locks, func(s client.Summary) error {
			if len(filters) > 0 {
				return l.Add(apitypes.NewHeldSummary(s),
					s.Name, s.Holder.Identity, s.Holder.Host, apitypes.ApproxDuration(s.HeldFor),
					strconv.Itoa(s.Waiting))
			}
			return l.Add(apitypes.NewSummary(s),
				s.Name, formatKind(s.Slots), strconv.Itoa(s.Held), strconv.Itoa(s.Waiting),
				strconv.FormatUint(s.Newest, 10))
		})
		if err != nil {
			return err
		}
		return l.Flush()
	})
}

func formatKind(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("%d slots", slots)
	}
	return "lock"
}
