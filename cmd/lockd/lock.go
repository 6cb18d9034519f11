package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const lockHelp = `The command runs while the lock is held. It and its descendants get TERM when
the lock is lost or about to expire, and KILL at most --stop-time later, before
another client can acquire the lock. After a graceful break they have the grace
period instead. Only "break --now" frees the lock while they may still run. If
lockd is killed, so is the command. Signals are forwarded to its process group;
a second interrupt kills it.

The command's environment contains the fencing token in LOCKD_TOKEN (send it
with every write), the slot number from 0 in LOCKD_SLOT, and LOCKD_LOCK,
LOCKD_SESSION, LOCKD_ENDPOINTS, LOCKD_TTL_MS and TRACEPARENT.

Without a command, lockd prints the grant and holds the lock until INT or TERM.
With --for, it prints the token and holds the lock in the background. Export it
as LOCKD_TOKEN, so that the lock also covers children that outlive the script.

Exit code: that of the command; 75 not acquired, 76 lost while it ran.

Examples:
lockd lock jobs/nightly -- ./nightly.sh --full
lockd lock jobs/nightly --try -E 0 -- ./nightly.sh      # or not at all
lockd lock jobs/mail --at-least 50s -n -- ./mail.sh     # once a minute
lockd lock gpu --slots 4 --wait 10m -- ./train.sh       # one of four
lockd lock config --shared -c 'cat config | ./check'
lockd lock --all accounts/1 accounts/2 -- ./transfer.sh
LOCKD_TOKEN=$(lockd lock jobs/nightly --for $$) || exit # for the whole script
export LOCKD_TOKEN                                      # and its children`

func (p *program) lockCommand() *cli.Command {
	return &cli.Command{
		Name: "lock", Category: groupHold, Usage: "run a command while holding a lock, or just hold it",
		UsageText:   "lockd lock NAME [flags] -- COMMAND [ARGUMENT...]\nlockd lock NAME [flags] -c STRING\nlockd lock NAME [flags]",
		Description: lockHelp,
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "shared", Usage: "hold it beside others who share it (a reader)"},
			&cli.IntFlag{Name: "slots", Usage: "hold one of `N` slots; all who use the lock name the same N"},
			&cli.IntFlag{Name: "take", Usage: "hold `N` of the slots at once", DefaultText: "1"},
			&cli.BoolFlag{Name: "all", Usage: "hold all of several names, or none; one token for all"},
			&cli.IntFlag{Name: "for", Usage: "return when it is held, and hold it until the process `PID` has ended: $$ is a script itself"},
			&cli.DurationFlag{Name: "at-least", Usage: "nobody else gets it for this `TIME` from now, however soon the command ends"},
		}, slices.Concat(waitFlags(), holdFlags(), commandFlags())...),
		Action: p.bare(lock),
	}
}

// waitFlags say how long to wait for a lock.
func waitFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "try", Aliases: []string{"n"}, Usage: "do not wait"},
		&cli.DurationFlag{Name: "wait", Aliases: []string{"w"}, Usage: "wait for at most this `TIME`", DefaultText: "for ever"},
		&cli.IntFlag{Name: "priority", Usage: "stand before all whose `NUMBER` is lower, from 0 to 100", DefaultText: "0"},
		&cli.IntFlag{Name: "conflict-exit-code", Aliases: []string{"E"}, Value: exitNotAcquired, Usage: "exit `CODE` when it is not acquired"},
	}
}

// holdFlags say what a hold in a session is like.
func holdFlags() []cli.Flag {
	return []cli.Flag{
		&cli.DurationFlag{Name: "ttl", Value: client.DefaultTTL, Usage: "others get it this `TIME` after the cluster last heard of this client"},
		&cli.DurationFlag{Name: "grace", Usage: "others get it this `TIME` after the connection broke", DefaultText: "the ttl"},
		&cli.DurationFlag{Name: "lock-delay", Usage: "nobody gets it for this `TIME` after it expired"},
		&cli.StringFlag{Name: "value", Usage: "`TEXT` for all who look at the lock"},
	}
}

// commandFlags say how a command is run.
func commandFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "command", Aliases: []string{"c"}, Usage: "run `STRING` with /bin/sh -c"},
		&cli.BoolFlag{Name: "until-last", Usage: "hold it until all that the command started has ended, as flock does"},
		&cli.DurationFlag{
			Name: "stop-time", Usage: "maximum `TIME` between TERM and KILL when the lock is lost",
			DefaultText: "5s, at most a third of ttl or grace",
		},
	}
}

