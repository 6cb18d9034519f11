package lockcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const leaseHelp = `A lease holds a lock for a fixed time and needs no running process. Acquiring a
lease prints a reference, which is a string that identifies the lease. Any
client with the reference can renew the lease, set its value, release it or take
it over.

acquire, renew and take print the time until which the lease is guaranteed. It
counts from the request, and allows about 1% of --ttl for clock drift.

If one of these commands is so slow that this time has already passed, it exits
with 76, because the lease may have expired. Retry with a longer --ttl. A --ttl
below 1s can be shorter than a normal request, so it causes only a warning.

If a release or take fails without a response, its request may still reach the
cluster later and end the lease. Stop working under that reference, even if a
renewal succeeds in the meantime.

Examples:
ref=$(lockd lease acquire backups/db --ttl 2h) || exit
./dump && lockd lease renew "$ref" --ttl 2h && ./upload
lockd lease release "$ref" --exit-code $?    # an EXIT trap could run mid-step`

const leaseReleaseHelp = `The reference becomes invalid immediately. With --after, the command does not
wait for the lock to become available.

--outcome, --exit-code and --message record how the work ended, for the next
holder and for "lockd history". Without --outcome, the exit code 0 means
"succeeded" and any other code "failed".

If the lease was acquired with --every, only --exit-code 0 or --outcome
succeeded completes the job's period. Without an outcome, the run counts as
interrupted. Repeating a release exits with 1, and keeps the recorded outcome.

Examples:
lockd lease release "$ref"
lockd lease release "$ref" --outcome failed --message 'disk full'
lockd lease release "$ref" --after 30s`

// Lease returns the command "lockd lease".
func Lease(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "lease", Category: command.GroupLock, Usage: "Hold a lock for a fixed time, without a running process",
		UsageText: "lockd lease COMMAND", Description: leaseHelp,
		Subcommands: []*cli.Command{
			leaseAcquireCommand(p),
			{
				Name: "renew", Usage: "Extend a lease", UsageText: "lockd lease renew REFERENCE [--ttl DURATION]",
				Flags:       []cli.Flag{leaseTTLFlag()},
				Description: "Examples:\nlockd lease renew \"$ref\" --ttl 2h || exit",
				Action:      p.Action(runLeaseRenew),
				ArgsUsage:   cmdline.SplitArgument,
			},
			{
				Name: "set-value", Usage: "Replace the value of a lease without renewing it",
				UsageText: "lockd lease set-value REFERENCE --value TEXT", ArgsUsage: cmdline.SplitArgument,
				Flags:       []cli.Flag{&cli.StringFlag{Name: "value", Usage: "New `TEXT`, visible to other clients"}},
				Description: "Examples:\nlockd lease set-value \"$ref\" --value 'step 2 of 5'",
				Action:      p.Action(runLeaseSetValue),
			},
			{
				Name: "release", Usage: "Release a lease",
				UsageText: "lockd lease release REFERENCE [flags]",
				Flags: []cli.Flag{
					&cli.DurationFlag{
						Name:  "after",
						Usage: "Keep the lock unavailable for `DURATION`, at most until the lease would expire",
					},
					&cli.StringFlag{Name: "outcome", Usage: "Record the `OUTCOME`: succeeded, failed or interrupted"},
					&cli.IntFlag{Name: "exit-code", Usage: "Record the exit `CODE` of the work", DefaultText: "none"},
					&cli.StringFlag{Name: "message", Usage: "Record up to 256 bytes of `TEXT` with the outcome"},
				},
				Description: leaseReleaseHelp, Action: p.Action(runLeaseRelease), ArgsUsage: cmdline.SplitArgument,
			},
			{
				Name:      "take",
				Usage:     "Take over a lease with a new token and reference",
				UsageText: "lockd lease take REFERENCE [--ttl DURATION]",
				Flags:     []cli.Flag{leaseTTLFlag(), command.IdentityFlag()},
				Action:    p.Action(runLeaseTake),
				ArgsUsage: cmdline.SplitArgument,
				Description: `Invalidates the old reference and fencing token. Use it to move a job to another
host and fence off any process left on the old one.

Examples:
new=$(lockd lease take "$ref" --ttl 2h) || exit`,
			},
			{
				Name: "show", Usage: "Show the lock that a lease holds", UsageText: "lockd lease show REFERENCE",
				Description: "Examples:\nlockd lease show \"$ref\"", Action: p.Action(runLeaseShow),
				ArgsUsage: cmdline.SplitArgument,
			},
		},
	}
}

