package inspectcmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const (
	topInterval    = time.Second // refresh interval
	defaultTopRows = 20          // rows to print for a one-time report
	maxTopRows     = 1000
)

func topCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "top", Category: command.GroupInspect, Usage: "Show the most contended locks",
		UsageText: "lockd top [flags]",
		Description: `Ranks locks by total wait time over the last five minutes, so a stuck lock rises
to the top. The columns are the total wait time, the current number of waiters,
the number of grants, the longest wait, and the holder. To see which client
caused a wait, use "lockd history".

The standbys of an election or a job do not count, because they are meant to
wait. A node keeps the statistics in memory, so they reset when it restarts.

On a terminal, the display refreshes until you press q or Ctrl-C.

Examples:
lockd top
lockd top --once
lockd top -o json`,
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "once", Usage: "Print once and exit"}},
		Action: action(p, runTop),
	}
}

func runTop(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		t, err := c.queryTop(ctx, cl, defaultTopRows)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(apitypes.NewTop(t))
		}
		if c.Flags.Bool("once") || !output.IsTerminal(c.Stdout) {
			_, err := fmt.Fprint(c.Stdout, formatTop(t, c.describeTopHolders(ctx, cl, t), output.Width(c.Stdout)))
			return err
		}
		return c.followTop(ctx, cl)
	})
}

func (c *cmdContext) queryTop(ctx context.Context, cl *client.Client, limit int) (client.Top, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	return cl.Top(ctx, limit)
}

// followTop redraws the report until the user quits or ctx is done.
func (c *cmdContext) followTop(ctx context.Context, cl *client.Client) error {
	// These escape sequences switch to the alternate screen and hide the cursor, and undo both.
	const enterScreen, leaveScreen = "\x1b[?1049h\x1b[?25l", "\x1b[?25h\x1b[?1049l"
	if _, err := fmt.Fprint(c.Stdout, enterScreen); err != nil {
		return err
	}
	defer fmt.Fprint(c.Stdout, leaveScreen)
	keys := output.OpenKeyboard(c.Stdin)
	if keys != nil {
		defer keys.Close()
	}
	for ctx.Err() == nil {
		width, rows := output.Size(c.Stdout)
		t, err := c.queryTop(ctx, cl, min(rows, maxTopRows))
		text := formatTop(t, c.describeTopHolders(ctx, cl, t), width)
		if err != nil { // possibly temporary, so show it and retry
			text = strings.Join(output.Wrap(output.Sanitize(err.Error()), max(width, 1)), "\n")
		}
		lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
		if _, err := fmt.Fprint(c.Stdout,
			"\x1b[H"+strings.Join(lines[:min(len(lines), max(rows, 1))], "\x1b[K\n")+"\x1b[K\x1b[J"); err != nil {
			return err
		}
		if waitForQuit(ctx, keys, topInterval) {
			break
		}
	}
	return nil
}

// waitForQuit waits for the given time. It returns true early if the user presses q or ctx is done.
func waitForQuit(ctx context.Context, keys *output.Keyboard, wait time.Duration) bool {
	if keys == nil {
		return !sleep.For(ctx, wait)
	}
	for start := time.Now(); time.Since(start) < wait; {
		if key := keys.ReadKey(); key == 'q' || key == 'Q' || ctx.Err() != nil {
			return true
		}
	}
	return false
}

// describeTopHolders describes the holder of each lock. The reads run concurrently, so that they
// take one round trip.
func (c *cmdContext) describeTopHolders(ctx context.Context, cl *client.Client, t client.Top) []string {
	holders := make([]string, len(t.Locks))
	var reads sync.WaitGroup
	for i, l := range t.Locks {
		reads.Go(func() { holders[i] = c.describeTopHolder(l, lookUpLock(ctx, cl, l.Name, client.Stale())) })
	}
	reads.Wait()
	return holders
}

// describeTopHolder describes the holder of l. It needs the lock's state, because the report does
// not mark pools or the holds of finished jobs.
func (c *cmdContext) describeTopHolder(l client.Contention, info client.LockInfo) string {
	switch {
	case apitypes.IsOnlyRetained(info):
		h := info.Holders[0]
		if c.isNarrowTerminal() && h.Result.Outcome != client.OutcomeUnknown {
			return fmt.Sprintf("%s, free in %s", h.Result.Outcome, textvalue.ApproxDuration(h.Left))
		}
		return apitypes.DescribeHolderLiveness(h)
	case info.Pool != nil:
		return apitypes.DescribePool(*info.Pool)
	case l.Held > 0:
		return apitypes.DescribeHolders([]client.Holder{{Person: l.Holder, Since: l.HeldFor}}, l.Held)
	}
	return ""
}

// formatTop formats the report as a table of at most width columns.
func formatTop(t client.Top, holders []string, width int) string {
	window := textvalue.ApproxDuration(t.Window.Round(time.Second))
	if len(t.Locks) == 0 {
		return "no lock contention in the last " + window + "\n"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "lock contention in the last %s\n\n", window)
	tbl := output.Table{Header: []string{"name", "WAITED", "WAITING", "GRANTED", "LONGEST", "holder"}}
	for i, l := range t.Locks {
		tbl.Rows = append(tbl.Rows, []string{
			l.Name,
			textvalue.ApproxDuration(l.Waited),
			strconv.Itoa(l.Waiting),
			strconv.Itoa(l.Granted),
			textvalue.ApproxDuration(l.Longest),
			output.OrDash(holders[i]),
		})
	}
	_ = tbl.Write(&b, width) // writes to a strings.Builder cannot fail
	return b.String()
}