// lock is the command.
func lock(ctx context.Context, c *call) error {
	d, err := c.demand()
	if err != nil {
		return err
	}
	if d.process != 0 {
		return lockFor(ctx, c, d)
	}
	return c.lock(ctx, d)
}

func (c *call) lock(ctx context.Context, d *demand) error {
	return c.hold(ctx, d, func(ctx context.Context, cl *client.Client, s *client.Session, caught *signals) error {
		return c.once(ctx, d, cl, s, caught)
	})
}

// once acquires the lock, runs the command or only holds the lock, and releases it.
func (c *call) once(ctx context.Context, d *demand, cl *client.Client, s *client.Session, caught *signals) error {
	stops := newStopRequests()
	var l *client.Lock
	err := c.acquire(ctx, d, s, caught, func(ctx context.Context, options []client.Option) (err error) {
		l, err = d.ask(ctx, cl, append(options, stops.onBreak()))
		return err
	})
	if l != nil {
		defer c.unlock(ctx, d, l)
	}
	if err != nil {
		return err // also if a signal arrived together with the grant: the command is not started
	}
	c.detail("%s acquired, token %d%s", apitypes.Quoted(d.names), l.Token(), after(l.Previous()))
	if d.yieldAfter > 0 {
		defer stops.onYield(ctx, d, l)()
	}
	if d.process != 0 {
		return c.keepFor(d, l, caught, stops)
	}
	if len(d.argv) == 0 {
		return c.keep(ctx, caught, l, stops)
	}
	return c.supervise(d, l, caught, stops)
}

// hold runs f with an open session and the signals that come from now on.
func (c *call) hold(ctx context.Context, d *demand, f func(context.Context, *client.Client, *client.Session, *signals) error) error {
	caught := catchSignals(catchable()...)
	defer caught.stop()
	t, ctx := c.telemetry(ctx)
	defer t.stop(ctx)
	cl, err := c.connect(func(config *client.Config) {
		config.TTL, config.Grace = d.ttl, d.grace
		config.TracerProvider, config.MeterProvider = t.TracerProvider, t.MeterProvider
	})
	if err != nil {
		return err
	}
	s, err := c.openSession(ctx, caught, cl)
	c.tellWait = func() (stop func()) {
		return c.tellWaiting(ctx, func(ctx context.Context) (client.Why, error) {
			return cl.Why(ctx, d.names[0], append(slices.Clone(d.options), client.InSession(s))...)
		})
	}
	if err == nil {
		err = unheld(ctx, cl, d, f(ctx, cl, s, caught))
	}
	return errors.Join(err, c.disconnect(ctx, cl))
}

// openSession waits for no longer than the time limit, so that a cluster that is not there is told from a lock that is not free.
func (c *call) openSession(ctx context.Context, caught *signals, cl *client.Client) (*client.Session, error) {
	waiting, release := caught.ending(ctx)
	opening, cancel := context.WithTimeout(waiting, c.timeout())
	s, err := cl.NewSession(opening, client.SessionConfig{})
	cancel()
	release()
	if signalled := stoppedBy(waiting); signalled != nil {
		return nil, signalled
	}
	return s, err
}

// acquire requests a lock or lease with send until it is granted, --wait has passed or a signal
// arrives. If a signal arrives together with the grant, it returns the signal's error.
func (c *call) acquire(
	ctx context.Context, d *demand, s *client.Session, caught *signals, send func(context.Context, []client.Option) error,
) error {
	waiting, release := caught.ending(ctx)
	asking, cancel := d.withWaitTimeout(waiting)
	err := c.requestLock(asking, d, s, send)
	gaveUp := errors.Is(context.Cause(asking), client.ErrNotAcquired)
	cancel()
	release()
	if signalled := stoppedBy(waiting); signalled != nil {
		return signalled
	}
	if _, deadlock := errors.AsType[*failure](err); err == nil || deadlock {
		return err
	}
	if gaveUp || errors.Is(err, client.ErrNotAcquired) {
		return c.notAcquired(d)
	}
	return err
}

// ask requests the lock that the command line describes.
func (d *demand) ask(ctx context.Context, cl *client.Client, options []client.Option) (*client.Lock, error) {
	switch {
	case d.try:
		return cl.TryLockAll(ctx, d.names, options...)
	case d.election:
		l, err := cl.Campaign(ctx, d.names[0], d.value, options...)
		if err != nil {
			return nil, err
		}
		return l.Lock, nil
	default:
		return cl.LockAll(ctx, d.names, options...)
	}
}

