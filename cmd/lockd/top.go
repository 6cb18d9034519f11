package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const (
	topEvery = time.Second // it is drawn anew
	topLocks = 20          // where there is no terminal to be filled
	topMost  = 1000
)

func (p *program) topCommand() *cli.Command {
	return &cli.Command{
		Name: "top", Category: groupLook, Usage: "show the locks that cost the most waiting", UsageText: "lockd top [flags]",
		Description: `Shows for which locks others have waited most in the last five minutes: how long
all of them together, how many wait now, how often the lock was granted, the
longest wait, and who holds it. A lock that is stuck comes to the top.

On a terminal it goes on until q or Ctrl-C. Each node counts since it started.

Examples:
lockd top
lockd top --once
lockd top -o json`,
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "once", Usage: "show it once, and end"}},
		Action: p.action(top),
	}
}

func top(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	return c.with(ctx, func(ctx context.Context, cl *client.Client) error {
		t, err := c.askTop(ctx, cl, topLocks)
		if err != nil {
			return err
		}
		if c.json {
			return c.printJSON(apitypes.TopOf(t))
		}
		if c.flags.Bool("once") || !isTerminal(c.out) {
			_, err := fmt.Fprint(c.out, screenOf(t, columns(c.out)))
			return err
		}
		return c.followTop(ctx, cl)
	})
}

func (c *call) askTop(ctx context.Context, cl *client.Client, most int) (client.Top, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	return cl.Top(ctx, most)
}

// followTop fills the terminal again and again until a key or a signal ends it.
func (c *call) followTop(ctx context.Context, cl *client.Client) error {
	const enter, leave = "\x1b[?1049h\x1b[?25l", "\x1b[?25h\x1b[?1049l" // another page of the terminal, without a cursor
	if _, err := fmt.Fprint(c.out, enter); err != nil {
		return err
	}
	defer fmt.Fprint(c.out, leave)
	keys := openKeyboard(c.in)
	if keys != nil {
		defer keys.close()
	}
	for ctx.Err() == nil {
		width, rows := sizeOf(c.out)
		t, err := c.askTop(ctx, cl, min(rows, topMost))
		text := screenOf(t, width)
		if err != nil { // a leader is elected, or the network comes back
			text = strings.Join(wrap(plain(err.Error()), max(width, 1)), "\n")
		}
		lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
		if _, err := fmt.Fprint(c.out, "\x1b[H"+strings.Join(lines[:min(len(lines), max(rows, 1))], "\x1b[K\n")+"\x1b[K\x1b[J"); err != nil {
			return err
		}
		if pressedQuit(ctx, keys, topEvery) {
			break
		}
	}
	return nil
}

// pressedQuit waits for a time, and reports whether the user wants to quit meanwhile.
func pressedQuit(ctx context.Context, keys *keyboard, wait time.Duration) bool {
	if keys == nil {
		return !paused(ctx, wait)
	}
	for began := time.Now(); time.Since(began) < wait; {
		if key := keys.pressed(); key == 'q' || key == 'Q' || ctx.Err() != nil {
			return true
		}
	}
	return false
}

// screenOf writes for people what waiting has cost.
func screenOf(t client.Top, width int) string {
	window := apitypes.About(t.Window.Round(time.Second))
	if len(t.Locks) == 0 {
		return "nobody has waited for a lock in the last " + window + "\n"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "waits of the last %s\n\n", window)
	lines := table{head: []string{"name", "WAITED", "WAITING", "GRANTED", "LONGEST", "holder"}}
	for _, l := range t.Locks {
		holder := "-"
		if l.Held > 0 {
			holder = apitypes.HoldersOf([]client.Holder{{Person: l.Holder, Since: l.HeldFor}}, l.Held)
		}
		lines.rows = append(lines.rows, []string{
			l.Name, apitypes.About(l.Waited), strconv.Itoa(l.Waiting), strconv.Itoa(l.Granted), apitypes.About(l.Longest), holder,
		})
	}
	_ = lines.write(&b, width) // a Builder takes everything
	return b.String()
}
