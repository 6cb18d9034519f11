package main

import (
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
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const watchHelp = `Prints a line for each event: a lock is granted or released, somebody waits or
gives up, a value is set. It goes on over another node when one fails, and
misses nothing. Without NAME it watches all locks.

With a command it runs that for each event, one after the other. Events that
come meanwhile wait. The command finds in LOCKD_EVENT what has happened:
granted, ended, waiting, gave-up, value, breaking or slots; and more in
LOCKD_EVENT_NAME, _TOKEN, _IDENTITY, _HOST, _PID, _SESSION, _HOW (of ended:
released, closed, expired, broken, handed on), _REASON, _VALUE, _TIME and
_REVISION.

The nodes remember the last 100,000 events. When the watch is further behind,
it gets the event "resync", then each holder (granted) and waiter (waiting) as
it is now, then "current". --current begins with that. Resuming with --after
from an event between "resync" and "current" repeats the resync.

Examples:
lockd watch jobs/nightly
lockd watch --prefix jobs/ -o json
lockd watch jobs/nightly -- ./notify.sh`

func (p *program) watchCommand() *cli.Command {
	return &cli.Command{
		Name: "watch", Category: groupLook, Usage: "tell what happens to locks, or run a command each time",
		UsageText:   "lockd watch [NAME] [flags]\nlockd watch [NAME] [flags] -- COMMAND [ARGUMENT...]",
		Description: watchHelp,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "all locks whose names begin with NAME"},
			&cli.BoolFlag{Name: "current", Usage: "begin with who holds the locks and who waits now"},
			&cli.StringFlag{Name: "after", Usage: "go on behind an event, by the `REVISION` that -o json tells"},
		},
		Action: p.action(watch),
	}
}

