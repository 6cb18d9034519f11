package lockview

import (
	"fmt"
	"slices"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
)

// DescribePreviousHold refers to the history if a hold was lost or its work did not succeed.
// Otherwise it returns "".
func DescribePreviousHold(name string, how client.EndReason, r client.Result) string {
	var text string
	switch {
	case r.Outcome == client.OutcomeFailed:
		text = "The previous run failed"
	case how == client.EndExpired && r.Message != "": // the holder gave the lock up, as after a time limit
		return fmt.Sprintf("The previous run was interrupted: %q", r.Message) + referToHistory(name)
	case how == client.EndExpired:
		text = "The previous hold expired"
	case how == client.EndBroken:
		text = "The previous hold was broken"
	case r.Outcome == client.OutcomeInterrupted:
		text = "The previous run was interrupted"
	default:
		return ""
	}
	if r.Outcome == client.OutcomeInterrupted && (how == client.EndExpired || how == client.EndBroken) {
		text += ", so its run was interrupted"
	}
	if r.Outcome.Unfinished() && r.HasExitCode {
		text += fmt.Sprintf(" (exit code %d)", r.ExitCode)
	}
	return text + referToHistory(name)
}

func referToHistory(name string) string {
	return ". For details, run:\n  " + output.Sanitize(output.FormatCommand("history", name))
}

// DescribeUnfinishedRun is like DescribePreviousHold, for a lock that is in use. It returns "" if
// the last run is still listed as a holder, because that holder's details include its outcome.
func DescribeUnfinishedRun(l client.LockInfo) string {
	isListed := slices.ContainsFunc(l.Holders, func(h client.Holder) bool { return h.Token == l.Last.Token })
	if isListed || !l.LastResult.Outcome.Unfinished() {
		return ""
	}
	return DescribePreviousHold(l.Name, l.Last.How, l.LastResult)
}
