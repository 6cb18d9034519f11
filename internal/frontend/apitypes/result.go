package apitypes

import (
	"errors"
	"fmt"
	"strings"

	client "github.com/lockd/lockd/client/go"
)

// Result is the JSON form of [client.Result]. It is empty if the outcome is unknown.
type Result struct {
	Outcome  string  `json:"outcome,omitempty"`
	ExitCode *uint32 `json:"exit_code,omitempty"`
	Message  string  `json:"message,omitempty"`
}

// NewResult converts a result to its JSON type.
func NewResult(r client.Result) (out Result) {
	if r.Outcome != client.OutcomeUnknown {
		out.Outcome, out.Message = r.Outcome.String(), r.Message
	}
	if r.HasExitCode {
		out.ExitCode = &r.ExitCode
	}
	return out
}

// DescribeResult returns a phrase such as "failed, exit code 3", without the message.
func DescribeResult(r client.Result) string {
	if !r.HasExitCode || (r.Outcome == client.OutcomeSucceeded && r.ExitCode == 0) {
		return r.Outcome.String()
	}
	return fmt.Sprintf("%s, exit code %d", r.Outcome, r.ExitCode)
}

// PreviousResult is the JSON form of the result of the hold before a grant.
type PreviousResult struct {
	PreviousOutcome  string  `json:"previous_outcome,omitempty"`
	PreviousExitCode *uint32 `json:"previous_exit_code,omitempty"`
}

// NewPreviousResult converts the result of a previous hold to its JSON type.
func NewPreviousResult(r client.Result) PreviousResult {
	out := NewResult(r)
	return PreviousResult{out.Outcome, out.ExitCode}
}

// ParseOutcome parses the name of an outcome that a holder can report.
func ParseOutcome(name string) (client.Outcome, error) {
	for outcome := client.OutcomeSucceeded; outcome <= client.OutcomeInterrupted; outcome++ {
		if strings.EqualFold(strings.TrimSpace(name), outcome.String()) {
			return outcome, nil
		}
	}
	return 0, fmt.Errorf("unknown outcome %q (use succeeded, failed or interrupted)", name)
}

// ParseOutcomes parses a comma-separated list of outcomes.
func ParseOutcomes(list string) (outcomes []client.Outcome, err error) {
	for name := range strings.SplitSeq(list, ",") {
		outcome, err := ParseOutcome(name)
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, outcome)
	}
	return outcomes, nil
}

// ParseResult returns the result that a user has specified for a release. Without an outcome, the
// exit code determines it. If all arguments are zero, so is the result.
func ParseResult(outcome string, exitCode *int64, message string) (r client.Result, err error) {
	if exitCode != nil {
		if *exitCode < 0 || *exitCode > 1<<32-1 {
			return r, fmt.Errorf("exit code %d is not between 0 and %d", *exitCode, uint32(1<<32-1))
		}
		r = client.Result{Outcome: client.OutcomeFailed, HasExitCode: true, ExitCode: uint32(*exitCode)}
		if *exitCode == 0 {
			r.Outcome = client.OutcomeSucceeded
		}
	}
	if outcome != "" {
		r.Outcome, err = ParseOutcome(outcome)
	}
	r.Message = message
	if err == nil && message != "" && r.Outcome == client.OutcomeUnknown {
		err = errors.New("a message requires an outcome or an exit code")
	}
	return r, err
}
