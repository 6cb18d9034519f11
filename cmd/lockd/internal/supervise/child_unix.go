//go:build unix

package supervise

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// hasSIGTERM reports whether processes can be asked to exit before they are killed.
const hasSIGTERM = true

// startChild starts a command that inherits the standard streams. Its error carries the exit code
// that a shell would use.
func startChild(cmd proctree.Command) (*child, error) {
	ttyFD := -1
	// Give the command the terminal if either stdin or stdout refers to it. Stdout counts because a
	// pager reads from the terminal even if its stdin is a pipe.
	for _, f := range []*os.File{os.Stdout, os.Stdin} {
		if fd := int(f.Fd()); cmd.Group == nil && output.IsForeground(fd) {
			cmd.Terminal, ttyFD = f, fd
		}
	}
	tree, err := proctree.Start(cmd)
	if err != nil {
		return nil, err
	}
	if ttyFD >= 0 {
		// This process is now in the background. Ignore SIGTTOU, which would stop it when it uses
		// the terminal.
		signal.Ignore(syscall.SIGTTOU)
	}
	return newChild(tree, ttyFD), nil
}

// close reclaims the terminal after the command has exited.
func (c *child) close() {
	c.reclaimTerminal()
	if c.ttyFD >= 0 {
		signal.Reset(syscall.SIGTTOU)
	}
}

// suspend is called after a signal such as Ctrl-Z has stopped the child. It stops this process too,
// so that the shell regains control, and blocks until the shell continues the job.
//
// If the child does not own the terminal, suspend does nothing and returns false. Whichever process
// stopped the child is then responsible for continuing it.
func (c *child) suspend() (suspended bool) {
	if c.ttyFD < 0 {
		return false
	}
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	c.reclaimTerminal()
	if syscall.Kill(0, syscall.SIGSTOP) == nil {
		<-continued // SIGSTOP may take effect after Kill returns
	}
	return true
}

// resume continues a suspended child. The child gets the terminal back if the shell continued the
// job in the foreground.
func (c *child) resume() {
	if output.IsForeground(c.ttyFD) {
		output.SetForeground(c.ttyFD, c.pid)
	}
	c.Signal(syscall.SIGCONT)
}

// reclaimTerminal moves this process group to the foreground. It does nothing if the shell is in
// the foreground, which means that the user has moved the job to the background.
func (c *child) reclaimTerminal() {
	if c.ttyFD < 0 {
		return
	}
	group, err := unix.IoctlGetInt(c.ttyFD, unix.TIOCGPGRP)
	shellGroup, shellErr := syscall.Getpgid(syscall.Getppid())
	if err == nil && (shellErr != nil || group != shellGroup) {
		output.SetForeground(c.ttyFD, syscall.Getpgrp())
	}
}

// isCanonicalMode reports whether the child's terminal is in canonical (line) mode. Interactive
// shells and line editors turn that mode off, and use Ctrl-C to discard the current input.
func (c *child) isCanonicalMode() bool {
	return c.ttyFD >= 0 && output.IsCanonical(c.ttyFD)
}

// ReapOrphans prevents zombie processes if lockd runs as PID 1, which inherits the orphans of a
// container. Otherwise it does nothing.
func ReapOrphans() {
	if os.Getpid() != 1 {
		return
	}
	signal.Ignore(syscall.SIGCHLD)
	for { // reap existing zombies
		if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); err != nil || pid == 0 {
			return
		}
	}
}

// ForwardedSignals returns the signals that are forwarded to a command.
func ForwardedSignals() []os.Signal {
	return []os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
	}
}

// interruptsWait reports whether a signal aborts the wait for a lock.
func interruptsWait(s os.Signal) bool {
	return s != syscall.SIGUSR1 && s != syscall.SIGUSR2 && s != syscall.SIGWINCH
}

// pollExit polls a process and returns a channel that is closed when it exits.
func pollExit(pid int) (<-chan struct{}, error) {
	if err := syscall.Kill(pid, 0); errors.Is(err, syscall.ESRCH) {
		return nil, err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		for !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			time.Sleep(200 * time.Millisecond)
		}
	}()
	return exited, nil
}

// Attach supervises processes that lockd did not start, and returns when supervision ends.
//
// A signal such as SIGTERM ends supervision at once if it was sent to this process alone. If the
// sender is stopping the whole job, the processes have received the signal too, and they need the
// lock until the last of them has exited.
func (s *Supervisor) Attach(attached *proctree.Attached, witness *proctree.Witness) Result {
	released := make(chan struct{}, 1)
	interrupt := func() {
		attached.AwaitAll()
		go func() {
			if !witness.SignaledAlone() {
				return
			}
			select {
			case released <- struct{}{}:
			default:
			}
		}()
	}
	return s.watch(&child{
		processSet: attached, events: attached.Events, ttyFD: -1, interrupt: interrupt, released: released,
	})
}