// extendLease calls extend with the lease in the REFERENCE argument and --ttl, and prints the lease
// that it returns.
func extendLease(
	ctx context.Context,
	c *command.Context,
	extend func(context.Context, *client.Lease, time.Duration) (*client.Lease, error),
) error {
	ttl := c.Flags.Duration("ttl")
	var validUntil time.Time
	err := withLease(ctx, c, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		l, err := extend(ctx, cl.Lease(ref), ttl)
		if err != nil {
			return err
		}
		validUntil = l.ValidUntil()
		return printLease(c, l, ttl)
	})
	if err != nil {
		return err
	}
	return checkLeaseValidity(c, validUntil, ttl)
}

func runLeaseRenew(ctx context.Context, c *command.Context) error {
	return extendLease(ctx, c, func(ctx context.Context, l *client.Lease, ttl time.Duration) (*client.Lease, error) {
		if err := l.Renew(ctx, ttl); err != nil {
			return nil, err
		}
		if b := l.Broken(); b != nil {
			c.Warn(fmt.Sprintf("the lease on %q is being broken %s; release it within %s",
				l.Ref().Name, lockview.DescribeBreak(b), textvalue.ApproxDuration(max(time.Until(b.Until), 0))))
		}
		return l, nil
	})
}

func runLeaseSetValue(ctx context.Context, c *command.Context) error {
	if !c.Flags.IsSet("value") {
		return c.UsageErrorf("missing --value")
	}
	return withLease(ctx, c, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		return cl.Lease(ref).SetValue(ctx, []byte(c.Flags.String("value")))
	})
}

func runLeaseRelease(ctx context.Context, c *command.Context) error {
	after := c.Flags.Duration("after")
	var exitCode *int64
	if c.Flags.IsSet("exit-code") {
		exitCode = new(int64(c.Flags.Int("exit-code")))
	}
	result, err := apitypes.ParseResult(c.Flags.String("outcome"), exitCode, c.Flags.String("message"))
	if err != nil {
		return c.UsageErrorf("%v", err)
	}
	return withLease(ctx, c, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		l := cl.Lease(ref)
		if result != (client.Result{}) {
			_ = l.SetResult(result) // ParseResult has checked the outcome
		}
		if err := l.ReleaseAfter(ctx, after); err != nil {
			return err
		}
		delay := ""
		if after > 0 {
			delay = fmt.Sprintf("; the lock stays unavailable for up to %s", textvalue.FormatDuration(after))
		}
		c.Infof("released the lease on %q%s", ref.Name, delay)
		return nil
	})
}

func runLeaseTake(ctx context.Context, c *command.Context) error {
	return extendLease(ctx, c, func(ctx context.Context, l *client.Lease, ttl time.Duration) (*client.Lease, error) {
		return l.TakeOver(ctx, ttl)
	})
}

func runLeaseShow(ctx context.Context, c *command.Context) error {
	return withLease(ctx, c, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		info, err := cl.Get(ctx, ref.Name, client.Limit(lockview.MaxListed), client.WithLiveness())
		if err != nil {
			return err
		}
		i := slices.IndexFunc(info.Holders, func(h client.Holder) bool {
			return h.Token == ref.Token && h.Lease != client.LeaseID{} && !h.IsKey && h.Retained == client.EndUnknown
		})
		if i < 0 {
			return fmt.Errorf("lease on %q: %w", ref.Name, client.ErrNotHeld)
		}
		info.Holders = info.Holders[i : i+1]
		return lockview.PrintLock(&c.Printer, info)
	})
}
