package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const leaseHelp = `A lease holds a lock for a fixed time and needs no running process. Acquiring a
lease prints a reference, which is a string that identifies the lease. Any
client with the reference can renew the lease, release it or take it over.

Examples:
ref=$(lockd lease acquire backups/db --ttl 2h) || exit
trap 'lockd lease release "$ref"' EXIT
trap 'exit 1' HUP INT TERM    # runs the EXIT trap after the current step
lockd lease renew "$ref" --ttl 2h || exit`

func (p *program) leaseCommand() *cli.Command {
	ttlFlag := func() cli.Flag {
		return &cli.DurationFlag{
			Name:  "ttl",
			Value: time.Hour,
			Usage: "`DURATION` from now until the lease expires, 1s to 720h",
		}
	}
	return &cli.Command{
		Name: "lease", Category: groupLock, Usage: "Hold a lock for a fixed time, without a running process",
		UsageText: "lockd lease COMMAND", Description: leaseHelp,
		Subcommands: []*cli.Command{
			{
				Name:      "acquire",
				Usage:     "Acquire a lease and print its reference",
				UsageText: "lockd lease acquire NAME [flags]",
				Flags: slices.Concat([]cli.Flag{
					ttlFlag(),
					&cli.BoolFlag{Name: "shared", Usage: "Acquire in shared (reader) mode"},
					&cli.IntFlag{
						Name:  "slots",
						Usage: "Acquire one of `N` semaphore slots; all clients must use the same N",
					},
					&cli.DurationFlag{
						Name:  "lock-delay",
						Usage: "Keep the lock unavailable for `DURATION` if the lease expires",
					},
					&cli.StringFlag{Name: "value", Usage: "Attach `TEXT` to the hold, visible to other clients"},
				}, waitFlags()),
				Description: `Examples:
ref=$(lockd lease acquire backups/db --ttl 2h --try) || exit
lockd lease acquire gpu --slots 4 -o json`,
				Action: p.rawAction(runLeaseAcquire),
			},
			{
				Name: "renew", Usage: "Extend a lease", UsageText: "lockd lease renew REFERENCE [--ttl DURATION]",
				Flags: []cli.Flag{ttlFlag()}, Description: "Examples:\nlockd lease renew \"$ref\" --ttl 2h || exit",
				Action: p.action(runLeaseRenew),
			},
			{
				Name: "release", Usage: "Release a lease", UsageText: "lockd lease release REFERENCE",
				Description: "Examples:\nlockd lease release \"$ref\"", Action: p.action(runLeaseRelease),
			},
			{
				Name:      "take",
				Usage:     "Take over a lease with a new token and reference",
				UsageText: "lockd lease take REFERENCE [--ttl DURATION]",
				Flags:     []cli.Flag{ttlFlag(), identityFlag()},
				Action:    p.action(runLeaseTake),
				Description: `Invalidates the old reference and fencing token. Use it to move a job to another
host and fence off any process left on the old one.

Examples:
new=$(lockd lease take "$ref" --ttl 2h) || exit`,
			},
			{
				Name: "show", Usage: "Show the lock that a lease holds", UsageText: "lockd lease show REFERENCE",
				Description: "Examples:\nlockd lease show \"$ref\"", Action: p.action(runLeaseShow),
			},
		},
	}
}

// leaseView is the JSON output of the lease commands.
type leaseView struct {
	Reference         string `json:"reference"`
	Name              string `json:"name"`
	Lease             string `json:"lease"`
	Token             uint64 `json:"token"`
	TTL               int64  `json:"ttl_ms"`
	ValidUntil        string `json:"valid_until"`
	PreviousEndReason string `json:"previous,omitempty"`
}

// printLease prints the reference to standard output and the details to standard error.
func (c *cmdContext) printLease(l *client.Lease, ttl time.Duration) error {
	ref, previousEndReason := l.Ref(), ""
	if p := l.Previous(); p.How != client.EndUnknown {
		previousEndReason = p.How.String()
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
		})
	}
	c.Infof("leased %q until %s, token %d%s",
		ref.Name, time.Now().Add(ttl).Format(time.DateTime), ref.Token, previousHoldWarning(l.Previous()))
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
			acquire := cl.AcquireLease
			if req.tryOnly {
				acquire = cl.TryLease
			}
			var l *client.Lease
			err := c.acquire(ctx, req, s, sigs, func(ctx context.Context, options []client.Option) (err error) {
				l, err = acquire(ctx, req.names[0], ttl, options...)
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
	names, err := c.args("NAME")
	if err != nil {
		return nil, err
	}
	f := c.flags
	req := &lockRequest{
		names: names, tryOnly: f.Bool("try"), maxWait: f.Duration("wait"),
		conflictExitCode: f.Int("conflict-exit-code"),
		ttl:              client.DefaultTTL, options: c.lockOptions(),
	}
	if f.IsSet("wait") && req.maxWait <= 0 {
		req.tryOnly = true
	}
	return req, c.validateLockFlags(req)
}

// leaseRef parses the REFERENCE argument.
func (c *cmdContext) leaseRef() (client.LeaseRef, error) {
	args, err := c.args("REFERENCE")
	if err != nil {
		return client.LeaseRef{}, err
	}
	ref, err := client.ParseLeaseRef(args[0])
	switch {
	case err == nil:
		return ref, nil
	case c.flags.Command.Name != "release":
		return ref, c.usageErrorf("%v", err)
	}
	name := args[0]
	if name == "" || strings.Contains(name, ".") { // possibly a damaged reference, which is a secret
		name = "NAME"
	}
	return ref, c.usageErrorf("%v\nwithout the reference, verify that the owner has finished and run: %s",
		err, formatCommand("break", name, "--now"))
}

func runLeaseRenew(ctx context.Context, c *cmdContext) error {
	ref, err := c.leaseRef()
	if err != nil {
		return err
	}
	ttl := c.flags.Duration("ttl")
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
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

func runLeaseRelease(ctx context.Context, c *cmdContext) error {
	ref, err := c.leaseRef()
	if err != nil {
		return err
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		if err := cl.Lease(ref).Release(ctx); err != nil {
			return err
		}
		c.Infof("released the lease on %q", ref.Name)
		return nil
	})
}

func runLeaseTake(ctx context.Context, c *cmdContext) error {
	ref, err := c.leaseRef()
	if err != nil {
		return err
	}
	ttl := c.flags.Duration("ttl")
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		l, err := cl.Lease(ref).TakeOver(ctx, ttl)
		if err != nil {
			return err
		}
		return c.printLease(l, ttl)
	})
}

func runLeaseShow(ctx context.Context, c *cmdContext) error {
	ref, err := c.leaseRef()
	if err != nil {
		return err
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		info, err := cl.Get(ctx, ref.Name, client.Limit(maxListed), client.WithLiveness())
		if err != nil {
			return err
		}
		i := slices.IndexFunc(info.Holders,
			func(h client.Holder) bool { return h.Lease != client.LeaseID{} && h.Token == ref.Token })
		if i < 0 {
			return fmt.Errorf("lease on %q: %w", ref.Name, client.ErrNotHeld)
		}
		info.Holders = info.Holders[i : i+1]
		return c.printLock(info)
	})
}
