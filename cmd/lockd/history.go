package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func (p *program) historyCommand() *cli.Command {
	return &cli.Command{
		Name:      "history",
		Category:  groupInspect,
		Usage:     "Show the recent holders of a lock",
		UsageText: "lockd history NAME [flags]",
		Description: `Shows the recent holds of a lock: the holder, the start and end time, and the
end reason. Each node keeps the last 20 holds per lock in memory, or fewer if
many locks are in use. The command queries all nodes and reports how far back
the history is complete.

With --at, exits with 1 if the lock was not held then or there is no record.

Examples:
lockd history jobs/nightly
lockd history jobs/nightly --at 02:00                # last night
lockd history jobs/nightly --at '2026-01-31 02:00'`,
		Flags: []cli.Flag{&cli.StringFlag{
			Name: "at", Usage: "Show only the holders at local `TIME`: 02:00, 02:00:30, '2026-01-31 02:00' or RFC 3339",
		}},
		Action: p.action(runHistory),
	}
}

func runHistory(ctx context.Context, c *cmdContext) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	var at timeSpan
	if c.flags.IsSet("at") {
		if at, err = parseTime(c.flags.String("at"), time.Now()); err != nil {
			return c.usageErrorf("--at: %v", err)
		}
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		h, err := cl.History(ctx, args[0])
		if err != nil {
			return err
		}
		if len(h.Silent) > 0 {
			c.Infof("no response from %s; the history may be incomplete", strings.Join(h.Silent, ", "))
		}
		if at != (timeSpan{}) {
			h.Holds = slices.DeleteFunc(h.Holds, func(p client.HoldRecord) bool { return !at.overlaps(p) })
		}
		if err := c.printHistory(h); err != nil || at == (timeSpan{}) || len(h.Holds) > 0 {
			return err
		}
		if at.from.Before(h.Since) {
			return &exit.Error{
				Code: exit.Failure,
				Err: fmt.Errorf("no record of %q at that time; the history starts at %s", h.Name,
					h.Since.Format(time.DateTime)),
			}
		}
		return &exit.Error{
			Code: exit.Failure,
			Err:  fmt.Errorf("%q was not held at %s", h.Name, at.from.Format(time.DateTime)),
		}
	})
}

func (c *cmdContext) printHistory(h client.History) error {
	if c.JSON {
		return c.PrintJSON(apitypes.NewHistory(h))
	}
	l := c.NewList("holder", "FROM", "TO", "ENDED", "TOKEN")
	l.EmptyMessage = fmt.Sprintf("no history for %q", h.Name)
	for _, p := range h.Holds {
		to, reason := "now", "-"
		if p.How != client.EndUnknown {
			to, reason = p.Ended.Format(time.DateTime), p.How.String()
			if day := p.Began.Format(time.DateOnly); strings.HasPrefix(to, day) {
				to = strings.TrimSpace(strings.TrimPrefix(to, day))
			}
		}
		if err := l.Add(nil, formatClient(p.Person), p.Began.Format(time.DateTime), to,
			reason, strconv.FormatUint(p.Token, 10)); err != nil {
			return err
		}
	}
	if err := l.Flush(); err != nil || c.flags.IsSet("at") {
		return err
	}
	_, err := fmt.Fprintf(c.Stdout, "complete since %s\n", h.Since.Format(time.DateTime))
	return err
}

// formatClient returns a client's identity, plus its host and PID unless the identity contains the
// host.
func formatClient(p client.Person) string {
	if p.Host == "" || strings.Contains(p.Identity, p.Host) {
		return p.Identity
	}
	return fmt.Sprintf("%s on %s, pid %d", p.Identity, p.Host, p.PID)
}

// timeSpan is the interval that a user-supplied time denotes. For example, 02:00 spans one minute.
type timeSpan struct{ from, to time.Time }

// overlaps reports whether the hold was active at any time during s.
func (s timeSpan) overlaps(p client.HoldRecord) bool {
	return p.Began.Before(s.to) && (p.How == client.EndUnknown || !p.Ended.Before(s.from))
}

// parseTime parses a local time. A time without a date refers to its most recent occurrence.
func parseTime(text string, now time.Time) (timeSpan, error) {
	for _, format := range []struct {
		layout    string
		precision time.Duration
		hasDate   bool
	}{
		{"15:04", time.Minute, false},
		{"15:04:05", time.Second, false},
		{"2006-01-02 15:04", time.Minute, true},
		{time.DateTime, time.Second, true},
		{"2006-01-02T15:04", time.Minute, true},
		{"2006-01-02T15:04:05", time.Second, true},
		{time.RFC3339, time.Second, true},
	} {
		t, err := time.ParseInLocation(format.layout, text, now.Location())
		if err != nil {
			continue
		}
		if !format.hasDate {
			t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
		}
		return timeSpan{t, t.Add(format.precision)}, nil
	}
	return timeSpan{}, fmt.Errorf("invalid time %q (use e.g. 02:00 or '2006-01-02 02:00')", text)
}
