package lockadmincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Break returns the command "lockd break".
func Break(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "break",
		Category:  command.GroupLockAdmin,
		Usage:     "Revoke a lock from its holder",
		UsageText: "lockd break NAME [flags]",
		Description: `Breaking a lock takes it away from its current holder. This command notifies the
holder and waits until the lock is free. If the holder is a command that runs
under "lockd lock" or "lockd elect", it receives SIGTERM immediately, and
SIGKILL shortly before the cluster frees the lock.

The cluster frees the lock as soon as the holder releases it. If the holder does
not release the lock, the cluster frees it after --grace. If the holder has a
session whose TTL is longer than --grace, the cluster waits for the TTL instead.
This ensures that even a disconnected holder has stopped relying on the lock.

A lease is never shortened, because its holder relies on it without contacting
the cluster. It cannot be renewed past the grace period, and ends when its
holder releases it or it expires. The same applies to the key of a Redis or
Kubernetes client. A key without an expiry is freed only by its client or by
--now, so the command fails if such a key still exists after --grace. The
minimum hold of a finished command (--at-least) ends immediately.

A finished run of a job holds no lock. To repeat it in the same period, run
"lockd jobs forget NAME". Breaking a run in progress lets a standby retry it.

The holder, watchers and the history see the reason and the operator's
--identity. With access rules, they also see the authenticated identity.

Only the current hold, or the hold selected by --token, is broken. The next
holder is notified that the previous hold was broken: under "lockd lock", its
command receives LOCKD_PREVIOUS=broken.

--now frees the lock immediately. The holder may keep acting as if it held the
lock, so only resources that check fencing tokens are safe.

Examples:
lockd break jobs/nightly --reason "stuck since 02:00"
lockd break gpu --token 97123 --grace 5m`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "reason", Usage: "Show `TEXT` to the holder and other clients as the reason"},
			&cli.DurationFlag{
				Name:  "grace",
				Value: 30 * time.Second,
				Usage: "Give the holder `DURATION` to release the lock",
			},
			&cli.BoolFlag{Name: "now", Usage: "Free the lock immediately; unsafe without fencing"},
			&cli.Uint64Flag{
				Name:        "token",
				Usage:       "Break only the hold with this fencing `TOKEN`",
				DefaultText: "the current hold, if there is only one",
			},
			&cli.BoolFlag{Name: "no-wait", Usage: "Do not wait for the lock to become free"},
			&cli.StringFlag{
				Name: "identity", EnvVars: []string{command.IdentityVariable},
				Usage: "Show `NAME` as the operator; not used for authentication", DefaultText: "USER@HOST",
			},
		},
		Action: p.Action(runBreak),
	}
}

func runBreak(ctx context.Context, c *command.Context) error {
	args, err := c.Args("NAME")
	if err != nil {
		return err
	}
	name, f := args[0], c.Flags
	if err := c.CheckLockNames(name); err != nil {
		return err
	}
	if f.Bool("now") && f.IsSet("grace") {
		return c.UsageErrorf("--now and --grace are mutually exclusive")
	}
	if grace := f.Duration("grace"); grace < 0 || grace > locktable.MaxBreakGrace {
		return c.UsageErrorf("invalid --grace %s: must be between 0s and %s",
			textvalue.FormatDuration(grace), textvalue.FormatDuration(locktable.MaxBreakGrace))
	}
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		h, err := holderToBreak(ctx, c, cl, name)
		if err != nil {
			return err
		}
		h.Identity = cmp.Or(h.Identity, apitypes.UnnamedClient)
		var ttl time.Duration
		if !f.Bool("now") {
			ttl = sessionTTL(ctx, c, cl, h)
		}
		reqCtx, cancel := context.WithTimeout(ctx, c.Timeout())
		defer cancel()
		opts := client.BreakOptions{
			Reason: f.String("reason"),
			Grace:  f.Duration("grace"),
			Now:    f.Bool("now"),
		}
		if f.String("identity") == "" { // otherwise, By defaults to the client's identity
			opts.By = operatorName()
		}
		if err := cl.Break(reqCtx, name, h.Token, opts); errors.Is(err, client.ErrNotHeld) {
			return &exit.Error{
				Code: exit.Failure,
				Err:  fmt.Errorf("break %q: the hold with token %d has already ended", name, h.Token),
			}
		} else if err != nil {
			return err
		}
		if h.Retained != client.EndUnknown { // the cluster ends such a hold without a grace period
			c.Infof("%s has already %s; ended the minimum hold of %q %s early", h.Identity,
				apitypes.DescribeRetained(h.Retained, h.Result, 0), name, textvalue.ApproxDuration(h.Left))
			return nil
		}
		if opts.Now {
			c.Infof("revoked %q from %s, which may still be using it; only resources that reject token %d are safe",
				name, h.Identity, h.Token)
			return nil
		}
		for _, line := range lockview.ExplainBreak(name, h, opts.Grace, ttl) {
			c.Infof("%s", line)
		}
		if f.Bool("no-wait") {
			return nil
		}
		c.Infof("waiting; use --no-wait to return at this point, or --now to free the lock immediately " +
			"(unsafe without fencing)")
		return waitForBreak(ctx, c, cl, name, h, opts.Grace)
	})
}

