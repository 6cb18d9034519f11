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
	fd, _ := strconv.Atoi(connFD) // forkListener formatted both numbers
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
	attr := &syscall.SysProcAttr{}
	killOnParentExit(attr)
	pid, conn, err := forkListener(g.commandPID, attr)
	if err != nil {
		return
	}
	g.listenerPID = pid
	go readSignals(conn, func(s syscall.Signal) { g.groupSignals <- s })
}

// forkListener starts a listener for a process group, and returns the connection to it.
func forkListener(group int, attr *syscall.SysProcAttr) (pid int, conn *os.File, err error) {
	binary, err := executablePath()
	if err != nil {
		return 0, nil, err
	}
	conn, remote, err := socketPair()
	if err != nil {
		return 0, nil, err
	}
	args := []string{listenerName, strconv.Itoa(remote), strconv.Itoa(group)}
	pid, err = syscall.ForkExec(binary, args, &syscall.ProcAttr{Env: os.Environ(), Sys: attr})
	_ = syscall.Close(remote)
	if err != nil {
		_ = conn.Close()
		return 0, nil, err
	}
	return pid, conn, nil
}

// readSignals calls report for each signal that a listener receives, until the listener exits.
func readSignals(conn *os.File, report func(syscall.Signal)) {
	defer func() { _ = conn.Close() }()
	for number := make([]byte, 1); ; {
		if _, err := conn.Read(number); err != nil {
			return
		}
		report(syscall.Signal(number[0]))
	}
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
