//go:build unix

package clitest

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// WithPipe creates a named pipe, passes its path to the process as $PIPE, and returns the lines
// written to it. Scripts open it with OpenPipe.
func (p *Process) WithPipe() <-chan string {
	name, lines := pipetest.Listen(p.t)
	p.Env = append(p.Env, "PIPE="+name)
	return lines
}

// OpenPipe is a script prefix that opens the pipe from WithPipe as file descriptor 3.
const OpenPipe = `exec 3>"$PIPE"; `

// LoopForever is a script that prints "ready" to the pipe and never exits. Its sleeps are short,
// because the shell runs signal traps only between commands.
const LoopForever = `echo ready >&3; while :; do sleep 0.05; done`

// ExpectLine fails the test unless the next line is want.
func ExpectLine(t *testing.T, lines <-chan string, want string) {
	t.Helper()
	if got := pipetest.ReadLine(t, lines); got != want {
		t.Fatalf("the command printed %q, want %q", got, want)
	}
}

// OpenGate unblocks a script that reads from the named pipe gate. It waits until the script has
// opened the pipe, and then writes a line to it.
func OpenGate(t *testing.T, gate string) {
	t.Helper()
	WaitFor(t, "the script to open the named pipe", func() bool {
		f, err := os.OpenFile(gate, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
		if err != nil {
			return false
		}
		_, err = f.WriteString("go\n")
		return errors.Join(err, f.Close()) == nil
	})
}
