package lockview

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// MaxListed is the maximum number of holders, and of waiters, to request for one lock.
const MaxListed = 1000

// PrintLock prints the holders and the waiters of a lock. The holders of a pool are its members.
func PrintLock(p *output.Printer, info client.LockInfo) error { return PrintShard(p, info, Shard{}) }

// PrintShard is like [PrintLock], for a lock whose holder may be the given shard.
func PrintShard(p *output.Printer, info client.LockInfo, shard Shard) error {
	if p.JSON {
		return p.PrintJSON(apitypes.NewLock(info))
	}
	if err := printHolders(p, info); err != nil {
		return err
	}
	if err := printWaiters(p, info.Waiters); err != nil {
		return err
	}
	var details strings.Builder
	width := p.TextWidth()
	for _, h := range info.Holders {
		details.WriteString("\n" + FormatHolderDetails(h, shard, width))
	}
	for n, w := range info.Waiters {
		details.WriteString("\n" + FormatWaiterDetails(w, n+1, width))
	}
	note := DescribeUnfinishedRun(info)
	if info.Pool != nil && info.Pool.Size > 0 {
		note = "To list the items, run:\n  " + output.Sanitize(output.FormatCommand("pool show", info.Name))
	}
	_, err := fmt.Fprint(p.Stdout, details.String(), output.Paragraph(note))
	return err
}

// printHolders prints the status of a lock and a table of its holders.
func printHolders(p *output.Printer, info client.LockInfo) error {
	if info.Pool != nil {
		return printMembers(p, *info.Pool, info.Holders)
	}
	fmt.Fprintf(p.Stdout, "%s: %s, %d held, %d waiting\nnewest token %d",
		output.FormatValue([]byte(info.Name)), FormatKind(info.Slots), info.Held, info.Waiting, info.Newest)
	if info.Last.How != client.EndUnknown {
		fmt.Fprintf(p.Stdout, "; last end reason: %s", info.Last.How)
	}
	fmt.Fprintln(p.Stdout)
	rows := make([][]string, len(info.Holders))
	for i, h := range info.Holders {
		rows[i] = []string{
			h.Identity, h.Mode.String(), strconv.FormatUint(h.Token, 10), textvalue.ApproxDuration(h.Since),
			formatHoldEnd(h), formatHoldValue(h),
		}
	}
	return printTable(p, []string{"holder", "MODE", "TOKEN", "HELD", "ends", "value"}, rows)
}

func printWaiters(p *output.Printer, waiters []client.Waiter) error {
	if len(waiters) == 0 {
		return nil
	}
	l := p.NewList("#", "waiter", "MODE", "WAITED", "TIMEOUT", "PRIORITY", "LIVENESS")
	for n, w := range waiters {
		if err := l.Add(nil, strconv.Itoa(n+1), w.Identity, w.Mode.String(), textvalue.ApproxDuration(w.Since),
			formatRemaining(w.Left, "never"), strconv.Itoa(w.Priority), w.Liveness.State.String()); err != nil {
			return err
		}
	}
	fmt.Fprintln(p.Stdout)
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
	case apitypes.AwaitsRestart(h):
		return apitypes.DescribeHolderLiveness(h)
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

// FormatKind returns "lock", or the size of a semaphore.
func FormatKind(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("%d slots", slots)
	}
	return "lock"
}
