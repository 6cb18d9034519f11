package check

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/internal/test/prereq"
)

// Command returns a command that runs a program found in PATH. If the program is missing, Command
// skips the test, or fails it if CI=true.
func Command(t testing.TB, program string, args ...string) *exec.Cmd {
	t.Helper()
	prereq.Programs(t, program)
	return exec.CommandContext(t.Context(), program, args...)
}

// Output runs cmd and returns its standard output. On failure, the error includes both standard
// output and standard error.
func Output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s%s", cmd.Args, err, out, &stderr)
	}
	return string(out), err
}

// Run runs a program as described for Command and returns its standard output. It fails the test if
// the program fails.
func Run(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := Output(Command(t, program, args...))
	OK(t, err)
	return out
}

// OK fails the test immediately if err is not nil.
func OK(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Read returns the contents of file. It fails the test on error.
func Read(t testing.TB, file string) string {
	t.Helper()
	data, err := os.ReadFile(file)
	OK(t, err)
	return string(data)
}

// Generated verifies that the contents of file equal text. With REWRITE=1, it updates the file
// first.
func Generated(t testing.TB, file, text string) {
	t.Helper()
	if docgen.Rewrite() {
		OK(t, os.WriteFile(file, []byte(text), 0o644))
	}
	if diff := cmp.Diff(Read(t, file), text); diff != "" {
		t.Errorf("%s is out of date; run the test with REWRITE=1:\n%s", file, diff)
	}
}
