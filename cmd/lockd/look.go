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

const mostTold = 1000 // holders, and waiters, of one lock

func staleFlag() cli.Flag {
	return &cli.BoolFlag{Name: "stale", Usage: "what the asked node knows: faster, works without a leader, may be old"}
}

// reading returns how the command line wants to read.
func (c *call) reading() []client.ReadOption {
	if c.flags.Bool("stale") {
		return []client.ReadOption{client.Stale()}
	}
	return nil
}

func (p *program) lsCommand() *cli.Command {
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Category: groupLook, Usage: "list locks", UsageText: "lockd ls [PREFIX] [flags]",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "host", Usage: "only those held from the machine `HOST`, named with or without its domain"},
			&cli.StringFlag{Name: "holder", Usage: "only those held by somebody whose name contains `TEXT`"},
			&cli.DurationFlag{Name: "older-than", Usage: "only those held for longer than `TIME`"},
			staleFlag(),
		},
		Description: `Lists the locks that somebody holds or waits for. With --host, --holder or
--older-than it tells of the first holder to whom all of them apply.

Examples:
lockd ls
lockd ls jobs/ -o json
lockd ls --host db1               # before that machine is stopped
lockd ls --older-than 1h`,
		Action: p.action(ls),
	}
}

// selection returns which locks the command line wants to see, nothing if that is all.
func (c *call) selection() (options []client.ReadOption) {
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

func ls(ctx context.Context, c *call) error {
	var prefix string
	if c.flags.Args().Present() {
		args, err := c.args("PREFIX")
		if err != nil {
			return err
		}
		prefix = args[0]
	}
	return c.with(ctx, func(ctx context.Context, cl *client.Client) error {
		selection := c.selection()
		l := c.list("name", "KIND", "HELD", "WAITING", "TOKEN")
		l.none = "no lock is in use"
		if len(selection) > 0 {
			l = c.list("name", "holder", "host", "AGE", "WAITING")
			l.none = "nobody to whom this applies holds a lock"
		}
		locks := func(ctx context.Context) iter.Seq2[client.Summary, error] {
			return cl.List(ctx, prefix, append(selection, c.reading()...)...)
		}
		err := each(ctx, c.timeout(), locks, func(s client.Summary) error {
			if len(selection) > 0 {
				return l.add(apitypes.HeldOf(s),
					s.Name, s.Holder.Identity, s.Holder.Host, apitypes.About(s.HeldFor), strconv.Itoa(s.Waiting))
			}
			return l.add(apitypes.SummaryOf(s),
				s.Name, kindText(s.Slots), strconv.Itoa(s.Held), strconv.Itoa(s.Waiting), strconv.FormatUint(s.Newest, 10))
		})
		if err != nil {
			return err
		}
		return l.end()
	})
}

func kindText(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("%d slots", slots)
	}
	return "lock"
}

func (p *program) showCommand() *cli.Command {
	return &cli.Command{
		Name: "show", Category: groupLook, Usage: "show who holds a lock and who waits for it", UsageText: "lockd show NAME [flags]",
		Description: "Examples:\nlockd show jobs/nightly\nlockd show jobs/nightly -o json", Flags: []cli.Flag{staleFlag()},
		Action: p.action(func(ctx context.Context, c *call) error {
			args, err := c.args("NAME")
			if err != nil {
				return err
			}
			return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
				info, err := cl.Get(ctx, args[0], append(c.reading(), client.Most(mostTold))...)
				if errors.Is(err, client.ErrNotFound) {
					return &failure{code: exitFailure, err: fmt.Errorf("nobody holds %q or waits for it", args[0])}
				}
				if err != nil {
					return err
				}
				return c.printLock(info)
			})
		}),
	}
}