// withWaitTimeout also limits the wait by the local clock, because cluster time stops without a leader.
func (d *demand) withWaitTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if d.wait <= 0 {
		return context.WithCancel(ctx)
	}
	const response = time.Second // allowance for the cluster's own timeout response
	return context.WithTimeoutCause(ctx, d.wait+response, client.ErrNotAcquired)
}

func (c *call) notAcquired(d *demand) error {
	if c.quiet {
		return &failure{code: d.conflict} // cron mails every word
	}
	how := "others hold it"
	if d.wait > 0 {
		how = fmt.Sprintf("others held it for %v", d.wait)
	}
	return &failure{
		code: d.conflict, err: heldError(apitypes.Quoted(d.names) + " not acquired: " + how),
		hint: "see who holds it: lockd show " + d.names[0],
	}
}

// keep prints the grant and holds the lock until a signal or a stop request arrives or it is lost.
func (c *call) keep(ctx context.Context, caught *signals, l *client.Lock, stops stopRequests) error {
	if err := c.printGrant(l); err != nil {
		return err
	}
	waiting, release := caught.ending(ctx)
	var cause error
	select {
	case <-waiting.Done():
	case r := <-stops:
		cause = r.cause
	case <-l.Context().Done():
		cause = context.Cause(l.Context())
	}
	release()
	if cause == nil || stoppedBy(waiting) != nil {
		return nil //nolint:nilerr // a signal is the normal way to end
	}
	return &failure{code: exitLost, lost: true, err: fmt.Errorf("%s: %w", apitypes.Quoted(l.Names()), cause)}
}

// unlock releases a lock that this program is done with. If the cluster does not answer, the end of the session does it.
func (c *call) unlock(ctx context.Context, d *demand, l *client.Lock) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	lost := l.Err() != nil
	err := l.Unlock(ctx)
	c.unheard = ctx.Err() != nil
	if err != nil && !lost && !errors.Is(err, client.ErrLockLost) {
		c.say("the cluster has not answered the release: %s stays taken until the session expires", apitypes.Quoted(d.names))
	}
}

// grant is what is told of a lock that was acquired.
type grant struct {
	Names      []string `json:"names"`
	Token      uint64   `json:"token"`
	Session    string   `json:"session"`
	ValidUntil string   `json:"valid_until"`
	Behind     int      `json:"behind"`
	Previous   string   `json:"previous"`
	Slot       *int     `json:"slot,omitempty"`
}

func (c *call) printGrant(l *client.Lock) error {
	g := grant{l.Names(), l.Token(), l.Session().ID().String(), apitypes.Moment(l.ValidUntil()), l.Behind(), l.Previous().How.String(), nil}
	if c.flags.IsSet("slots") {
		if n := l.Slot(); n >= 0 {
			g.Slot = &n
		}
	}
	if c.json {
		return c.printJSON(g)
	}
	_, err := fmt.Fprintf(c.out, "token    %d\nsession  %s\nname     %s\n", g.Token, g.Session, strings.Join(g.Names, "\n         "))
	c.say("held; Ctrl-C, INT or TERM releases it")
	return err
}

// after tells what a new holder may find left behind.
func after(p client.Previous) string {
	if p.How == client.HowExpired || p.How == client.HowBroken {
		return fmt.Sprintf("; the hold before, token %d, %s: look for what it left half done", p.Token, p.How)
	}
	return ""
}

// supervise runs the command under the lock and returns its exit code as a *failure.
func (c *call) supervise(d *demand, l *client.Lock, caught *signals, stops stopRequests) error {
	s := &supervisor{
		hold: l, stops: stops, signals: caught, stopTime: d.stopTime, untilLast: c.flags.Bool("until-last"), say: c.say,
	}
	if d.election {
		// An error only means that no other candidate is waiting.
		s.leaving = func() { go func() { _ = l.Nominate(l.Context(), client.Waiter{}) }() }
	}
	e, err := s.run(d.path, d.argv, c.environment(l.Context(), d, l))
	c.terminating = s.terminating
	switch {
	case err != nil:
		return err
	case e.lost == nil:
		return &failure{code: e.code}
	case d.election:
		return &failure{code: exitLost, lost: true, err: fmt.Errorf("leadership of %q lost: %w", d.names[0], e.lost)}
	}
	err = fmt.Errorf("%s lost while %s ran: %w", apitypes.Quoted(d.names), d.argv[0], e.lost)
	return &failure{code: exitLost, lost: true, err: err}
}