func watch(ctx context.Context, c *call) error {
	names, argv := splitCommand(c.flags.Args().Slice())
	if len(names) > 1 {
		return c.unexpected(names[1], "")
	}
	var options []client.WatchOption
	name := strings.Join(names, "")
	if name == "" || c.flags.Bool("prefix") {
		options = append(options, client.Prefix())
	}
	if c.flags.Bool("current") {
		options = append(options, client.Current())
	}
	if text := c.flags.String("after"); text != "" {
		r, err := client.ParseRevision(text)
		if err != nil {
			return c.usage("--after %q is no revision, such as that of an event with -o json", text)
		}
		if c.flags.Bool("current") {
			c.say("warning: --after has no effect together with --current")
		}
		options = append(options, client.After(r))
	}
	tell := c.printEvent
	if len(argv) > 0 {
		path, err := findProgram(argv[0])
		if err != nil {
			return err
		}
		tell = func(e client.Event) error { return c.runFor(ctx, e, path, argv) }
	}
	return c.with(ctx, func(ctx context.Context, cl *client.Client) error {
		if err := c.reached(ctx, cl); err != nil {
			return err
		}
		for e, err := range cl.Watch(ctx, name, options...) {
			if err == nil {
				err = tell(e)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// reached asks whether there is a cluster: who watches waits for ever until there is one.
func (c *call) reached(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	_, err := cl.Nodes(ctx)
	return err
}

func (c *call) printEvent(e client.Event) error {
	if c.json {
		line, err := json.Marshal(apitypes.EventOf(e))
		if err == nil {
			_, err = fmt.Fprintf(c.out, "%s\n", line)
		}
		return err
	}
	text := describe(e)
	if text == "" {
		return nil
	}
	at := e.At.Local().Format(time.TimeOnly)
	if time.Since(e.At) > 12*time.Hour { // else everybody knows which day is meant
		at = e.At.Local().Format(time.DateTime)
	}
	_, err := fmt.Fprintln(c.out, plain(at+"  "+text))
	return err
}

// describe says for people what has happened, nothing if that is nothing to them.
func describe(e client.Event) string {
	who, lasted := orElse(fullName(e.Person), "somebody"), apitypes.About(max(e.At.Sub(e.Since), 0))
	hold := fmt.Sprintf("%s, token %d", who, e.Token)
	if e.Mode != client.ModeExclusive {
		hold += ", " + e.Mode.String()
	}
	text := e.Name + "  "
	switch {
	case e.Kind == client.EventCurrent, e.Kind == client.EventResync && e.Reason == "":
		return ""
	case e.Kind == client.EventResync:
		return e.Reason + "; how the locks are now:"
	case e.Kind == client.EventGranted && e.Current:
		text += "held by " + hold
	case e.Kind == client.EventGranted:
		text += "granted to " + hold
	case e.Kind == client.EventEnded:
		text += fmt.Sprintf("%s: %s, held for %s", e.How, hold, lasted)
	case e.Kind == client.EventWaiting:
		text += who + " waits"
	case e.Kind == client.EventGaveUp:
		text += fmt.Sprintf("%s gave up after %s: %s", who, lasted, e.Reason)
	case e.Kind == client.EventValueSet:
		text += fmt.Sprintf("value of %s: %s", hold, printable(e.Value))
	case e.Kind == client.EventBreaking:
		text += fmt.Sprintf("is being taken from %s, until %s", hold, e.Until.Local().Format(time.TimeOnly))
	case e.Kind == client.EventSlotsSet:
		text += fmt.Sprintf("has %d slots", e.Slots)
	default:
		text += e.Kind.String()
	}
	if e.By != "" {
		text += fmt.Sprintf("; by %s: %s", e.By, e.Reason)
	}
	if e.More > 0 {
		text += fmt.Sprintf("; and %d more hold it or wait for it", e.More)
	}
	return text
}

// runFor runs the command for an event, to its end.
func (c *call) runFor(ctx context.Context, e client.Event, path string, argv []string) error {
	shown, person := apitypes.EventOf(e), apitypes.Person{}
	if shown.Person != nil {
		person = *shown.Person
	}
	own := append(c.security(), "LOCKD_ENDPOINTS="+strings.Join(c.endpoints(), ","), "LOCKD_EVENT="+shown.Event)
	for _, v := range [][2]string{
		{"NAME", shown.Name},
		{"TOKEN", fmt.Sprint(shown.Token)},
		{"IDENTITY", person.Identity},
		{"HOST", person.Host},
		{"PID", fmt.Sprint(person.PID)},
		{"SESSION", person.Session},
		{"HOW", shown.How},
		{"REASON", shown.Reason},
		{"VALUE", string(e.Value)},
		{"TIME", shown.Time},
		{"REVISION", shown.Revision},
	} {
		if !utf8.ValidString(v[1]) || strings.Contains(v[1], "\x00") { // no variable can have it
			v[1] = ""
		}
		own = append(own, "LOCKD_EVENT_"+v[0]+"="+v[1])
	}
	command := exec.CommandContext(ctx, path)
	command.Args, command.Env, command.Stdout, command.Stderr = argv, replaceEnvironment(os.Environ(), own), c.out, c.err
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = closeTimeout
	err := command.Run()
	if ended, ok := errors.AsType[*exec.ExitError](err); ok && ctx.Err() == nil {
		c.say("the command failed for the event %q of %s: %v", shown.Event, orElse(shown.Name, "the watch"), ended)
		return nil
	}
	return err
}

// followLeader prints who leads, and then every change.
func (c *call) followLeader(ctx context.Context, name string) error {
	return c.with(ctx, func(ctx context.Context, cl *client.Client) error {
		if err := c.reached(ctx, cl); err != nil {
			return err
		}
		for l, err := range cl.Observe(ctx, name) {
			if err != nil {
				return err
			}
			line := []byte(orElse(printable(l.Value), plain(l.Identity)))
			if c.json {
				if line, err = json.Marshal(showLeader(l)); err != nil {
					return err
				}
			}
			if _, err := fmt.Fprintf(c.out, "%s\n", line); err != nil {
				return err
			}
		}
		return nil
	})
}
