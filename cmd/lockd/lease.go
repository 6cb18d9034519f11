package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const leaseHelp = `A lease holds a lock for a fixed time and needs no running process. Acquiring a
lease prints a reference, which is a string that identifies the lease. Any
client with the reference can renew the lease, set its value, release it or take
it over.

Examples:
ref=$(lockd lease acquire backups/db --ttl 2h) || exit
trap 'lockd lease release "$ref"' EXIT
trap 'exit 1' HUP INT TERM    # runs the EXIT trap after the current step
lockd lease renew "$ref" --ttl 2h || exit`

const leaseReleaseHelp = `The reference becomes invalid immediately. With --after, the command does not
wait for the lock to become available.

Examples:
lockd lease release "$ref"
lockd lease release "$ref" --after 30s`

func (p *program) leaseCommand() *cli.Command {
	ttlFlag := func() cli.Flag {
		return &cli.DurationFlag{
			Name:  "ttl",
			Value: time.Hour,
			Usage: "`DURATION` from now until the lease expires, 1ms to 720h",
		}
	}
	return &cli.Command{
		Name: "lease", Category: groupLock, Usage: "Hold a lock for a fixed time, without a running process",
		UsageText: "lockd lease COMMAND", Description: leaseHelp,
		Subcommands: []*cli.Command{
			{
				Name:      "acquire",
				Usage:     "Acquire a lease and print its reference",
				UsageText: "lockd lease acquire NAME [flags]\nlockd lease acquire --all NAME... [flags]",
				Flags: slices.Concat([]cli.Flag{
					ttlFlag(),
					&cli.BoolFlag{Name: "shared", Usage: "Acquire in shared (reader) mode"},
					&cli.IntFlag{
						Name:  "slots",
						Usage: "Acquire one of `N` semaphore slots; all clients must use the same N",
					},
					allFlag(),
					&cli.DurationFlag{
						Name:  "lock-delay",
						Usage: "Keep the lock unavailable for `DURATION` if the lease expires",
					},
					&cli.StringFlag{Name: "value", Usage: "Attach `TEXT` to the hold, visible to other clients"},
				}, waitFlags()),
				Description: `Examples:
ref=$(lockd lease acquire backups/db --ttl 2h --try) || exit
lockd lease acquire gpu --slots 4 -o json
lockd lease acquire --all accounts/1 accounts/2 --ttl 10m`,
				Action: p.rawAction(runLeaseAcquire),
			},
			{
				Name: "renew", Usage: "Extend a lease", UsageText: "lockd lease renew REFERENCE [--ttl DURATION]",
				Flags: []cli.Flag{ttlFlag()}, Description: "Examples:\nlockd lease renew \"$ref\" --ttl 2h || exit",
				Action:    p.action(runLeaseRenew),
				ArgsUsage: cmdline.SplitArgument,
			},
			{
				Name: "set-value", Usage: "Replace the value of a lease without renewing it",
				UsageText: "lockd lease set-value REFERENCE --value TEXT", ArgsUsage: cmdline.SplitArgument,
				Flags:       []cli.Flag{&cli.StringFlag{Name: "value", Usage: "New `TEXT`, visible to other clients"}},
				Description: "Examples:\nlockd lease set-value \"$ref\" --value 'step 2 of 5'",
				Action:      p.action(runLeaseSetValue),
			},
			{
				Name: "release", Usage: "Release a lease",
				UsageText: "lockd lease release REFERENCE [--after DURATION]",
				Flags: []cli.Flag{&cli.DurationFlag{
					Name:  "after",
					Usage: "Keep the lock unavailable for `DURATION`, at most until the lease would expire",
				}},
				Description: leaseReleaseHelp, Action: p.action(runLeaseRelease), ArgsUsage: cmdline.SplitArgument,
			},
			{
				Name:      "take",
				Usage:     "Take over a lease with a new token and reference",
				UsageText: "lockd lease take REFERENCE [--ttl DURATION]",
				Flags:     []cli.Flag{ttlFlag(), identityFlag()},
				Action:    p.action(runLeaseTake),
				ArgsUsage: cmdline.SplitArgument,
				Description: `Invalidates the old reference and fencing token. Use it to move a job to another
host and fence off any process left on the old one.

Examples:
new=$(lockd lease take "$ref" --ttl 2h) || exit`,
			},
			{
				Name: "show", Usage: "Show the lock that a lease holds", UsageText: "lockd lease show REFERENCE",
				Description: "Examples:\nlockd lease show \"$ref\"", Action: p.action(runLeaseShow),
				ArgsUsage: cmdline.SplitArgument,
			},
		},
	}
}

