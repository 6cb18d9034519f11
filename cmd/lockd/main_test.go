package main

import (
	"flag"
	"io"
	"os"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
)

// originalEnv contains the LOCKD_ variables that TestMain has removed. Some configure the tests.
var originalEnv map[string]string

func TestMain(m *testing.M) {
	clitest.RunAsProgram(main)
	originalEnv = clitest.Isolate()
	os.Exit(m.Run())
}

// runInProcess runs lockd in the test process.
func runInProcess(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var outBuf, errBuf clitest.SyncBuffer
	code = newProgram(os.Stdin, &outBuf, &errBuf).Run(t.Context(), args)
	return outBuf.String(), errBuf.String(), code
}

// runAgainst is like runInProcess, with an endpoint. It takes a tenth of the CPU time of a
// subprocess.
func runAgainst(t *testing.T, endpoint string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return runInProcess(t, append([]string{"-e", endpoint}, args...)...)
}

// newTestContext returns the context of a command with the given flags, which may be nil.
func newTestContext(stdout, stderr io.Writer, flags *flag.FlagSet) *cmdContext {
	c := &command.Context{Program: newProgram(nil, stdout, stderr), Flags: cli.NewContext(nil, flags, nil)}
	return &cmdContext{Context: c}
}
