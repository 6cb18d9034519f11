package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func (p *program) breakCommand() *cli.Command {
	return &cli.Command{
		Name: "break", Category: groupSteer, Usage: "take a lock from its holder", UsageText: "lockd break NAME [flags]",
		Description: `Tells the holder who breaks its hold and why, and waits until the lock is free:
when the holder has ended, or after the grace, but not before the holder must
know of the loss, which takes the ttl of its session. A command that runs under
"lockd lock" or "lockd elect" gets TERM at once.

Only the hold that is there now is broken, or the one of --token. The next
holder is told that the hold before was broken.

With --now nobody waits: the holder may believe for a while that it still has
the lock. Only what checks the fencing token is safe then.

Examples:
lockd break jobs/nightly --reason "hangs since 02:00"
lockd break gpu --token 97123 --grace 5m`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "reason", Usage: "`TEXT` for the holder, and for who looks at the lock"},
			&cli.DurationFlag{Name: "grace", Value: 30 * time.Second, Usage: "`TIME` for the holder to end by itself"},
			&cli.BoolFlag{Name: "now", Usage: "do not wait: two may believe that they hold the lock"},
			&cli.Uint64Flag{Name: "token", Usage: "break the hold with this `TOKEN`, and no other"},
			&cli.BoolFlag{Name: "no-wait", Usage: "return when the holder is told"},
		},
		Action: p.action(breakHold),
	}
}

func breakHold(ctx context.Context, c *call) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	name, f := args[0], c.flags
	if f.Bool("now") && f.IsSet("grace") {
		return c.usage("--now and --grace exclude each other")
	}
	return c.with(ctx, func(ctx context.Context, cl *client.Client) error {
		h, err := c.holderToBreak(ctx, cl, name)
		if err != nil {
			return err
		}
		asking, cancel := context.WithTimeout(ctx, c.timeout())
		defer cancel()
		o := client.BreakOptions{By: operator(), Reason: f.String("reason"), Grace: f.Duration("grace"), Now: f.Bool("now")}
		if err := cl.Break(asking, name, h.Token, o); errors.Is(err, client.ErrNotHeld) {
			return &failure{code: exitFailure, err: fmt.Errorf("%q: the hold with token %d is gone already; nothing was broken", name, h.Token)}
		} else if err != nil {
			return err
		}
		if o.Now {
			c.say("%q is taken from %s, who may still believe to hold it: only what checks the token, %d, is safe", name, h.Identity, h.Token)
			return nil
		}
		c.say("%s, who has held %q for %s, is told to leave it", h.Identity, name, apitypes.About(h.Since))
		if f.Bool("no-wait") {
			return nil
		}
		return c.awaitEnd(ctx, cl, name, h)
	})
}

// operator says who runs this program: whoever called sudo, if somebody did.
func operator() string {
	name := cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"), os.Getenv("LOGNAME"))
	host, err := os.Hostname()
	if name == "" || err != nil {
		return "" // the identity of the client says enough
	}
	return name + "@" + host
}

// holderToBreak returns the hold that is to be broken: the one of --token, or the only one.
func (c *call) holderToBreak(ctx context.Context, cl *client.Client, name string) (client.Holder, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	info, err := cl.Get(ctx, name, client.Most(mostTold))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return client.Holder{}, err
	}
	holders := slices.DeleteFunc(info.Holders, func(h client.Holder) bool {
		return h.Ended != client.HowUnknown || c.flags.IsSet("token") && h.Token != c.flags.Uint64("token")
	})
	switch {
	case len(holders) == 1:
		return holders[0], nil
	case c.flags.IsSet("token"):
		return client.Holder{}, &failure{code: exitFailure, err: fmt.Errorf("%q: no hold has the token %d (any more)", name, c.flags.Uint64("token"))}
	case len(holders) == 0:
		return client.Holder{}, &failure{code: exitFailure, err: fmt.Errorf("nobody holds %q", name)}
	}
	return client.Holder{}, &failure{
		code: exitFailure, err: fmt.Errorf("%d hold %q: say which one, by --token", len(holders), name),
		hint: "see who: lockd show " + name,
	}
}

// awaitEnd waits until a broken hold has ended.
func (c *call) awaitEnd(ctx context.Context, cl *client.Client, name string, h client.Holder) error {
	const pause = 200 * time.Millisecond
	began := time.Now()
	for {
		asking, cancel := context.WithTimeout(ctx, c.timeout())
		check, err := cl.CheckToken(asking, name, h.Token)
		cancel()
		if err != nil {
			return err
		}
		if check.Validity != client.TokenValid {
			c.say("%q is taken from %s after %s", name, h.Identity, apitypes.About(time.Since(began)))
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

func (p *program) slotsCommand() *cli.Command {
	return &cli.Command{
		Name: "slots", Category: groupSteer, Usage: "change how many slots a lock has", UsageText: "lockd slots NAME NUMBER\nlockd slots NAME reset",
		Description: `Changes the number while the lock is in use. From then on it does not matter
which number the programs name that use the lock. Who has a slot keeps it: with
fewer slots than holders nobody gets one until there is room.

With "reset" the number that programs name counts again, once nobody uses the
lock.

Examples:
lockd slots gpu 6
lockd slots gpu reset`,
		Action: p.action(setSlots),
	}
}

func setSlots(ctx context.Context, c *call) error {
	args, err := c.args("NAME", "NUMBER")
	if err != nil {
		return err
	}
	slots := 0
	if args[1] != "reset" {
		if slots, err = strconv.Atoi(args[1]); err != nil || slots < 1 {
			return c.usage("NUMBER %q is neither a number from 1 on nor \"reset\"", args[1])
		}
	}
	return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
		err := cl.SetSlots(ctx, args[0], slots)
		switch {
		case slots == 0 && errors.Is(err, client.ErrNotHeld):
			c.say("the number of slots of %q was not changed before", args[0])
			return nil
		case err != nil:
			return err
		case slots == 0:
			c.say("%q has as many slots as the next program names that uses it alone", args[0])
		default:
			c.say("%q has %d slots now", args[0], slots)
		}
		return nil
	})
}