// leaseView is the JSON output of the lease commands.
type leaseView struct {
	Reference         string   `json:"reference"`
	Name              string   `json:"name"`
	Lease             string   `json:"lease"`
	Token             uint64   `json:"token"`
	TTL               int64    `json:"ttl_ms"`
	ValidUntil        string   `json:"valid_until"`
	PreviousEndReason string   `json:"previous,omitempty"`
	Names             []string `json:"names,omitempty"` // set only if several locks were acquired
}

// printLease prints the reference to standard output and the details to standard error.
func (c *cmdContext) printLease(l *client.Lease, ttl time.Duration) error {
	ref, previousEndReason := l.Ref(), ""
	if p := l.Previous(); p.How != client.EndUnknown {
		previousEndReason = p.How.String()
	}
	var names []string
	if len(l.Names()) > 1 {
		names = l.Names()
	}
	if c.JSON {
		return c.PrintJSON(leaseView{
			ref.String(),
			ref.Name,
			ref.ID.String(),
			ref.Token,
			apitypes.Milliseconds(ttl),
			apitypes.FormatTime(l.ValidUntil()),
			previousEndReason,
			names,
		})
	}
	c.Infof("leased %s until %s, token %d%s", apitypes.QuoteList(l.Names()),
		time.Now().Add(ttl).Format(time.DateTime), ref.Token, previousHoldWarning(l.Previous()))
	_, err := fmt.Fprintln(c.Stdout, ref)
	return err
}

func runLeaseAcquire(ctx context.Context, c *cmdContext) error {
	req, err := c.parseLeaseRequest()
	if err != nil {
		return err
	}
	ttl := c.flags.Duration("ttl")
	return c.withSession(ctx, req,
		func(ctx context.Context, cl *client.Client, s *client.Session, sigs *supervise.Signals) error {
			acquire := cl.AcquireLeaseAll
			if req.tryOnly {
				acquire = cl.TryLeaseAll
			}
			var l *client.Lease
			err := c.acquire(ctx, req, s, sigs, func(ctx context.Context, options []client.Option) (err error) {
				l, err = acquire(ctx, req.names, ttl, options...)
				return err
			})
			if l == nil {
				return err
			}
			// Print the lease even if a signal has arrived, because it cannot be released without
			// its reference.
			return c.printLease(l, ttl)
		})
}

// parseLeaseRequest parses the command line of "lockd lease acquire".
func (c *cmdContext) parseLeaseRequest() (*lockRequest, error) {
	names := c.positionalArgs()
	if len(names) == 0 {
		return nil, c.usageErrorf("missing NAME")
	}
	f := c.flags
	req := &lockRequest{
		names: names, multiLock: f.Bool("all"), tryOnly: f.Bool("try"), maxWait: f.Duration("wait"),
		conflictExitCode: f.Int("conflict-exit-code"),
		ttl:              client.DefaultTTL, options: c.lockOptions(),
	}
	if f.IsSet("wait") && req.maxWait <= 0 {
		req.tryOnly = true
	}
	return req, c.validateLockFlags(req)
}

func runLeaseRenew(ctx context.Context, c *cmdContext) error {
	ttl := c.flags.Duration("ttl")
	return c.withLease(ctx, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		l := cl.Lease(ref)
		if err := l.Renew(ctx, ttl); err != nil {
			return err
		}
		if b := l.Broken(); b != nil {
			c.Warn(fmt.Sprintf("the lease on %q is being broken %s; release it within %s",
				ref.Name, describeBreak(b), apitypes.ApproxDuration(max(time.Until(b.Until), 0))))
		}
		return c.printLease(l, ttl)
	})
}

func runLeaseSetValue(ctx context.Context, c *cmdContext) error {
	if !c.flags.IsSet("value") {
		return c.usageErrorf("missing --value")
	}
	return c.withLease(ctx, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		return cl.Lease(ref).SetValue(ctx, []byte(c.flags.String("value")))
	})
}

func runLeaseRelease(ctx context.Context, c *cmdContext) error {
	after := c.flags.Duration("after")
	return c.withLease(ctx, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		if err := cl.Lease(ref).ReleaseAfter(ctx, after); err != nil {
			return err
		}
		delay := ""
		if after > 0 {
			delay = fmt.Sprintf("; the lock stays unavailable for up to %s", apitypes.FormatDuration(after))
		}
		c.Infof("released the lease on %q%s", ref.Name, delay)
		return nil
	})
}

func runLeaseTake(ctx context.Context, c *cmdContext) error {
	ttl := c.flags.Duration("ttl")
	return c.withLease(ctx, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		l, err := cl.Lease(ref).TakeOver(ctx, ttl)
		if err != nil {
			return err
		}
		return c.printLease(l, ttl)
	})
}

func runLeaseShow(ctx context.Context, c *cmdContext) error {
	return c.withLease(ctx, func(ctx context.Context, cl *client.Client, ref client.LeaseRef) error {
		info, err := cl.Get(ctx, ref.Name, client.Limit(maxListed), client.WithLiveness())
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
		return c.printLock(info)
	})
}
