package main

import (
	"os"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
)

func TestMain(m *testing.M) {
	clitest.RunAsProgram(main)
	clitest.Isolate()
	os.Exit(m.Run())
}

// runInProcess runs lockd in the test process.
func runInProcess(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var outBuf, errBuf clitest.SyncBuffer
	code = newProgram(os.Stdin, &outBuf, &errBuf).Run(t.Context(), args)
	return outBuf.String(), errBuf.String(), code
}
