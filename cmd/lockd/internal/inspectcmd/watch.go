package inspectcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const watchHelp = `Prints one line per event: a lock is granted or released, a client starts or
stops waiting, or a value changes. If a node fails, the watch resumes on another
node without missing events. Without NAME, it watches all locks.

With a command, lockd runs the command once per event, in order. LOCKD_EVENT is
the event type: "granted" (a hold started), "ended" (a hold ended), "waiting" (a
client joined the queue), "gave-up" (a client left the queue without the lock),
"value" (a holder changed its value), "breaking" (an operator started to break a
hold) or "slots" (a semaphore was resized).

The details are in LOCKD_EVENT_NAME and in variables with the same prefix:
_TOKEN, _IDENTITY, _HOST, _PID, _SESSION, _REASON, _VALUE, _TIME and _REVISION.
_PROGRAM, _ACCOUNT (the authenticated identity) and _TRACE_ID also describe the
holder or waiter. For a break, _BY and _BY_ACCOUNT name the operator.

LOCKD_EVENT_HOW is the reason why a hold ended: "released", "closed" (its
session was closed), "expired", "broken" or "handed on" (the lock was
transferred directly to a successor, for example by "lockd lease take"). The
hold of a job with --at-least ends only after its minimum hold time.

The holders of a pool are its members, so "granted" and "ended" report that a
member joined or left. When a queued request gets an item, it leaves the pool's
queue with a "gave-up" event whose reason is "granted". The grant itself is an
event of the item's lock; to see those, use --prefix POOL/.

Nodes keep the last 100,000 events. A watch that falls further behind receives
the current state instead of the events that it missed. The state starts with a
"resync" event, followed by a "granted" event for each holder and a "waiting"
event for each waiter. A "current" event marks the end of the state and means
that the watch is up to date.

Use --current to receive the state when the watch starts. If you use --after to
resume partway through the state, the whole state is sent again, so discard your
copy of the state at each "resync" event.

Examples:
lockd watch jobs/nightly
lockd watch --prefix jobs/ -o json
lockd watch jobs/nightly -- ./notify.sh`

func watchCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "watch", Category: command.GroupInspect, Usage: "Stream lock events, or run a command for each event",
		UsageText: "lockd watch [NAME] [flags]\nlockd watch --prefix PREFIX [flags]\n" +
			"lockd watch [NAME] [flags] -- COMMAND [ARGUMENT...]",
		Description: watchHelp,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "Watch all locks whose names start with the argument"},
			&cli.BoolFlag{Name: "current", Usage: "Start with the current holders and waiters"},
			&cli.StringFlag{
				Name:  "after",
				Usage: "Resume after the event with this `REVISION`. With -o json, each event includes its revision",
			},
		},
		Action: action(p, runWatch),
	}
}

