package main

import (
	"bytes"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// asProgram, in the environment, makes the test binary be the program itself, so that tests run it as a process.
const asProgram = "LOCKD_TEST_AS_PROGRAM"

// ours are variables of the tests themselves.
var ours = []string{"LOCKD_SEEDS", "LOCKD_SEED", "LOCKD_FORMING"}

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" || os.Getenv("LOCKD_KEEPER") != "" {
		_ = os.Unsetenv(asProgram) // not for the children
		main()
		return
	}
	for _, v := range os.Environ() { // what the tester's own cluster needs is not for the tests
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "LOCKD_") && !slices.Contains(ours, name) {
			_ = os.Unsetenv(name)
		}
	}
	// Under nohup, or behind & in a script, the tests' commands would inherit these signals as ignored. Caught ones are not inherited.
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	os.Exit(m.Run())
}

// runHere runs the program in this process.
func runHere(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	p := newProgram(os.Stdin, &out, &errs)
	code = p.run(t.Context(), args)
	return out.String(), errs.String(), code
}
