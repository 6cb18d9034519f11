//go:build unix

package proctree

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// listenerName is the value of os.Args[0] that makes the binary run as a listener.
//
// A listener joins the process group of a command that runs on a terminal, and reports the signals
// that the group receives, such as Ctrl-C. The guardian cannot do this itself while the command
// runs. As a member of the group, it could not distinguish a signal to the group from a signal that
// was sent only to the guardian, as by "kill $PPID".
const listenerName = "(listener)"

// runListener joins a process group and writes one byte per signal to the guardian. It returns the
// listener's exit code when the guardian closes the connection.
func runListener(connFD, group string) int {
	fd, _ := strconv.Atoi(connFD) // startListener formatted both numbers
	pgid, _ := strconv.Atoi(group)
	guardian := os.NewFile(uintptr(fd), "guardian")
	setProcessName("lock-listener")
	signals := make(chan os.Signal, signalBuffer)
	notifyForwarded(signals)
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	if syscall.Setpgid(0, pgid) != nil {
		return 1 // the command has already exited
	}
	go func() {
		for s := range signals {
			number, _ := s.(syscall.Signal)
			_, _ = guardian.Write([]byte{byte(number)})
		}
	}()
	_, _ = io.Copy(io.Discard, guardian)
	return 0
}

// startListener starts a listener for the command's process group. If that fails, the terminal's
// signals still reach the command, but they are not reported.
func (g *guardian) startListener() {
	binary, err := executablePath()
	if err != nil {
		return
	}
	local, remote, err := socketPair()
	if err != nil {
		return
	}
	attr := &syscall.ProcAttr{Env: os.Environ(), Sys: &syscall.SysProcAttr{}}
	killOnParentExit(attr.Sys)
	args := []string{listenerName, strconv.Itoa(remote), strconv.Itoa(g.commandPID)}
	g.listenerPID, err = syscall.ForkExec(binary, args, attr)
	_ = syscall.Close(remote)
	if err != nil {
		_ = local.Close()
		return
	}
	go func() {
		defer func() { _ = local.Close() }()
		for number := make([]byte, 1); ; {
			if _, err := local.Read(number); err != nil {
				return
			}
			g.groupSignals <- syscall.Signal(number[0])
		}
	}()
}

// replaceListener kills the listener after the command has exited, so that it does not count as a
// leftover process. The guardian joins the process group instead.
func (g *guardian) replaceListener() {
	if g.listenerPID == 0 {
		return
	}
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	g.inCommandGroup = !g.killing && syscall.Setpgid(0, g.commandPID) == nil
	_ = syscall.Kill(g.listenerPID, syscall.SIGKILL)
	for {
		if _, err := syscall.Wait4(g.listenerPID, nil, 0, nil); !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	g.listenerPID = 0
}
