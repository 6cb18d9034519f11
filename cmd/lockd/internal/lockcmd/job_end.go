package lockcmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// This file maps the ends of a job's run to exit codes and messages. With --every, "lockd lock"
// exits with 0 only if the period has succeeded, and prints the cause of every other end.

// missedProblems maps the codes of client.ErrMissed to their messages.
var missedProblems = map[wire.Code]*diagnose.Problem{
	wire.RunFailed:     diagnose.RunFailed,
	wire.RunBlocked:    diagnose.RunBlocked,
	wire.RunUnfinished: diagnose.RunUnfinished,
	wire.PeriodOver:    diagnose.PeriodOver,
	wire.ClockAhead:    diagnose.ClockAhead,
	wire.JobTableFull:  diagnose.JobTableFull,
}

// jobError returns p as an error about the job of req.
func jobError(req *lockRequest, p *diagnose.Problem) *exit.Error {
	name := req.names[0]
	return &exit.Error{
		Code: p.Code,
		Err:  fmt.Errorf(p.Format, fmt.Sprintf("%q", name)),
		Hint: strings.ReplaceAll(p.Remedy, "NAME", textvalue.ShellQuote(name)),
	}
}

// missedError returns the error for a run that was not granted although its period has not
// succeeded. Neither --quiet nor -E 0 can hide it.
func (c *runner) missedError(req *lockRequest, cause error) error {
	var code wire.Code
	var holder string
	if e, ok := errors.AsType[*client.Error](cause); ok {
		code, holder = wire.Code(e.Code), e.Holder
	}
	problem := cmp.Or(missedProblems[code], diagnose.StandbyTimedOut)
	if code == wire.RunFailed && req.isStandby() && !c.Flags.IsSet("attempts") {
		problem = diagnose.RetryDelayed
	}
	err := jobError(req, problem)
	err.Code = cmp.Or(req.wait.conflictExitCode, exit.NotAcquired)
	if holder != "" {
		err.Err = fmt.Errorf("%w (held by %q)", err.Err, holder)
	}
	return err
}

// skippedError returns the result of a request whose period has already succeeded.
func (c *runner) skippedError(req *lockRequest) error {
	message := fmt.Sprintf("%q skipped: another run has succeeded in this period", req.names[0])
	hint := "to repeat it, first run: lockd jobs forget " + textvalue.ShellQuote(req.names[0])
	switch {
	case !req.period.isSet() && c.Quiet:
		return &exit.Error{Code: req.wait.conflictExitCode}
	case !req.period.isSet():
		return &exit.Error{Code: req.wait.conflictExitCode, Err: errors.New(message), Hint: hint}
	}
	c.Noticef("%s; %s", message, hint)
	if c.IsOneOf("lease") { // after the exit code 0, the script would do the work without a lease
		return &exit.Error{Code: exit.Skipped}
	}
	return &exit.Error{Code: 0}
}

// commandError returns the result of a command that has ended while the lock was held.
func commandError(req *lockRequest, r supervise.Result) error {
	if !req.period.isSet() || r.Succeeded() {
		return &exit.Error{Code: r.Code}
	}
	name := req.names[0]
	end := fmt.Sprintf("has failed: %s exited with %d", req.programName(), r.Code)
	if commandResult(r).Outcome == client.OutcomeInterrupted {
		end = fmt.Sprintf("was interrupted: %s exited with %d after a signal", req.programName(), r.Code)
	}
	return &exit.Error{
		Code: cmp.Or(r.Code, exit.Failure),
		Err:  fmt.Errorf("%q %s; check for a retry with: lockd why %s", name, end, textvalue.ShellQuote(name)),
	}
}

// explainSignal adds a message if err is the signal that has stopped a standby with a schedule. It
// returns any other error unchanged.
func explainSignal(req *lockRequest, err error) error {
	sigErr, ok := errors.AsType[*exit.SignalError](err)
	if !ok || !req.period.isSet() {
		return err
	}
	code, _ := exit.Status(sigErr)
	return &exit.Error{
		Code: code,
		Err:  fmt.Errorf("%q did not run: a signal ended the wait: %s", req.names[0], err.Error()),
		Hint: "check whether another host has run it with: lockd why " + textvalue.ShellQuote(req.names[0]),
	}
}
