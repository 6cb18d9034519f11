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
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const lockHelp = `Acquires the lock, runs the command, and releases the lock when it exits.

If the lock is lost or about to expire, the command and its descendants receive
SIGTERM, and SIGKILL at most --stop-time later, before another client can
acquire the lock. After a graceful break they have the grace period instead.
Only "break --now" frees the lock while they may still be running. If lockd is
killed, so is the command. Signals are forwarded to its process group, and a
second interrupt kills it.

The command's environment contains the fencing token in LOCKD_TOKEN (send it
with every write), the zero-based slot number in LOCKD_SLOT, and LOCKD_LOCK,
LOCKD_SESSION, LOCKD_ENDPOINTS, LOCKD_TTL_MS and TRACEPARENT.

Without a command, lockd prints the grant and holds the lock until SIGINT or
SIGTERM. With --for, it prints the token and holds the lock in the background.
Export the token as LOCKD_TOKEN, so that the lock also covers children that
outlive the script.

Exits with the command's exit code, with 75 if the lock was not acquired, or
with 76 if it was lost while the command was running.

Examples:
lockd lock jobs/nightly -- ./nightly.sh --full
lockd lock jobs/nightly --try -E 0 -- ./nightly.sh      # skip if held
lockd lock jobs/mail --at-least 50s -n -- ./mail.sh     # once a minute
lockd lock gpu --slots 4 --wait 10m -- ./train.sh       # semaphore
lockd lock config --shared -c 'cat config | ./check'
lockd lock --all accounts/1 accounts/2 -- ./transfer.sh
LOCKD_TOKEN=$(lockd lock jobs/nightly --for $$) || exit # for the whole script
export LOCKD_TOKEN                                      # and its children`

func (p *program) lockCommand() *cli.Command {
	return &cli.Command{
		Name:     "lock",
		Category: groupLock,
		Usage:    "Run a command while holding a lock",
		UsageText: "lockd lock NAME [flags] -- COMMAND [ARGUMENT...]\nlockd lock NAME [flags] -c STRING\n" +
			"lockd lock NAME [flags]",
		Description: lockHelp,
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "shared", Usage: "Acquire in shared (reader) mode"},
			&cli.IntFlag{Name: "slots", Usage: "Acquire one of `N` semaphore slots; all clients must use the same N"},
			&cli.IntFlag{Name: "take", Usage: "Acquire `N` slots instead of one", DefaultText: "1"},
			&cli.BoolFlag{Name: "all", Usage: "Acquire several locks atomically, with one token"},
			&cli.IntFlag{
				Name:  "for",
				Usage: "Return once acquired, and hold the lock until process `PID` exits; use $$ in a script",
			},
			&cli.DurationFlag{
				Name:  "at-least",
				Usage: "Keep the lock unavailable for at least `DURATION`, even if the command exits earlier",
			},
		}, slices.Concat(waitFlags(), holdFlags(), commandFlags())...),
		Action: p.rawAction(runLock),
	}
}

// waitFlags returns the flags that control queueing for a lock.
func waitFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "try", Aliases: []string{"n"}, Usage: "Fail immediately if the lock is not available"},
		&cli.DurationFlag{
			Name:        "wait",
			Aliases:     []string{"w"},
			Usage:       "Wait at most `DURATION` for the lock",
			DefaultText: "forever",
		},
		&cli.IntFlag{Name: "priority", Usage: "Queue `PRIORITY`, 0-100; higher goes first", DefaultText: "0"},
		&cli.IntFlag{
			Name:    "conflict-exit-code",
			Aliases: []string{"E"},
			Value:   exit.NotAcquired,
			Usage:   "Exit `CODE` if the lock is not acquired",
		},
	}
}

// holdFlags returns the flags that configure a session and its hold.
func holdFlags() []cli.Flag {
	return []cli.Flag{
		&cli.DurationFlag{
			Name:  "ttl",
			Value: client.DefaultTTL,
			Usage: "Session TTL: free the lock `DURATION` after the last keepalive",
		},
		&cli.DurationFlag{Name: "grace", Usage: "Free the lock `DURATION` after a disconnect", DefaultText: "the TTL"},
		&cli.DurationFlag{Name: "lock-delay", Usage: "Keep the lock unavailable for `DURATION` if the session expires"},
		&cli.StringFlag{Name: "value", Usage: "Attach `TEXT` to the hold, visible to other clients"},
	}
}

// commandFlags returns the flags that control how a command is run.
func commandFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "command", Aliases: []string{"c"}, Usage: "Run `STRING` with /bin/sh -c"},
		&cli.BoolFlag{
			Name:  "until-last",
			Usage: "Hold the lock until the command's descendants have exited too, like flock(1)",
		},
		&cli.DurationFlag{
			Name: "stop-time", Usage: "Maximum `DURATION` between SIGTERM and SIGKILL when the lock is lost",
			DefaultText: "5s, at most a third of --ttl or --grace",
		},
	}
}

func runLock(ctx context.Context, c *cmdContext) error {
	req, err := c.parseLockRequest()
	if err != nil {
		return err
	}
	if req.pid != 0 {
		return lockForProcess(ctx, c, req)
	}
	return c.holdLock(ctx, req)
}

