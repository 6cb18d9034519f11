package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// maxListed is the maximum number of holders, and of waiters, to request for one lock.
const maxListed = 1000

func (p *program) showCommand() *cli.Command {
	return &cli.Command{
		Name:      "show",
		Category:  groupInspect,
		Usage:     "Show the holders and waiters of a lock",
		UsageText: "lockd show NAME [flags]",
		Description: `Prints a table of the holders and a table of the waiters, followed by the
liveness, program, account, session and trace ID of each. Reports if the
previous run failed or was interrupted.

Examples:
lockd show jobs/nightly
lockd show jobs/nightly -o json`,
		Flags: []cli.Flag{staleFlag()},
		Action: p.action(func(ctx context.Context, c *cmdContext) error {
			args, err := c.Args("NAME")
			if err != nil {
				return err
			}
			if err := c.CheckLockNames(args[0]); err != nil {
				return err
			}
			return c.queryWithStaleHint(ctx, func(ctx context.Context, cl *client.Client) error {
				options := append(c.readOptions(), client.Limit(maxListed), client.WithLiveness())
				info, err := cl.Get(ctx, args[0], options...)
				if errors.Is(err, client.ErrNotFound) {
					ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
					defer cancel()
					return &exit.Error{
						Code: exit.Failure, Err: fmt.Errorf("%q has no holders or waiters", args[0]),
						Hint: lookUpPreviousHold(ctx, cl, args[0]),
					}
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
	if c.JSON {
		return c.PrintJSON(apitypes.NewLock(info))
	}
	fmt.Fprintf(c.Stdout, "%s: %s, %d held, %d waiting\nnewest token %d",
		output.FormatValue([]byte(info.Name)), formatKind(info.Slots), info.Held, info.Waiting, info.Newest)
	if info.Last.How != client.EndUnknown {
		fmt.Fprintf(c.Stdout, "; last end reason: %s", info.Last.How)
	}
	fmt.Fprintln(c.Stdout)
	if len(info.Holders) > 0 {
		l := c.NewList("holder", "MODE", "TOKEN", "HELD", "ends", "value")
		for _, h := range info.Holders {
			if err := l.Add(nil, h.Identity, h.Mode.String(), strconv.FormatUint(h.Token, 10),
				textvalue.ApproxDuration(h.Since), formatHoldEnd(h), formatHoldValue(h)); err != nil {
				return err
			}
		}
		fmt.Fprintln(c.Stdout)
		if err := l.Flush(); err != nil {
			return err
		}
	}
	if err := c.printWaiters(info.Waiters); err != nil {
		return err
	}
	var details strings.Builder
	width := c.textWidth()
	for _, h := range info.Holders {
		details.WriteString("\n" + formatHolderDetails(h, width))
	}
	for n, w := range info.Waiters {
		details.WriteString("\n" + formatWaiterDetails(w, n+1, width))
	}
	_, err := fmt.Fprint(c.Stdout, details.String(), paragraph(describeUnfinishedRun(info)))
	return err
}

func (c *cmdContext) printWaiters(waiters []client.Waiter) error {
	if len(waiters) == 0 {
		return nil
	}
	l := c.NewList("#", "waiter", "MODE", "WAITED", "TIMEOUT", "PRIORITY", "LIVENESS")
	for n, w := range waiters {
		if err := l.Add(nil, strconv.Itoa(n+1), w.Identity, w.Mode.String(), textvalue.ApproxDuration(w.Since),
			formatRemaining(w.Left, "never"), strconv.Itoa(w.Priority), w.Liveness.State.String()); err != nil {
			return err
		}
	}
	fmt.Fprintln(c.Stdout)
	return l.Flush()
}

// formatHoldValue returns the value of a hold. The value of a Kubernetes Lease is the gateway's
// record of it, which is too long for a table.
func formatHoldValue(h client.Holder) string {
	if h.IsKey && h.Origin.Program == apitypes.KubernetesProgram {
		return "(Lease record)"
	}
	return output.FormatValue(h.Value)
}

// formatHoldEnd describes when a hold ends.
func formatHoldEnd(h client.Holder) string {
	key := "key"
	if h.Restored {
		key = "restored key"
	}
	switch {
	case h.Ended != client.EndUnknown:
		return fmt.Sprintf("%s; lock-delay for %s", h.Ended, textvalue.ApproxDuration(h.Left))
	case h.Retained != client.EndUnknown:
		return apitypes.DescribeRetained(h.Retained, client.Result{}, h.Left)
	case apitypes.NeverExpires(h):
		return key + ", no expiry"
	case h.IsKey:
		return key + ", in " + textvalue.ApproxDuration(h.Left)
	case h.Lease != client.LeaseID{}:
		return "lease, in " + textvalue.ApproxDuration(h.Left)
	default:
		return "with its session"
	}
}

func formatRemaining(d time.Duration, ifZero string) string {
	if d == 0 {
		return ifZero
	}
	return "in " + textvalue.ApproxDuration(d)
}
