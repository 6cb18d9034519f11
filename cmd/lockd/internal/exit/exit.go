package exit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// Exit codes of lockd. The lock and elect commands can also return the code of the command they
// ran.
const (
	Failure       = apitypes.ExitFailure
	Usage         = apitypes.ExitUsage
	Unavailable   = apitypes.ExitUnavailable
	NotAcquired   = apitypes.ExitNotAcquired
	LockLost      = apitypes.ExitLost
	Denied        = apitypes.ExitDenied
	Skipped       = 79 // no lease was acquired, because the job's period has succeeded
	NotExecutable = 126
	NotFound      = 127
	SignalBase    = 128 // plus the signal number
)

// A UsageError reports an invalid command line.
type UsageError struct {
	Message string
	Command []string // subcommand names, for the hint
}

func (e *UsageError) Error() string { return e.Message }

// Hint returns a message that refers the user to the help of the command.
func (e *UsageError) Hint() string {
	return "see: " + strings.Join(append([]string{"lockd help"}, e.Command...), " ")
}

// An Error is an error with an explicit exit code.
type Error struct {
	Code int
	Err  error  // nil to exit without a message
	Hint string // suggested remedy; if empty, it is derived from Err
	// LockLost reports that the lock was lost. Code alone cannot indicate this, because
	// --conflict-exit-code and the child command can produce any code.
	LockLost bool
}

func (e *Error) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// Status returns the exit code for err and a hint for the user, which may be empty.
func Status(err error) (code int, hint string) {
	if err == nil {
		return 0, ""
	}
	if usage, ok := errors.AsType[*UsageError](err); ok {
		return Usage, usage.Hint()
	}
	if s, ok := errors.AsType[*SignalError](err); ok {
		return SignalBase + int(s.Signal), ""
	}
	info := apitypes.LookupError(err)
	code, hint = info.ExitCode, info.Remedy
	// An explicit exit code takes precedence even if it is 0, as the code of the child command or
	// --conflict-exit-code can be.
	if e, ok := errors.AsType[*Error](err); ok {
		code, hint = e.Code, cmp.Or(e.Hint, hint)
	}
	return code, hint
}

// Join combines several errors and removes duplicate messages and hints. It skips nil errors. The
// result has the first exit code that is not Unavailable, or Unavailable if there is no other code.
func Join(errs []error) error {
	var messages, hints []string
	joined := &Error{Code: Unavailable}
	for _, err := range errs {
		if err == nil {
			continue
		}
		code, hint := Status(err)
		if joined.Code == Unavailable {
			joined.Code = code
		}
		if text := strings.TrimPrefix(err.Error(), "lockd: "); !slices.Contains(messages, text) {
			messages = append(messages, text)
		}
		if hint != "" && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	joined.Err, joined.Hint = errors.New(strings.Join(messages, "\n")), strings.Join(hints, "\n")
	return joined
}

// A SignalError reports that a signal interrupted the program.
type SignalError struct{ Signal syscall.Signal }

func (e *SignalError) Error() string { return e.Signal.String() }
