//go:build !windows

package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/platform/proctree"
)

// systemShell is a variable so that tests can simulate a system without a shell.
var systemShell = "/bin/sh"

// nonShells are the login shells of accounts that must not log in. None of them runs a script.
var nonShells = []string{"nologin", "false", "true", "git-shell"}

// ShellCommand returns the arguments that run script in the user's shell, as flock(1) does. If
// $SHELL is unset or unusable, they run it in the system shell or, if there is none, directly.
func ShellCommand(script string) []string {
	shell := os.Getenv("SHELL")
	if isExecutable(shell) && !slices.Contains(nonShells, filepath.Base(shell)) {
		return []string{shell, "-c", script}
	}
	if words, err := splitWords(script); err == nil && !isExecutable(systemShell) {
		return words
	}
	return []string{systemShell, "-c", script}
}

// CheckCommand returns the arguments that run script in the system shell or, if there is none,
// directly. It returns an error if the script can never work.
func CheckCommand(ctx context.Context, script string) ([]string, error) {
	words, err := splitWords(script)
	if !isExecutable(systemShell) {
		if err != nil {
			return nil, fmt.Errorf("%w, and %s is missing", err, systemShell)
		}
		return words, checkProgram(words[0])
	}
	argv := []string{systemShell, "-c", script}
	switch {
	case err != nil:
		if output, err := exec.CommandContext(ctx, systemShell, "-n", "-c", script).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(string(output)))
		}
	case strings.Contains(words[0], "/"):
		return argv, checkProgram(words[0])
	case exec.CommandContext(ctx, systemShell, "-c", `command -v "$0"`, words[0]).Run() != nil: // finds builtins too
		return nil, errors.New(words[0] + ": command not found")
	}
	return argv, nil
}

// checkProgram returns an error if a program or its interpreter is missing.
func checkProgram(name string) error {
	path, err := LookPath(name)
	if err != nil {
		return err
	}
	interpreter := ReadInterpreter(path)
	if interpreter == "" && proctree.IsText(path) {
		interpreter = systemShell
	}
	if interpreter != "" && !isExecutable(interpreter) {
		return fmt.Errorf("%s: interpreter %q not found", name, interpreter)
	}
	return nil
}

func isExecutable(name string) bool {
	_, err := exec.LookPath(name)
	return err == nil
}

// splitWords returns the words of a script that consists of one program and its arguments, which
// may be quoted. It returns an error for any syntax that only a shell can evaluate, except that a
// "?" stays literal, as in a URL.
func splitWords(script string) ([]string, error) {
	var words []string
	var word strings.Builder
	var quote rune // the open quote, or 0
	isInWord := false
	for _, r := range strings.TrimSpace(script) + " " {
		switch {
		case r == quote:
			quote = 0
		case quote == '\'', quote == '"' && !strings.ContainsRune("$`\\", r):
			word.WriteRune(r)
		case r == '\'', r == '"':
			quote, isInWord = r, true
		case r == ' ', r == '\t':
			if isInWord {
				words = append(words, word.String())
			}
			word.Reset()
			isInWord = false
		case strings.ContainsRune("|&;<>()$`\\*\n", r), !isInWord && strings.ContainsRune("#~", r),
			len(words) == 0 && strings.ContainsRune("=!{", r):
			return nil, fmt.Errorf("%q requires a shell", r)
		default:
			word.WriteRune(r)
			isInWord = true
		}
	}
	if quote != 0 {
		return nil, errors.New("a quote is not closed")
	}
	if len(words) == 0 {
		return nil, errors.New("the command is empty")
	}
	return words, nil
}
