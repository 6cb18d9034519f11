package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func (p *program) sessionCommand() *cli.Command {
	return &cli.Command{
		Name:      "session",
		Category:  groupInspect,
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
				Description: "Examples:\nlockd session list -o json",
				Action:      p.action(runSessionList),
			},
			{
				Name:      "show",
				Usage:     "Show a session",
				UsageText: "lockd session show ID [flags]",
				Flags: []cli.Flag{
					staleFlag(),
				},
				Description: "Examples:\nlockd session show 6f1c0a52e0b84d3e9a7a4c1d2b3e4f50",
				Action:      p.action(runSessionShow),
			},
		},
	}
}

func runSessionList(ctx context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		l := c.NewList("ID", "client", "TTL", "LOG INDEX")
		l.EmptyMessage = "no active sessions"
		sessions := func(ctx context.Context) iter.Seq2[client.SessionInfo, error] {
			return cl.Sessions(ctx, c.readOptions()...)
		}
		err := forEach(ctx, c.timeout(), sessions, func(s client.SessionInfo) error {
			return l.Add(apitypes.NewSession(s), s.ID.String(), s.Identity, apitypes.ApproxDuration(s.TTL),
				strconv.FormatUint(s.Index, 10))
		})
		if err != nil {
			return err
		}
		return l.Flush()
	})
}

func runSessionShow(ctx context.Context, c *cmdContext) error {
	args, err := c.args("ID")
	if err != nil {
		return err
	}
	raw, err := hex.DecodeString(args[0])
	if err != nil || len(raw) != len(client.SessionID{}) {
		return c.usageErrorf("invalid session ID %q: must be 32 hexadecimal digits", args[0])
	}
	return c.query(ctx, func(ctx context.Context, cl *client.Client) error {
		s, err := cl.SessionInfo(ctx, client.SessionID(raw), c.readOptions()...)
		if errors.Is(err, client.ErrNotFound) {
			return &exit.Error{Code: exit.Failure, Err: fmt.Errorf("session %s not found or expired", args[0])}
		}
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(apitypes.NewSession(s))
		}
		fmt.Fprintf(c.Stdout, "session  %s\nclient   %s\nhost     %s\npid      %d\nttl      %s\nopened   at index %d\n",
			s.ID, output.Sanitize(s.Identity), output.Sanitize(s.Host), s.PID, apitypes.ApproxDuration(s.TTL), s.Index)
		if s.Grace > 0 {
			fmt.Fprintf(c.Stdout, "grace    %s after a disconnect\n", apitypes.ApproxDuration(s.Grace))
		}
		return nil
	})
}