// operatorName returns user@host for the user who runs the program, or for the user who invoked
// sudo. If the user has no name, as is common in a container, it uses the numeric user ID.
func operatorName() string {
	name := cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"), os.Getenv("LOGNAME"))
	if name == "" {
		name = "uid-" + strconv.Itoa(os.Getuid())
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return name
}

// sessionTTL returns the TTL of the holder's session. It returns 0 for a lease or after an error,
// because the TTL is needed only for a message.
func sessionTTL(ctx context.Context, c *command.Context, cl *client.Client, h client.Holder) time.Duration {
	if h.Session == (client.SessionID{}) {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	s, _ := cl.SessionInfo(ctx, h.Session)
	return s.TTL
}

// holderToBreak returns the hold selected by --token, or the lock's only hold.
func holderToBreak(ctx context.Context, c *command.Context, cl *client.Client, name string) (client.Holder, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	info, err := cl.Get(ctx, name, client.Limit(lockview.MaxListed), client.WithLiveness())
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return client.Holder{}, err
	}
	holders := slices.DeleteFunc(info.Holders, func(h client.Holder) bool {
		return h.Ended != client.EndUnknown || (c.Flags.IsSet("token") && h.Token != c.Flags.Uint64("token"))
	})
	switch {
	case len(holders) == 1:
		return holders[0], nil
	case c.Flags.IsSet("token"):
		return client.Holder{}, &exit.Error{
			Code: exit.Failure,
			Err:  fmt.Errorf("%q has no active hold with token %d", name, c.Flags.Uint64("token")),
		}
	case len(holders) == 0 && info.Pool != nil:
		return client.Holder{}, &exit.Error{Code: exit.Failure, Err: errors.New(lockview.ItemHint(name))}
	case len(holders) == 0:
		return client.Holder{}, &exit.Error{
			Code: exit.Failure, Err: fmt.Errorf("%q is not held", name),
			Hint: "if it is a job that should run again in this period, use: lockd jobs forget " +
				textvalue.ShellQuote(name),
		}
	}
	return client.Holder{}, &exit.Error{
		Code: exit.Failure, Err: fmt.Errorf("%q has %d holders; select one with --token", name, len(holders)),
		Hint: "list the holders with: lockd show " + textvalue.ShellQuote(name),
	}
}

// waitForBreak polls until the broken hold h has ended. It fails if h is a key that has no expiry
// after the grace period, because the wait could be endless.
func waitForBreak(
	ctx context.Context, c *command.Context, cl *client.Client, name string, h client.Holder, grace time.Duration,
) error {
	const minPause, maxPause = 5 * time.Millisecond, 200 * time.Millisecond
	start := time.Now()
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		reqCtx, cancel := context.WithTimeout(ctx, c.Timeout())
		check, err := cl.CheckToken(reqCtx, name, h.Token)
		cancel()
		if err != nil && !command.IsEmbargo(err) { // that error is for a restored lease that still exists
			return err
		}
		if err == nil && check.Validity != client.TokenValid {
			c.Infof("revoked %q from %s after %s", name, h.Identity, textvalue.ApproxDuration(time.Since(start)))
			return nil
		}
		if h.IsKey && time.Since(start) >= grace {
			if err := checkKeyExpires(ctx, c, cl, name, h.Token); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// checkKeyExpires returns an error if the key with the given token exists and has no expiry. It
// reads the key again, because its client may have added or removed the expiry.
func checkKeyExpires(ctx context.Context, c *command.Context, cl *client.Client, name string, token uint64) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	info, err := cl.Get(ctx, name, client.Limit(1))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	if len(info.Holders) == 0 || info.Holders[0].Token != token || !apitypes.NeverExpires(info.Holders[0]) {
		return nil
	}
	return &exit.Error{
		Code: exit.Failure,
		Err:  fmt.Errorf("break %q: the key has no expiry, and its client did not delete it in the grace period", name),
		Hint: "if the client has finished, run: " +
			output.Sanitize(output.FormatCommand("break", name, fmt.Sprintf("--token %d --now", token))),
	}
}
