package clitest

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
)

// EnvRunMain is the environment variable that makes the test binary run as lockd, so that tests can
// start lockd as a subprocess.
const EnvRunMain = "LOCKD_TEST_AS_PROGRAM"

// RunAsProgram runs main if a test has started this process as lockd, and otherwise returns
// immediately. The function main must exit the process. Call RunAsProgram at the start of TestMain.
func RunAsProgram(main func()) {
	if os.Getenv(EnvRunMain) != "" || os.Getenv(command.KeeperVariable) != "" {
		_ = os.Unsetenv(EnvRunMain) // child processes must not inherit it
		main()
	}
}

// NewProgram returns a lockd with the given commands, which looks for the local node as lockd does.
func NewProgram(commands command.Commands, stdin *os.File, stdout, stderr io.Writer) *command.Program {
	p := command.NewProgram(commands, stdin, stdout, stderr)
	p.FindLocalNode = localnode.Find
	return p
}

// RunCommands is like RunAsProgram, for a lockd with the given commands.
func RunCommands(commands command.Commands) {
	RunAsProgram(func() {
		p := NewProgram(commands, os.Stdin, os.Stdout, os.Stderr)
		os.Exit(p.Run(context.Background(), os.Args[1:]))
	})
}

// Main implements TestMain for a package whose tests start a lockd with the given commands.
func Main(m *testing.M, commands command.Commands) {
	RunCommands(commands)
	Isolate()
	os.Exit(m.Run())
}

// Isolate makes the tests independent of the developer's lockd settings and ignored signals. It
// returns the LOCKD_ variables that it has removed from the environment.
func Isolate() (removed map[string]string) {
	removed = map[string]string{}
	for _, v := range os.Environ() {
		if name, value, _ := strings.Cut(v, "="); strings.HasPrefix(name, "LOCKD_") {
			removed[name] = value
			_ = os.Unsetenv(name)
		}
	}
	// No test trusts the system's CA certificates, and loading them takes longer than a command.
	_ = os.Setenv("SSL_CERT_FILE", os.DevNull)
	_ = os.Setenv("SSL_CERT_DIR", "/nonexistent")
	// Under nohup or in the background of a script, these signals are ignored, and subprocesses
	// would inherit that. Installing a handler makes subprocesses start with the default action.
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	return removed
}

// A SyncBuffer is a buffer that is safe for concurrent use.
type SyncBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

// Write implements io.Writer.
func (s *SyncBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.buf.Write(b)
}

// String returns the data written so far.
func (s *SyncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.buf.String()
}

// RunInProcess runs a lockd with the given commands in the test process.
func RunInProcess(t *testing.T, commands command.Commands, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var outBuf, errBuf SyncBuffer
	code = NewProgram(commands, os.Stdin, &outBuf, &errBuf).Run(t.Context(), args)
	return outBuf.String(), errBuf.String(), code
}
