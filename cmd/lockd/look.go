package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// maxListed is the maximum number of holders, and of waiters, to request for one lock.
const maxListed = 1000

func staleFlag() cli.Flag {
	return &cli.BoolFlag{
		Name:  "stale",
		Usage: "Read the node's local state instead of a linearizable read; faster and needs no leader, but may be outdated",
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
		Description: `Lists the locks that have holders or waiters. With --host, --holder or
--older-than, it shows the first holder of each lock that matches all filters.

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
		l := c.list("name", "KIND", "HELD", "WAITING", "TOKEN")
		l.none = "no active locks"
		if len(filters) > 0 {
			l = c.list("name", "holder", "host", "AGE", "WAITING")
			l.none = "no locks match the filters"
		}
		locks := func(ctx context.Context) iter.Seq2[client.Summary, error] {
			return cl.List(ctx, prefix, append(filters, c.readOptions()...)...)
		}
		err := forEach(ctx, c.timeout(), locks, func(s client.Summary) error {
			if len(filters) > 0 {
				return l.add(apitypes.HeldOf(s),
					s.Name, s.Holder.Identity, s.Holder.Host, apitypes.About(s.HeldFor), strconv.Itoa(s.Waiting))
			}
			return l.add(apitypes.SummaryOf(s),
				s.Name, formatKind(s.Slots), strconv.Itoa(s.Held), strconv.Itoa(s.Waiting),
				strconv.FormatUint(s.Newest, 10))
		})
		if err != nil {
			return err
		}
		return l.end()
	})
}

func formatKind(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("%d slots", slots)
	}
	return "lock"
}

func (p *program) showCommand() *cli.Command {
	return &cli.Command{
		Name:        "show",
		Category:    groupInspect,
		Usage:       "Show the holders and waiters of a lock",
		UsageText:   "lockd show NAME [flags]",
		Description: "Examples:\nlockd show jobs/nightly\nlockd show jobs/nightly -o json",
		Flags:       []cli.Flag{staleFlag()},
		Action: p.action(func(ctx context.Context, c *cmdContext) error {
			args, err := c.args("NAME")
			if err != nil {
				return err
			}
			return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
				info, err := cl.Get(ctx, args[0], append(c.readOptions(), client.Most(maxListed))...)
				if errors.Is(err, client.ErrNotFound) {
					return &failure{code: exitFailure, err: fmt.Errorf("%q has no holders or waiters", args[0])}
				}
				if err != nil {
					return err
				}
				return c.printLock(info)
			})
		}),
	}
}

func (c *cmdContext) printLock(info client.LockInfo) error {
	if c.json {
		return c.printJSON(apitypes.LockOf(info))
	}
	fmt.Fprintf(c.out, "%s: %s, %d held, %d waiting\nnewest token %d",
		printable([]byte(info.Name)), formatKind(info.Slots), info.Held, info.Waiting, info.Newest)
	if info.Last.How != client.HowUnknown {
		fmt.Fprintf(c.out, "; last end reason: %s", info.Last.How)
	}
	fmt.Fprintln(c.out)
	if len(info.Holders) > 0 {
		l := c.list("holder", "MODE", "TOKEN", "HELD", "ends", "value")
		for _, h := range info.Holders {
			if err := l.add(nil, h.Identity, h.Mode.String(), strconv.FormatUint(h.Token, 10),
				apitypes.About(h.Since), formatHoldEnd(h), printable(h.Value)); err != nil {
				return err
			}
		}
		fmt.Fprintln(c.out)
		if err := l.end(); err != nil {
			return err
		}
	}
	if len(info.Waiters) == 0 {
		return nil
	}
	l := c.list("#", "waiter", "MODE", "WAITED", "TIMEOUT")
	for n, w := range info.Waiters {
		if err := l.add(nil, strconv.Itoa(n+1), w.Identity, w.Mode.String(), apitypes.About(w.Since),
			formatRemaining(w.Left, "never")); err != nil {
			return err
		}
	}
	fmt.Fprintln(c.out)
	return l.end()
}

// formatHoldEnd describes when a hold ends.
func formatHoldEnd(h client.Holder) string {
	switch {
	case h.Ended != client.HowUnknown:
		return fmt.Sprintf("%s; lock-delay for %s", h.Ended, apitypes.About(h.Left))
	case h.Lease != client.LeaseID{}:
		return "lease, in " + apitypes.About(h.Left)
	default:
		return "with its session"
	}
}

func formatRemaining(d time.Duration, ifZero string) string {
	if d == 0 {
		return ifZero
	}
	return "in " + apitypes.About(d)
}

func (p *program) leaderCommand() *cli.Command {
	return &cli.Command{
		Name:      "leader",
		Category:  groupInspect,
		Usage:     "Show the leader of an election",
		UsageText: "lockd leader NAME [flags]",
		Description: `Prints the value that the leader published, or its identity if there is no
value. Exits with 1 if there is no leader. With --follow, prints one line per
change, and an empty line while there is no leader.

Examples:
address=$(lockd leader scheduler) && curl "http://$address/"
lockd leader scheduler -o json
lockd leader scheduler --follow | while read -r it; do ./route.sh "$it"; done`,
		Flags: []cli.Flag{
			staleFlag(),
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "Keep running and print every change"},
		},
		Action: p.action(runLeader),
	}
}

func runLeader(ctx context.Context, c *cmdContext) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	if c.flags.Bool("follow") {
		return c.followLeader(ctx, args[0])
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		l, err := cl.Leader(ctx, args[0], c.readOptions()...)
		if errors.Is(err, client.ErrNoLeader) {
			return &failure{code: exitFailure, err: fmt.Errorf("election %q has no leader", args[0])}
		}
		if err != nil {
			return err
		}
		if c.json {
			return c.printJSON(newLeaderView(l))
		}
		c.detail("%s has been the leader for %s, token %d", l.Identity, apitypes.About(l.Since), l.Token)
		_, err = fmt.Fprintln(c.out, orElse(printable(l.Value), plain(l.Identity)))
		return err
	})
}

type leaderView struct {
	Identity string `json:"identity"`
	Host     string `json:"host"`
	Session  string `json:"session"`
	Token    uint64 `json:"token"`
	Led      int64  `json:"led_ms"`
	apitypes.Value
}

func newLeaderView(l client.Leader) leaderView {
	return leaderView{
		l.Identity,
		l.Host,
		l.Session.String(),
		l.Token,
		apitypes.Milliseconds(l.Since),
		apitypes.ValueOf(l.Value),
	}
}

func (p *program) checkTokenCommand() *cli.Command {
	return &cli.Command{
		Name:      "check-token",
		Category:  groupInspect,
		Usage:     "Check whether a fencing token is still valid",
		UsageText: "lockd check-token NAME TOKEN",
		Description: `Prints "valid", "stale" (another client holds the lock) or "free" (the lock is
not held). Exits with 0 if the token is valid, and with 1 otherwise. The lock
can be lost right after the check, so the resource must still check the token of
each write.

Examples:
lockd check-token jobs/nightly "$LOCKD_TOKEN" || exit`,
		Action: p.action(runCheckToken),
	}
}

func runCheckToken(ctx context.Context, c *cmdContext) error {
	args, err := c.args("NAME", "TOKEN")
	if err != nil {
		return err
	}
	token, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return c.usageErrorf("invalid token %q: must be a number", args[1])
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		check, err := cl.CheckToken(ctx, args[0], token)
		if err != nil {
			return err
		}
		if c.json {
			err = c.printJSON(apitypes.CheckOf(client.NamedToken{Name: args[0], Token: token}, check))
		} else {
			_, err = fmt.Fprintln(c.out, check.Validity)
		}
		if err == nil && check.Validity != client.TokenValid {
			return &failure{code: exitFailure}
		}
		return err
	})
}
