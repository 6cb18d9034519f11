package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// The codes the program ends with, besides those of a command it ran.
const (
	exitFailure       = apitypes.ExitFailure
	exitUsage         = apitypes.ExitUsage
	exitUnavailable   = apitypes.ExitUnavailable
	exitNotAcquired   = apitypes.ExitNotAcquired
	exitLost          = apitypes.ExitLost
	exitDenied        = apitypes.ExitDenied
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128 // and the signal's number
)

// usageError says that the words of the command line make no sense.
type usageError struct {
	text string
	path []string // of the command, for the hint
}

func (e *usageError) Error() string { return e.text }

func (e *usageError) hint() string {
	return "see: " + strings.Join(append([]string{"lockd help"}, e.path...), " ")
}

// failure is an error with what it means for the end of the program.
type failure struct {
	code int
	err  error  // nil: nothing is to be said
	hint string // what to do next; empty: what the error itself suggests
	of   *trouble
	lost bool // the lock was lost; code does not imply that, because -E and commands can use any code
}

func (f *failure) Error() string {
	if f.err == nil {
		return fmt.Sprintf("exit code %d", f.code)
	}
	return f.err.Error()
}

func (f *failure) Unwrap() error { return f.err }

// verdict returns the exit code of an error, and the hint for it.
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
	if f, decided := errors.AsType[*failure](err); decided { // also for 0: a command's own, or that of -E
		code, hint = f.code, orElse(f.hint, hint)
	}
	return code, hint
}

// complain tells people what went wrong and what to do next, and returns the exit code.
func (p *program) complain(err error) int {
	code, hint := verdict(err)
	_, signalled := errors.AsType[*signalError](err)
	if f, ok := errors.AsType[*failure](err); err == nil || signalled || ok && f.err == nil {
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
		lines[i] = plain(lines[i]) // what a node says may quote other people's text
	}
	fmt.Fprintln(p.err, label+strings.Join(lines, "\n       "))
	return code
}

// colored reports whether w is a terminal whose user has nothing against colors.
func (p *program) colored(w io.Writer) bool {
	return os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && isTerminal(w)
}