func (c *cmdContext) holdLock(ctx context.Context, req *lockRequest) error {
	return c.withSession(ctx, req,
		func(ctx context.Context, cl *client.Client, s *client.Session, sigs *supervise.Signals) error {
			return c.holdOnce(ctx, req, cl, s, sigs)
		})
}

// holdOnce acquires the lock, runs the command if there is one, and releases the lock.
func (c *cmdContext) holdOnce(
	ctx context.Context,
	req *lockRequest,
	cl *client.Client,
	s *client.Session,
	sigs *supervise.Signals,
) error {
	stops := supervise.NewStopRequests()
	var l *client.Lock
	err := c.acquire(ctx, req, s, sigs, func(ctx context.Context, options []client.Option) (err error) {
		l, err = req.send(ctx, cl, append(options, stops.OnBreak()))
		return err
	})
	if l != nil {
		defer c.unlock(ctx, req, l)
	}
	if err != nil {
		return err // includes a signal that arrived together with the grant
	}
	c.Verbosef("acquired %s, token %d%s", apitypes.QuoteList(req.names), l.Token(), previousHoldWarning(l.Previous()))
	if req.yieldAfter > 0 {
		defer stops.OnYield(ctx, l, req.yieldAfter, req.stopTime)()
	}
	if req.pid != 0 {
		return c.holdForProcess(req, l, sigs, stops)
	}
	if len(req.argv) == 0 {
		return c.holdUntilStopped(ctx, sigs, l, stops)
	}
	return c.superviseCommand(req, l, sigs, stops)
}

// withSession starts catching signals, opens a session and calls f.
func (c *cmdContext) withSession(
	ctx context.Context,
	req *lockRequest,
	f func(context.Context, *client.Client, *client.Session, *supervise.Signals) error,
) error {
	sigs := supervise.CatchSignals(supervise.ForwardedSignals()...)
	defer sigs.Stop()
	t, ctx := c.startTracing(ctx)
	defer t.stop(ctx)
	cl, err := c.connect(func(cfg *client.Config) {
		cfg.TTL, cfg.Grace = req.ttl, req.grace
		cfg.TracerProvider, cfg.MeterProvider = t.TracerProvider, t.MeterProvider
	})
	if err != nil {
		return err
	}
	s, err := c.openSession(ctx, sigs, cl)
	c.startWaitReport = func() (stop func()) {
		return c.reportWait(ctx, func(ctx context.Context) (client.Explanation, error) {
			return cl.Explain(ctx, req.names[0], append(slices.Clone(req.options), client.InSession(s))...)
		})
	}
	if err == nil {
		err = checkStillHeld(ctx, cl, req, f(ctx, cl, s, sigs))
	}
	return errors.Join(err, c.disconnect(ctx, cl))
}

// openSession opens a session within --timeout. The separate timeout distinguishes an unavailable
// cluster from a lock that is held.
func (c *cmdContext) openSession(
	ctx context.Context,
	sigs *supervise.Signals,
	cl *client.Client,
) (*client.Session, error) {
	waitCtx, release := sigs.Context(ctx)
	openCtx, cancel := context.WithTimeout(waitCtx, c.timeout())
	s, err := cl.NewSession(openCtx, client.SessionConfig{})
	cancel()
	release()
	if sigErr := supervise.SignalCause(waitCtx); sigErr != nil {
		return nil, sigErr
	}
	return s, err
}

// acquire requests a lock or lease with send until it is granted, --wait has passed or a signal
// arrives. If a signal arrives together with the grant, it returns the signal's error.
func (c *cmdContext) acquire(
	ctx context.Context, req *lockRequest, s *client.Session, sigs *supervise.Signals,
	send func(context.Context, []client.Option) error,
) error {
	waitCtx, release := sigs.Context(ctx)
	reqCtx, cancel := req.withWaitTimeout(waitCtx)
	err := c.requestLock(reqCtx, req, s, send)
	timedOut := errors.Is(context.Cause(reqCtx), client.ErrNotAcquired)
	cancel()
	release()
	if sigErr := supervise.SignalCause(waitCtx); sigErr != nil {
		return sigErr
	}
	if _, deadlock := errors.AsType[*exit.Error](err); err == nil || deadlock {
		return err
	}
	if timedOut || errors.Is(err, client.ErrNotAcquired) {
		return c.notAcquired(req)
	}
	return err
}

// send requests the lock.
func (req *lockRequest) send(ctx context.Context, cl *client.Client, options []client.Option) (*client.Lock, error) {
	switch {
	case req.try:
		return cl.TryLockAll(ctx, req.names, options...)
	case req.election:
		l, err := cl.Campaign(ctx, req.names[0], req.value, options...)
		if err != nil {
			return nil, err
		}
		return l.Lock, nil
	default:
		return cl.LockAll(ctx, req.names, options...)
	}
}

// withWaitTimeout also limits the wait by the local clock, because cluster time stops without a
// leader.
func (req *lockRequest) withWaitTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if req.wait <= 0 {
		return context.WithCancel(ctx)
	}
	const responseMargin = time.Second // allowance for the cluster's own timeout response
	return context.WithTimeoutCause(ctx, req.wait+responseMargin, client.ErrNotAcquired)
}

