package lockcmd

import (
	"errors"
	"fmt"
	"slices"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

// stoppedCodes are the exit codes of a command that was ended by SIGHUP, SIGINT, SIGQUIT, SIGKILL
// or SIGTERM.
var stoppedCodes = []int{129, 130, 131, 137, 143}

// commandResult returns the result of a supervised command.
func commandResult(r supervise.Result) client.Result {
	result := client.Result{Outcome: client.OutcomeFailed, HasExitCode: true, ExitCode: uint32(r.Code)}
	switch {
	case r.Succeeded():
		result.Outcome = client.OutcomeSucceeded
	case r.LossErr != nil, r.Signaled, slices.Contains(stoppedCodes, r.Code):
		result.Outcome = client.OutcomeInterrupted
	}
	if r.Code == 0 && r.Signaled && r.LossErr == nil { // the exit code would contradict the outcome
		result.Message = "stopped by a signal"
	}
	return result
}

// report sets the result that the release of l reports.
func (c *runner) report(l *client.Lock, result client.Result, stopCause error) {
	if stuck, ok := errors.AsType[supervise.StuckError](stopCause); ok {
		result.Message = stuck.Error()
	}
	c.succeeded = result.Outcome == client.OutcomeSucceeded
	_ = l.SetResult(result) // the outcome is valid
	c.forfeits = mustForfeit(stopCause)
}

// mustForfeit reports whether a hold must end as expired. A command that lockd has stopped for any
// reason but a break or a yield was stuck or about to lose its lock.
func mustForfeit(stopCause error) bool {
	return stopCause != nil && !errors.Is(stopCause, client.ErrBroken) && !errors.Is(stopCause, client.ErrYielded)
}

// previousHold is the part of a grant that describes the hold before it.
type previousHold interface {
	Previous() client.Previous
	PreviousResult() client.Result
}

// previousHoldWarning returns a message suffix if the work under the previous hold did not succeed,
// and "" otherwise.
func previousHoldWarning(grant previousHold) string {
	p, outcome := grant.Previous(), grant.PreviousResult().Outcome
	if !outcome.Unfinished() {
		return ""
	}
	cause := outcome.String()
	if p.How == client.EndExpired || p.How == client.EndBroken {
		cause = p.How.String()
	}
	return fmt.Sprintf("; the previous hold (token %d, %s) may have left work unfinished", p.Token, cause)
}

// previousHoldEnv returns the variables that describe the previous hold. All of them are always
// set, so that a nested command never inherits the values of an outer lock.
func previousHoldEnv(grant previousHold) []string {
	p, result := grant.Previous(), grant.PreviousResult()
	exitCode := ""
	if result.HasExitCode {
		exitCode = fmt.Sprint(result.ExitCode)
	}
	return []string{
		"LOCKD_PREVIOUS=" + p.How.String(),
		fmt.Sprintf("LOCKD_PREVIOUS_TOKEN=%d", p.Token),
		"LOCKD_PREVIOUS_OUTCOME=" + result.Outcome.String(),
		"LOCKD_PREVIOUS_EXIT_CODE=" + exitCode,
	}
}
