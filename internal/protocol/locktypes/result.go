package locktypes

// Outcome is how the work under a hold ended.
type Outcome uint8

// Outcomes. The numeric values are stored and must never change.
const (
	NoOutcome   Outcome = 0 // the holder reported no outcome
	Succeeded   Outcome = 1 // the work was completed
	Failed      Outcome = 2 // the work ended with an error
	Interrupted Outcome = 3 // the work was stopped, or its holder lost the lock
)

// String returns the name of the outcome.
func (o Outcome) String() string {
	return enumName(int(o), "unknown", "succeeded", "failed", "interrupted")
}

// Unfinished reports whether the outcome is Failed or Interrupted.
func (o Outcome) Unfinished() bool { return o == Failed || o == Interrupted }

// MoreSevere reports whether o poses a greater risk to the next holder than other. An unknown
// outcome is more severe than a success.
func (o Outcome) MoreSevere(other Outcome) bool {
	return o != other && (other == Succeeded || (o != Succeeded && o > other))
}

// MaxMessageLen is the maximum length of WorkResult.Message in bytes.
const MaxMessageLen = 256

// WorkResult is a holder's report on the work under a hold.
type WorkResult struct {
	Outcome     Outcome // 0: unknown, 1: succeeded, 2: failed, 3: interrupted
	HasExitCode bool    // true if the holder reported an exit code
	ExitCode    uint32  // exit code of the work
	Message     string  `wire:"256"` // text from the holder; always empty in a grant
}

// After returns the result of a hold that ended for the given reason. A hold that was lost before
// its holder reported an outcome counts as interrupted.
func (r WorkResult) After(reason EndReason) WorkResult {
	if r.Outcome == NoOutcome && (reason == Expired || reason == Broken || reason == Forgotten) {
		r.Outcome = Interrupted
	}
	return r
}
