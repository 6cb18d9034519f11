package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// leaseAcquireCommand returns the command "lockd lease acquire".
func leaseAcquireCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "acquire",
		Usage:     "Acquire a lease and print its reference",
		UsageText: "lockd lease acquire NAME [flags]\nlockd lease acquire --all NAME... [flags]",
		Flags: slices.Concat([]cli.Flag{
			leaseTTLFlag(),
			&cli.BoolFlag{Name: "shared", Usage: "Acquire in shared (reader) mode"},
			&cli.IntFlag{
				Name:  "slots",
				Usage: "Acquire one of `N` semaphore slots",
			},
			allFlag(),
			anyFlag(),
			expectEveryFlag(),
			&cli.DurationFlag{
				Name:  "lock-delay",
				Usage: "Keep the lock unavailable for `DURATION` if the lease expires",
			},
			&cli.StringFlag{Name: "value", Usage: "Attach `TEXT` to the hold, visible to other clients"},
		}, scheduleFlags(), waitFlags()),
		Description: `With --every, the lease is a run of a job, as described in "lockd help lock".
Only "lockd lease release" with --exit-code 0 or --outcome succeeded completes
the period. After any other release or an expiry, the job can run again.

The exit code 0 always means that the lease was acquired. If the period has
already succeeded, lockd prints no reference and exits with 79, so that a script
cannot repeat the work by mistake.

` + limitHelp + `

Examples:
ref=$(lockd lease acquire backups/db --ttl 2h --try) || exit
ref=$(lockd lease acquire jobs/etl --every '@daily UTC') || exit  # 79 if done
lockd lease acquire gpu --slots 4 -o json
lockd lease acquire --any gpus -o json    # "item" names the item of the pool
lockd lease acquire --all accounts/1 accounts/2 --ttl 10m`,
		Action: action(p, runLeaseAcquire),
	}
}

// leaseTTLFlag returns the --ttl flag of the commands that acquire or extend a lease.
func leaseTTLFlag() cli.Flag {
	return &cli.DurationFlag{
		Name:  "ttl",
		Value: time.Hour,
		Usage: "`DURATION` from now until the lease expires, 1ms to 720h",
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
	apitypes.PreviousResult
	Names     []string `json:"names,omitempty"` // set only if several locks were acquired
	Item      string   `json:"item,omitempty"`  // set only by --any
	PoolCount int      `json:"pool_count,omitempty"`
}

// printLease prints the reference to standard output and the details to standard error.
func printLease(c *command.Context, l *client.Lease, ttl time.Duration) error {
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
			apitypes.NewPreviousResult(l.PreviousResult()),
			names,
			l.Item(),
			l.PoolCount(),
		})
	}
	c.Infof("leased %s until %s, token %d%s", apitypes.QuoteList(l.Names()),
		l.ValidUntil().Format(time.DateTime), ref.Token, previousHoldWarning(l))
	_, err := fmt.Fprintln(c.Stdout, ref)
	return err
}

// checkLeaseValidity returns an error if a lease's validity deadline has passed. Call it last,
// because a script relies on the lease only once lockd has exited.
func checkLeaseValidity(c *command.Context, validUntil time.Time, ttl time.Duration) error {
	if time.Now().Before(validUntil) {
		return nil
	}
	message := fmt.Sprintf("the lease may have expired already, because the command took too long for --ttl %v", ttl)
	if ttl < time.Second { // such a lease can be shorter than a normal round trip
		c.Infof("warning: %s", message)
		return nil
	}
	return &exit.Error{Code: exit.LockLost, LockLost: true, Err: errors.New(message), Hint: "retry with a longer --ttl"}
}

func runLeaseAcquire(ctx context.Context, c *runner) error {
	req, err := c.parseLeaseRequest()
	if err != nil {
		return err
	}
	ttl := c.Flags.Duration("ttl")
	var validUntil time.Time
	err = c.withSession(ctx, req,
		func(ctx context.Context, cl *client.Client, s *client.Session, sigs *supervise.Signals) error {
			acquire := cl.AcquireLeaseAll
			if req.wait.tryOnly {
				acquire = cl.TryLeaseAll
			}
			var l *client.Lease
			err := c.acquire(ctx, req, cl, s, sigs, func(ctx context.Context, options []client.Option) (err error) {
				l, err = acquire(ctx, req.names, ttl, options...)
				return err
			})
			if l == nil {
				return err
			}
			validUntil = l.ValidUntil()
			// Print the lease even if a signal has arrived, because it cannot be released without
			// its reference.
			return printLease(c.Context, l, ttl)
		})
	if err != nil {
		return err
	}
	return checkLeaseValidity(c.Context, validUntil, ttl)
}

// parseLeaseRequest parses the command line of "lockd lease acquire".
func (c *runner) parseLeaseRequest() (*lockRequest, error) {
	names := c.PositionalArgs()
	if len(names) == 0 {
		return nil, c.UsageErrorf("missing NAME")
	}
	f := c.Flags
	req := &lockRequest{
		names: names, multiLock: f.Bool("all"), anyItem: f.Bool("any"), wait: parseWaitPolicy(f),
		ttl: client.DefaultTTL,
	}
	return req, c.completeRequest(req)
}
