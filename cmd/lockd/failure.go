package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// Exit codes of lockd. The lock and elect commands can also return the code of the command they
// ran.
const (
	exitFailure       = apitypes.ExitFailure
	exitUsage         = apitypes.ExitUsage
	exitUnavailable   = apitypes.ExitUnavailable
	exitNotAcquired   = apitypes.ExitNotAcquired
	exitLost          = apitypes.ExitLost
	exitDenied        = apitypes.ExitDenied
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128 // plus the signal number
)

// A UsageError reports an invalid command line.
type usageError struct {
	text string
	path []string // subcommand names, for the hint
}

func (e *usageError) Error() string { return e.text }

func (e *usageError) hint() string {
	return "see: " + strings.Join(append([]string{"lockd help"}, e.path...), " ")
}

// An Error is an error with an explicit exit code.
type failure struct {
	code int
	err  error  // nil to exit without a message
	hint string // suggested remedy; if empty, it is derived from Err
	of   *trouble
	// LockLost reports that the lock was lost. Code does not imply this, because -E and commands
	// can use any code.
	lost bool
}

func (f *failure) Error() string {
	if f.err == nil {
		return fmt.Sprintf("exit code %d", f.code)
	}
	return f.err.Error()
}

func (f *failure) Unwrap() error { return f.err }

// Status returns the exit code for err and a hint for the user, which may be empty.
func verdict(err error) (code int, hint string) {
	if err == nil {
		return 0, ""
	}
	if usage, ok := errors.AsType[*usageError](err); ok {
		return exitUsage, usage.hint()
	}
	if s, ok := errors.AsType[*signalError](err); ok {
		return exitSignal + int(s.signal), ""
	}
	code = exitFailure
	for _, t := range toldTroubles {
		if errors.Is(err, t.err) {
			code, hint = t.code, t.remedy
			break
		}
	}
	// The code may be 0, from a command or from -E.
	if f, ok := errors.AsType[*failure](err); ok {
		code, hint = f.code, orElse(f.hint, hint)
	}
	return code, hint
}

// reportError prints err and its hint to standard error, and returns the exit code.
func (p *program) reportError(err error) int {
	code, hint := verdict(err)
	_, signaled := errors.AsType[*signalError](err)
	if f, ok := errors.AsType[*failure](err); err == nil || signaled || ok && f.err == nil {
		return code
	}
	label := "lockd: "
	if p.colored(p.err) {
		label = "\x1b[1;31mlockd:\x1b[0m "
	}
	text := strings.TrimPrefix(err.Error(), "lockd: ")
	if hint != "" {
		text += "\n" + hint
	}
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = plain(lines[i]) // errors from a node may quote untrusted text
	}
	fmt.Fprintln(p.err, label+strings.Join(lines, "\n       "))
	return code
}

// UseColor reports whether w is a terminal and the environment permits color.
func (p *program) colored(w io.Writer) bool {
	return os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && isTerminal(w)
}