func (c *cmdContext) notAcquired(req *lockRequest) error {
	if c.Quiet {
		return &exit.Error{Code: req.conflictCode} // cron emails any output
	}
	reason := "held by another client"
	if req.wait > 0 {
		reason = fmt.Sprintf("timed out after %v", req.wait)
	}
	return &exit.Error{
		Code: req.conflictCode, Err: heldError(apitypes.QuoteList(req.names) + " not acquired: " + reason),
		Hint: "list the holders with: lockd show " + req.names[0],
	}
}

// holdUntilStopped prints the grant and holds the lock until it is lost, or until a signal or a
// stop request arrives.
func (c *cmdContext) holdUntilStopped(
	ctx context.Context,
	sigs *supervise.Signals,
	l *client.Lock,
	stops supervise.StopRequests,
) error {
	if err := c.printGrant(l); err != nil {
		return err
	}
	waitCtx, release := sigs.Context(ctx)
	var cause error
	select {
	case <-waitCtx.Done():
	case r := <-stops:
		cause = r.Cause
	case <-l.Context().Done():
		cause = context.Cause(l.Context())
	}
	release()
	if cause == nil || supervise.SignalCause(waitCtx) != nil {
		return nil //nolint:nilerr // a signal is the normal way to end
	}
	return &exit.Error{
		Code:     exit.LockLost,
		LockLost: true,
		Err:      fmt.Errorf("%s: %w", apitypes.QuoteList(l.Names()), cause),
	}
}

// unlock releases l. If the cluster does not respond, the lock is freed when the session ends.
func (c *cmdContext) unlock(ctx context.Context, req *lockRequest, l *client.Lock) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	lost := l.Err() != nil
	err := l.Unlock(ctx)
	c.releaseTimedOut = ctx.Err() != nil
	if err != nil && !lost && !errors.Is(err, client.ErrLockLost) {
		c.Infof("the cluster did not confirm the release; %s stays locked until the session expires",
			apitypes.QuoteList(req.names))
	}
}

// grantView is the output of "lockd lock" without a command.
type grantView struct {
	Names      []string `json:"names"`
	Token      uint64   `json:"token"`
	Session    string   `json:"session"`
	ValidUntil string   `json:"valid_until"`
	Behind     int      `json:"behind"`
	Previous   string   `json:"previous"`
	Slot       *int     `json:"slot,omitempty"`
}

func (c *cmdContext) printGrant(l *client.Lock) error {
	g := grantView{
		Names:      l.Names(),
		Token:      l.Token(),
		Session:    l.Session().ID().String(),
		ValidUntil: apitypes.FormatTime(l.ValidUntil()),
		Behind:     l.Behind(),
		Previous:   l.Previous().How.String(),
	}
	if c.flags.IsSet("slots") {
		if n := l.Slot(); n >= 0 {
			g.Slot = &n
		}
	}
	if c.JSON {
		return c.PrintJSON(g)
	}
	_, err := fmt.Fprintf(c.Stdout, "token    %d\nsession  %s\nname     %s\n",
		g.Token, g.Session, strings.Join(g.Names, "\n         "))
	c.Infof("lock acquired; press Ctrl-C or send SIGTERM to release it")
	return err
}

// previousHoldWarning returns a message suffix if the previous hold expired or was broken, and ""
// otherwise.
func previousHoldWarning(p client.Previous) string {
	if p.How == client.EndExpired || p.How == client.EndBroken {
		return fmt.Sprintf("; the previous hold (token %d, %s) may have left work unfinished", p.Token, p.How)
	}
	return ""
}

// superviseCommand runs the command under the lock and returns its exit code as an *exit.Error.
func (c *cmdContext) superviseCommand(
	req *lockRequest,
	l *client.Lock,
	sigs *supervise.Signals,
	stops supervise.StopRequests,
) error {
	s := &supervise.Supervisor{
		Hold:      l,
		Stops:     stops,
		Signals:   sigs,
		StopTime:  req.stopTime,
		UntilLast: c.flags.Bool("until-last"),
		Logf:      c.Infof,
	}
	if req.election {
		// An error only means that no other candidate is waiting.
		s.OnTerminate = func() { go func() { _ = l.Nominate(l.Context(), client.Waiter{}) }() }
	}
	result, err := s.Run(req.path, req.argv, c.commandEnv(l.Context(), req, l))
	c.terminating = s.Terminating()
	switch {
	case err != nil:
		return err
	case result.Lost == nil:
		return &exit.Error{Code: result.Code}
	case req.election:
		return &exit.Error{
			Code:     exit.LockLost,
			LockLost: true,
			Err:      fmt.Errorf("lost leadership of %q: %w", req.names[0], result.Lost),
		}
	}
	err = fmt.Errorf("lost %s while %s was running: %w", apitypes.QuoteList(req.names), req.argv[0], result.Lost)
	return &exit.Error{Code: exit.LockLost, LockLost: true, Err: err}
}