func runWatch(ctx context.Context, c *cmdContext) error {
	names, argv := cmdline.SplitCommand(c.Flags.Args().Slice())
	if len(names) > 1 {
		return c.UnexpectedArg(names[1], "")
	}
	if argv != nil && len(argv) == 0 {
		return c.UsageErrorf("missing command after --")
	}
	if c.Flags.Bool("current") && c.Flags.String("after") != "" {
		return c.UsageErrorf("--current and --after are mutually exclusive; to resume, use only --after")
	}
	var options []client.WatchOption
	name := strings.Join(names, "")
	if name == "" || c.Flags.Bool("prefix") {
		options = append(options, client.Prefix())
	} else {
		if err := c.CheckLockNames(name); err != nil {
			return err
		}
		if hint := suggestPrefix(name, ""); hint != "" {
			c.Infof("%s", hint)
		}
	}
	if c.Flags.Bool("current") {
		options = append(options, client.Current())
	}
	if text := c.Flags.String("after"); text != "" {
		r, err := client.ParseRevision(text)
		if err != nil {
			return c.UsageErrorf("invalid revision %q for --after (use the revision of an event printed with -o json)",
				text)
		}
		options = append(options, client.After(r))
	}
	var path string
	if len(argv) > 0 {
		var err error
		if path, err = supervise.LookPath(argv[0]); err != nil {
			return err
		}
		if err := proctree.CheckArgs(path, argv); err != nil {
			return c.UsageErrorf("%v", err)
		}
	}
	return c.WithClient(ctx, func(ctx context.Context, cl *client.Client) error {
		if err := c.checkReachable(ctx, cl); err != nil {
			return err
		}
		finder := retainedFinder{client: cl, start: time.Now()}
		for e, err := range cl.Watch(ctx, name, options...) {
			switch {
			case err != nil:
			case len(argv) > 0:
				err = c.runEventCommand(ctx, e, path, argv)
			default:
				err = c.printEvent(ctx, e, &finder)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// checkReachable returns an error if the cluster does not respond within --timeout. A watch by
// itself would retry forever.
func (c *cmdContext) checkReachable(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	_, err := cl.Nodes(ctx)
	return err
}

func (c *cmdContext) printEvent(ctx context.Context, e client.Event, finder *retainedFinder) error {
	if c.JSON {
		line, err := json.Marshal(apitypes.NewEvent(e))
		if err == nil {
			_, err = fmt.Fprintf(c.Stdout, "%s\n", line)
		}
		return err
	}
	text := formatEvent(e, finder.find(ctx, e))
	if text == "" {
		return nil
	}
	timestamp := e.At.Local().Format(time.TimeOnly)
	if time.Since(e.At) > 12*time.Hour { // include the date for old events
		timestamp = e.At.Local().Format(time.DateTime)
	}
	_, err := fmt.Fprintln(c.Stdout, output.Sanitize(timestamp+"  "+text))
	return err
}

// formatEvent returns a one-line description of e, or "" if the event is not shown in text output.
// If e concerns the hold of a finished job, retained is its record, and otherwise nil.
func formatEvent(e client.Event, retained *client.HoldRecord) string {
	name := cmp.Or(formatClient(e.Person, e.Origin), "unknown client")
	elapsed := textvalue.ApproxDuration(max(e.At.Sub(e.Since), 0))
	hold := fmt.Sprintf("%s, token %d", name, e.Token)
	isMember := apitypes.IsMember(e.Mode, e.Origin)
	if e.Mode != client.ModeExclusive && !isMember {
		hold += ", " + e.Mode.String()
	}
	text := e.Name + "  "
	switch {
	case e.Kind == client.EventCurrent, e.Kind == client.EventResync && e.Reason == "":
		return ""
	case e.Kind == client.EventResync:
		return e.Reason + "; current state:"
	case retained != nil && e.Kind == client.EventGranted:
		text += fmt.Sprintf("finished: %s, %s", hold, strings.Join(workFacts(retained), ", "))
	case retained != nil:
		text += fmt.Sprintf("%s: %s, %s", e.How, hold, strings.Join(workFacts(retained), ", "))
	case isMember && e.Kind == client.EventGranted && e.Current:
		text += "has the member " + hold
	case isMember && e.Kind == client.EventGranted:
		text += "member joined: " + hold
	case isMember && e.Kind == client.EventEnded:
		text += fmt.Sprintf("member left (%s): %s, after %s", e.How, hold, elapsed)
	case e.Kind == client.EventGranted && e.Current: // an existing hold, not a new grant
		text += "held by " + hold
	case e.Kind == client.EventGranted:
		text += "granted to " + hold
	case e.Kind == client.EventEnded:
		text += fmt.Sprintf("%s: %s, held for %s", e.How, hold, elapsed)
	case e.Kind == client.EventWaiting:
		text += name + " is waiting"
	case e.Kind == client.EventGaveUp && e.Reason == wire.Granted.String():
		text += fmt.Sprintf("%s got an item after %s", name, elapsed)
	case e.Kind == client.EventGaveUp:
		text += fmt.Sprintf("%s gave up after %s: %s", name, elapsed, e.Reason)
	case e.Kind == client.EventValueSet && e.PID == 0 && e.Origin.Program == apitypes.KubernetesProgram:
		text += "renewed by " + hold // every renewal rewrites the gateway's record of the Lease
	case e.Kind == client.EventValueSet:
		text += fmt.Sprintf("value of %s: %s", hold, output.FormatValue(e.Value))
	case e.Kind == client.EventBreaking:
		text += fmt.Sprintf("being revoked from %s, grace period until %s", hold, e.Until.Local().Format(time.TimeOnly))
	case e.Kind == client.EventSlotsSet:
		text += fmt.Sprintf("has %d slots", e.Slots)
	default:
		text += e.Kind.String()
	}
	if e.Kind != client.EventGaveUp && e.By+e.ByAccount+e.Reason != "" { // the hold was broken
		text += fmt.Sprintf("; by %s: %s", lockview.FormatOperator(e.By, e.ByAccount), e.Reason)
	}
	if e.More > 0 {
		text += fmt.Sprintf("; and %d more holders or waiters", e.More)
	}
	if e.Kind == client.EventGranted || e.Kind == client.EventWaiting {
		text = strings.Join(appendOriginFacts([]string{text}, e.Origin), "; ")
	}
	return text
}

// runEventCommand runs the command for one event and waits for it to exit.
func (c *cmdContext) runEventCommand(ctx context.Context, e client.Event, path string, argv []string) error {
	view, clientInfo := apitypes.NewEvent(e), apitypes.ClientInfo{}
	if view.ClientInfo != nil {
		clientInfo = *view.ClientInfo
	}
	vars := append(c.SecurityEnv(), "LOCKD_ENDPOINTS="+strings.Join(c.Endpoints(), ","), "LOCKD_EVENT="+view.Event)
	for _, v := range [][2]string{
		{"NAME", view.Name},
		{"TOKEN", fmt.Sprint(view.Token)},
		{"IDENTITY", clientInfo.Identity},
		{"HOST", clientInfo.Host},
		{"PID", fmt.Sprint(clientInfo.PID)},
		{"SESSION", clientInfo.Session},
		{"HOW", view.EndReason},
		{"REASON", view.Reason},
		{"VALUE", string(e.Value)},
		{"TIME", view.Time},
		{"REVISION", view.Revision},
		{"PROGRAM", view.Program},
		{"ACCOUNT", view.Account},
		{"TRACE_ID", view.TraceID},
		{"BY", view.Operator},
		{"BY_ACCOUNT", view.OperatorAccount},
	} {
		// An environment variable cannot contain NUL bytes or invalid UTF-8.
		if !utf8.ValidString(v[1]) || strings.Contains(v[1], "\x00") {
			v[1] = ""
		}
		vars = append(vars, "LOCKD_EVENT_"+v[0]+"="+v[1])
	}
	cmd := exec.CommandContext(ctx, path)
	cmd.Args = argv
	cmd.Env = supervise.MergeEnv(os.Environ(), vars)
	cmd.Stdout = c.Stdout
	cmd.Stderr = c.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = command.CloseTimeout
	if err := proctree.QuoteArgs(cmd); err != nil {
		return err
	}
	err := cmd.Run()
	if exitErr, ok := errors.AsType[*exec.ExitError](err); ok && ctx.Err() == nil {
		c.Infof("the command failed for event %q of %s: %v", view.Event, cmp.Or(view.Name, "the watch"), exitErr)
		return nil
	}
	return err
}
