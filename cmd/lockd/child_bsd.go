//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package main

import "golang.org/x/sys/unix"

const (
	getTermios = unix.TIOCGETA
	setTermios = unix.TIOCSETA
)

// NotifyExit returns a channel that is closed when the process exits.
func processEnd(pid int) (<-chan struct{}, error) { return pollExit(pid) }
