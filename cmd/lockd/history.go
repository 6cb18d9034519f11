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
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func (p *program) historyCommand() *cli.Command {
	return &cli.Command{
		Name: "history", Category: groupLook, Usage: "show who has held a lock", UsageText: "lockd history NAME [flags]",
		Description: `Shows the last holds of a lock: who had it, from when to when, and how it ended.
Each node remembers the last 20 of a lock since it started, fewer if very many
locks are in use. All nodes are asked, and the answer says how far back it goes.

Exit code 1 with --at: nobody held it then, or nobody remembers.

Examples:
lockd history jobs/nightly
lockd history jobs/nightly --at 02:00                # last night
lockd history jobs/nightly --at '2026-01-31 02:00'`,
		Flags: []cli.Flag{&cli.StringFlag{
			Name: "at", Usage: "only who held it at `TIME` of this machine: 02:00, 02:00:30, '2026-01-31 02:00' or RFC 3339",
		}},
		Action: p.action(history),
	}
}

func history(ctx context.Context, c *call) error {
	args, err := c.args("NAME")
	if err != nil {
		return err
	}
	var at span
	if c.flags.IsSet("at") {
		if at, err = parseTime(c.flags.String("at"), time.Now()); err != nil {
			return c.usage("--at: %v", err)
		}
	}
	return c.ask(ctx, func(ctx context.Context, cl *client.Client) error {
		h, err := cl.History(ctx, args[0])
		if err != nil {
			return err
		}
		if len(h.Silent) > 0 {
			c.say("%s did not answer, and may know more", strings.Join(h.Silent, ", "))
		}
		if at != (span{}) {
			h.Holds = slices.DeleteFunc(h.Holds, func(p client.PastHold) bool { return !at.meets(p) })
		}
		if err := c.printHistory(h); err != nil || at == (span{}) || len(h.Holds) > 0 {
			return err
		}
		if at.from.Before(h.Since) {
			return &failure{code: exitFailure, err: fmt.Errorf("nobody remembers who held %q then, only from %s on", h.Name, h.Since.Format(time.DateTime))}
		}
		return &failure{code: exitFailure, err: fmt.Errorf("nobody held %q at %s", h.Name, at.from.Format(time.DateTime))}
	})
}

func (c *call) printHistory(h client.History) error {
	if c.json {
		return c.printJSON(apitypes.HistoryOf(h))
	}
	l := c.list("holder", "FROM", "TO", "ENDED", "TOKEN")
	l.none = fmt.Sprintf("no hold of %q is remembered", h.Name)
	for _, p := range h.Holds {
		to, how := "now", "-"
		if p.How != client.HowUnknown {
			to, how = p.Ended.Format(time.DateTime), p.How.String()
			if day := p.Began.Format(time.DateOnly); strings.HasPrefix(to, day) {
				to = strings.TrimSpace(strings.TrimPrefix(to, day))
			}
		}
		if err := l.add(nil, fullName(p.Person), p.Began.Format(time.DateTime), to, how, strconv.FormatUint(p.Token, 10)); err != nil {
			return err
		}
	}
	if err := l.end(); err != nil || c.flags.IsSet("at") {
		return err
	}
	_, err := fmt.Fprintf(c.out, "complete since %s\n", h.Since.Format(time.DateTime))
	return err
}

// fullName says who somebody is, and where.
func fullName(p client.Person) string {
	if p.Host == "" || strings.Contains(p.Identity, p.Host) {
		return p.Identity
	}
	return fmt.Sprintf("%s on %s, pid %d", p.Identity, p.Host, p.PID)
}

// span is a time as people say it: 02:00 lasts a minute.
type span struct{ from, to time.Time }

// meets reports whether somebody held a lock then.
func (s span) meets(p client.PastHold) bool {
	return p.Began.Before(s.to) && (p.How == client.HowUnknown || !p.Ended.Before(s.from))
}

// parseTime reads a time of this machine. Without a day, it is the last one that is not to come.
func parseTime(text string, now time.Time) (span, error) {
	for _, form := range []struct {
		layout string
		lasts  time.Duration
		day    bool // it is told
	}{
		{"15:04", time.Minute, false},
		{"15:04:05", time.Second, false},
		{"2006-01-02 15:04", time.Minute, true},
		{time.DateTime, time.Second, true},
		{"2006-01-02T15:04", time.Minute, true},
		{"2006-01-02T15:04:05", time.Second, true},
		{time.RFC3339, time.Second, true},
	} {
		t, err := time.ParseInLocation(form.layout, text, now.Location())
		if err != nil {
			continue
		}
		if !form.day {
			t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
		}
		return span{t, t.Add(form.lasts)}, nil
	}
	return span{}, fmt.Errorf("%q is no time: say 02:00, or '2006-01-02 02:00'", text)
}
