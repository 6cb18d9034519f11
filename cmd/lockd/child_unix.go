//go:build unix

package main

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/platform/proctree"
)

// startChild runs a program with the standard streams of this one. What went wrong has the exit code that shells use for it.
func startChild(what proctree.Command) (*child, error) {
	terminal := -1
	for _, f := range []*os.File{os.Stdout, os.Stdin} { // a pager reads the terminal though its standard input is something else
		if fd := int(f.Fd()); foreground(fd) {
			what.Terminal, terminal = f, fd
		}
	}
	tree, err := proctree.Start(what)
	if err != nil {
		return nil, notStarted(what.Args[0], err)
	}
	if terminal >= 0 {
		signal.Ignore(syscall.SIGTTOU) // this program is in the background of its terminal now
	}
	return &child{processes: tree, events: tree.Events, relay: tree.Relay, pid: tree.PID, terminal: terminal}, nil
}

// end gives the terminal back to this program when the command has ended.
func (c *child) end() {
	c.takeBack()
	if c.terminal >= 0 {
		signal.Reset(syscall.SIGTTOU)
	}
}

// suspend stops this program as its child was stopped, so that the shell goes on, and returns when the shell continues it.
// A child without the terminal was stopped by somebody who will also continue it.
func (c *child) suspend() (suspended bool) {
	if c.terminal < 0 {
		return false
	}
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	c.takeBack()
	if syscall.Kill(0, syscall.SIGSTOP) == nil {
		<-continued // the stop may come a moment after the call
	}
	return true
}

// resume continues a suspended child, with the terminal if the shell put this program into its foreground.
func (c *child) resume() {
	if foreground(c.terminal) {
		setForeground(c.terminal, c.pid)
	}
	c.Signal(syscall.SIGCONT)
}

// takeBack makes this program's group the one that reads the terminal, unless the shell does: then the user put this program into
// the background.
func (c *child) takeBack() {
	if c.terminal < 0 {
		return
	}
	group, err := unix.IoctlGetInt(c.terminal, unix.TIOCGPGRP)
	if shell, e := syscall.Getpgid(syscall.Getppid()); err == nil && (e != nil || group != shell) {
		setForeground(c.terminal, syscall.Getpgrp())
	}
}

// readsLines reports whether the command leaves it to the terminal to put lines together. A shell or another program at its own prompt does
// not: there Ctrl-C takes back what was typed.
func (c *child) readsLines() bool {
	if c.terminal < 0 {
		return false
	}
	state, err := unix.IoctlGetTermios(c.terminal, getTermios)
	return err == nil && state.Lflag&unix.ICANON != 0
}

// foreground reports whether this program's group is the one that reads the terminal.
func foreground(terminal int) bool {
	group, err := unix.IoctlGetInt(terminal, unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// setForeground fails only when the terminal is gone, and then there is nothing to give.
func setForeground(terminal, group int) {
	_ = unix.IoctlSetPointerInt(terminal, unix.TIOCSPGRP, group)
}

// reapOrphans lets those end for good that this program has not started: the first process of a container is given them.
func reapOrphans() {
	if os.Getpid() != 1 {
		return
	}
	signal.Ignore(syscall.SIGCHLD)
	for { // those that have ended already
		if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); err != nil || pid == 0 {
			return
		}
	}
}

// catchable are the signals that are handed on to a child.
func catchable() []os.Signal {
	return []os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
	}
}

// endsWait reports whether a signal ends a program that has no child yet.
func endsWait(s os.Signal) bool {
	return s != syscall.SIGUSR1 && s != syscall.SIGUSR2 && s != syscall.SIGWINCH
}
