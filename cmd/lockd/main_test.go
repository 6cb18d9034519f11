package main

import (
	"bytes"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// envRunMain is the environment variable that makes the test binary run main, so that tests can
// start lockd as a subprocess.
const envRunMain = "LOCKD_TEST_AS_PROGRAM"

// originalEnv contains the LOCKD_ variables that TestMain has removed. Some configure the tests.
var originalEnv = map[string]string{}

func TestMain(m *testing.M) {
	if os.Getenv(envRunMain) != "" || os.Getenv("LOCKD_KEEPER") != "" {
		_ = os.Unsetenv(envRunMain) // child processes must not inherit it
		main()
		return
	}
	// Isolate the tests from the developer's own lockd settings.
	for _, v := range os.Environ() {
		if name, value, _ := strings.Cut(v, "="); strings.HasPrefix(name, "LOCKD_") {
			originalEnv[name] = value
			_ = os.Unsetenv(name)
		}
	}
	// Under nohup or in the background of a script, these signals are ignored, and subprocesses
	// would inherit that. Installing a handler makes subprocesses start with the default action.
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	os.Exit(m.Run())
}

// runInProcess runs lockd in the test process.
func runInProcess(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var outBuf, errBuf bytes.Buffer
	p := newProgram(os.Stdin, &outBuf, &errBuf)
	code = p.run(t.Context(), args)
	return outBuf.String(), errBuf.String(), code
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
