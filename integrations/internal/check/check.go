package check

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/test/docgen"
)

// Command prepares to run a program of the PATH. Without the program it skips the test, or fails it if CI=true.
func Command(t testing.TB, program string, args ...string) *exec.Cmd {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal(err)
		}
		t.Skipf("%s is not on the PATH", program)
	}
	return exec.CommandContext(t.Context(), program, args...)
}

// Output runs a command and returns its standard output. An error includes all that the command printed.
func Output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s%s", cmd.Args, err, out, &stderr)
	}
	return string(out), err
}

// Run runs a Command that must succeed, and returns its standard output.
func Run(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := Output(Command(t, program, args...))
	OK(t, err)
	return out
}

// OK ends the test if there is an error.
func OK(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Read returns the text of a file.
func Read(t testing.TB, file string) string {
	t.Helper()
	data, err := os.ReadFile(file)
	OK(t, err)
	return string(data)
}

// Generated requires that a file has the text, or writes it with REWRITE=1.
func Generated(t testing.TB, file, text string) {
	t.Helper()
	if docgen.Rewrite() {
		OK(t, os.WriteFile(file, []byte(text), 0o644))
	}
	if diff := cmp.Diff(Read(t, file), text); diff != "" {
		t.Errorf("%s is out of date; run the test with REWRITE=1:\n%s", file, diff)
	}
}