func (c *call) printLock(i client.LockInfo) error {
	if c.json {
		return c.printJSON(apitypes.LockOf(i))
	}
	fmt.Fprintf(c.out, "%s: %s, %d held, %d waiting\nnewest token %d", printable([]byte(i.Name)), kindText(i.Slots), i.Held, i.Waiting, i.Newest)
	if i.Last.How != client.HowUnknown {
		fmt.Fprintf(c.out, "; the last hold that ended: %s", i.Last.How)
	}
	fmt.Fprintln(c.out)
	if len(i.Holders) > 0 {
		l := c.list("holder", "MODE", "TOKEN", "HELD", "ends", "value")
		for _, h := range i.Holders {
			if err := l.add(nil, h.Identity, h.Mode.String(), strconv.FormatUint(h.Token, 10), apitypes.About(h.Since), ends(h), printable(h.Value)); err != nil {
				return err
			}
		}
		fmt.Fprintln(c.out)
		if err := l.end(); err != nil {
			return err
		}
	}
	if len(i.Waiters) == 0 {
		return nil
	}
	l := c.list("#", "waiter", "MODE", "WAITS", "GIVES UP")
	for n, w := range i.Waiters {
		if err := l.add(nil, strconv.Itoa(n+1), w.Identity, w.Mode.String(), apitypes.About(w.Since), within(w.Left, "never")); err != nil {
			return err
		}
	}
	fmt.Fprintln(c.out)
	return l.end()
}

// ends tells people with what a hold ends.
func ends(h client.Holder) string {
	switch {
	case h.Ended != client.HowUnknown:
		return fmt.Sprintf("%s; delay for %s", h.Ended, apitypes.About(h.Left))
	case h.Lease != client.LeaseID{}:
		return "lease, in " + apitypes.About(h.Left)
	default:
		return "with its session"
	}
}

func within(d time.Duration, never string) string {
	if d == 0 {
		return never
	}
	return "in " + apitypes.About(d)
}

func (p *program) leaderCommand() *cli.Command {
	return &cli.Command{
		Name: "leader", Category: groupLook, Usage: "show who leads an election", UsageText: "lockd leader NAME [flags]",
		Description: "Prints the value that the leader proclaims, or its identity if there is none.\nExit code 1: nobody leads. With --follow it prints a line for each change, an\nempty one when nobody leads.\n\nExamples:\naddress=$(lockd leader scheduler) && curl \"http://$address/\"\nlockd leader scheduler -o json\nlockd leader scheduler --follow | while read -r it; do ./route.sh \"$it\"; done",
		Flags:       []cli.Flag{staleFlag(), &cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "go on, and print every change"}},
		Action:      p.action(leader),
	}
}

func leader(ctx context.Context, c *call) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	if c.flags.Bool("follow") {
		return c.followLeader(ctx, args[0])
	}
	return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
		l, err := cl.Leader(ctx, args[0], c.reading()...)
		if errors.Is(err, client.ErrNoLeader) {
			return &failure{code: exitFailure, err: fmt.Errorf("nobody leads %q", args[0])}
		}
		if err != nil {
			return err
		}
		if c.json {
			return c.printJSON(showLeader(l))
		}
		c.detail("%s has led for %s, token %d", l.Identity, apitypes.About(l.Since), l.Token)
		_, err = fmt.Fprintln(c.out, orElse(printable(l.Value), plain(l.Identity)))
		return err
	})
}

type leaderShown struct {
	Identity string `json:"identity"`
	Host     string `json:"host"`
	Session  string `json:"session"`
	Token    uint64 `json:"token"`
	Led      int64  `json:"led_ms"`
	apitypes.Value
}

func showLeader(l client.Leader) leaderShown {
	return leaderShown{l.Identity, l.Host, l.Session.String(), l.Token, apitypes.Milliseconds(l.Since), apitypes.ValueOf(l.Value)}
}

func (p *program) checkTokenCommand() *cli.Command {
	return &cli.Command{
		Name: "check-token", Category: groupLook, Usage: "tell whether a fencing token is still valid", UsageText: "lockd check-token NAME TOKEN",
		Description: "Prints valid, stale (others hold the lock) or free (nobody does). Exit code 0 if\nit is valid, 1 if it is not. The lock can be lost right after the check, so the\nresource must still check the token of each write.\n\nExamples:\nlockd check-token jobs/nightly \"$LOCKD_TOKEN\" || exit",
		Action:      p.action(checkToken),
	}
}

func checkToken(ctx context.Context, c *call) error {
	args, err := c.args("NAME", "TOKEN")
	if err != nil {
		return err
	}
	token, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return c.usage("TOKEN %q is no number", args[1])
	}
	return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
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
