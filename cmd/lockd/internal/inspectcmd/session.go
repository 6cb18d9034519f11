package inspectcmd

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

func sessionCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "session",
		Category:  command.GroupInspect,
		Usage:     "List and inspect client sessions",
		UsageText: "lockd session COMMAND",
		Description: `A session owns a client's locks. It expires if the cluster receives no keepalive
within the session's TTL.

Examples:
lockd session list
lockd session show "$LOCKD_SESSION"`,
		Subcommands: []*cli.Command{
			{
				Name:      "list",
				Usage:     "List active sessions, oldest first",
				UsageText: "lockd session list [flags]",
				Flags: []cli.Flag{
					staleFlag(),
				},
				Description: `A terminal narrower than 120 columns omits TTL, LOG INDEX and ACCOUNT.

Examples:
lockd session list -o json`,
				Action: action(p, runSessionList),
			},
			{
				Name:      "show",
				Usage:     "Show a session with its holds and waits",
				UsageText: "lockd session show ID [flags]",
				Flags: []cli.Flag{
					staleFlag(),
				},
				Description: "Examples:\nlockd session show 6f1c0a52e0b84d3e9a7a4c1d2b3e4f50",
				Action:      action(p, runSessionShow),
			},
		},
	}
}

func runSessionList(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		narrow := c.isNarrowTerminal()
		l := c.NewList("ID", "client", "TTL", "LOG INDEX", "STATUS", "account", "program")
		if narrow {
			l = c.NewList("ID", "client", "STATUS", "program")
		}
		l.EmptyMessage = "no active sessions"
		sessions := func(ctx context.Context) iter.Seq2[client.SessionInfo, error] {
			return cl.Sessions(ctx, c.livenessOptions()...)
		}
		err := forEach(ctx, c.Timeout(), sessions, func(s client.SessionInfo) error {
			status, program := s.Liveness.State.String(), output.OrDash(s.Origin.Program)
			if narrow {
				return l.Add(apitypes.NewSession(s), s.ID.String(), s.Identity, status, program)
			}
			return l.Add(apitypes.NewSession(s), s.ID.String(), s.Identity, textvalue.ApproxDuration(s.TTL),
				strconv.FormatUint(s.Index, 10), status, output.OrDash(s.Origin.Account), program)
		})
		if err != nil {
			return err
		}
		return l.Flush()
	})
}

func runSessionShow(ctx context.Context, c *cmdContext) error {
	args, err := c.Args("ID")
	if err != nil {
		return err
	}
	raw, err := hex.DecodeString(args[0])
	if err != nil || len(raw) != len(client.SessionID{}) {
		return c.UsageErrorf("invalid session ID %q: must be 32 hexadecimal digits", args[0])
	}
	return c.Query(ctx, func(ctx context.Context, cl *client.Client) error {
		s, err := cl.SessionInfo(ctx, client.SessionID(raw), append(c.livenessOptions(), client.WithLocks())...)
		if errors.Is(err, client.ErrNotFound) {
			return &exit.Error{Code: exit.Failure, Err: fmt.Errorf("session %s not found or expired", args[0])}
		}
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(apitypes.NewSession(s))
		}
		_, err = fmt.Fprint(c.Stdout, formatSession(s))
		return err
	})
}

// formatSession returns the text of "lockd session show", with one labeled line per field, hold and
// wait.
func formatSession(s client.SessionInfo) string {
	var b strings.Builder
	line := func(label, value string) { fmt.Fprintf(&b, "%-8s %s\n", label, output.Sanitize(value)) }
	optional := func(label, value string) {
		if value != "" {
			line(label, value)
		}
	}
	line("session", s.ID.String())
	line("client", s.Identity)
	line("host", s.Host)
	line("pid", strconv.Itoa(s.PID))
	line("ttl", textvalue.ApproxDuration(s.TTL))
	line("opened", fmt.Sprintf("at index %d", s.Index))
	if s.Grace > 0 {
		line("grace", textvalue.ApproxDuration(s.Grace)+" after a disconnect")
	}
	line("status", apitypes.DescribeLiveness(s.Liveness))
	optional("program", s.Origin.Program)
	optional("account", s.Origin.Account)
	optional("trace", s.Origin.TraceID)
	if s.Locks == nil {
		line("holds", "unknown (the node's lockd version does not report them)")
		return b.String()
	}
	if len(s.Locks.Holds) == 0 {
		line("holds", "none")
	}
	for _, h := range s.Locks.Holds {
		line("holds", fmt.Sprintf("%s for %s (%s, token %d)",
			apitypes.QuoteList(h.Names), textvalue.ApproxDuration(h.Age), h.Mode, h.Token))
	}
	for _, w := range s.Locks.Waits {
		line("waits", fmt.Sprintf("%s for %s (%s)",
			apitypes.QuoteList(w.Names), textvalue.ApproxDuration(w.Age), w.Mode))
	}
	if s.Locks.More {
		line("more", "only the oldest holds and waits are shown; use lockd ls --holder")
	}
	return b.String()
}

// forEach calls f for each item of list. The timeout applies to each item separately, so a long
// list is not cut off. Time spent in f, such as writing to a slow pipe, is not counted.
func forEach[T any](
	ctx context.Context,
	timeout time.Duration,
	list func(context.Context) iter.Seq2[T, error],
	f func(T) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	for item, err := range list(ctx) {
		timer.Stop()
		if err == nil {
			err = f(item)
		}
		if err != nil {
			return err
		}
		timer.Reset(timeout)
	}
	return nil
}
