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

With --at, exits with 1 if the lock was not held at that time, or if the history
does not go back that far.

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
	var span timeSpan
	if c.flags.IsSet("at") {
		if span, err = parseTime(c.flags.String("at"), time.Now()); err != nil {
			return c.usageErrorf("--at: %v", err)
		}
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		h, err := cl.History(ctx, args[0])
		if err != nil {
			return err
		}
		if unresponsiveNodes := h.Silent; len(unresponsiveNodes) > 0 {
			c.Infof("no response from %s; the history may be incomplete", strings.Join(unresponsiveNodes, ", "))
		}
		if span != (timeSpan{}) {
			h.Holds = slices.DeleteFunc(h.Holds, func(hold client.HoldRecord) bool { return !span.overlaps(hold) })
		}
		if err := c.printHistory(h); err != nil || span == (timeSpan{}) || len(h.Holds) > 0 {
			return err
		}
		if span.start.Before(h.Since) {
			return &exit.Error{
				Code: exit.Failure,
				Err: fmt.Errorf("no record of %q at that time; the history starts at %s", h.Name,
					h.Since.Format(time.DateTime)),
			}
		}
		return &exit.Error{
			Code: exit.Failure,
			Err:  fmt.Errorf("%q was not held at %s", h.Name, span.start.Format(time.DateTime)),
		}
	})
}

func (c *cmdContext) printHistory(h client.History) error {
	if c.JSON {
		return c.PrintJSON(apitypes.NewHistory(h))
	}
	l := c.NewList("holder", "FROM", "TO", "ENDED", "TOKEN")
	l.EmptyMessage = fmt.Sprintf("no history for %q", h.Name)
	for _, hold := range h.Holds {
		endTime, reason := "now", "-"
		if hold.How != client.EndUnknown {
			endTime, reason = hold.Ended.Format(time.DateTime), hold.How.String()
			if day := hold.Began.Format(time.DateOnly); strings.HasPrefix(endTime, day) {
				endTime = strings.TrimSpace(strings.TrimPrefix(endTime, day))
			}
		}
		if err := l.Add(nil, formatClient(hold.Person), hold.Began.Format(time.DateTime), endTime,
			reason, strconv.FormatUint(hold.Token, 10)); err != nil {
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
func formatClient(info client.Person) string {
	if info.Host == "" || strings.Contains(info.Identity, info.Host) {
		return info.Identity
	}
	return fmt.Sprintf("%s on %s, pid %d", info.Identity, info.Host, info.PID)
}

// timeSpan is the interval that a time on the command line stands for. For example, "02:00" stands
// for the minute from 02:00:00 to 02:01:00.
type timeSpan struct{ start, end time.Time }

// overlaps reports whether the hold was active at any time during s. A hold whose end reason (How)
// is EndUnknown has not ended yet.
func (s timeSpan) overlaps(hold client.HoldRecord) bool {
	return hold.Began.Before(s.end) && (hold.How == client.EndUnknown || !hold.Ended.Before(s.start))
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
