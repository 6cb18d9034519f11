//go:build !windows

package main

import "syscall"

const (
	errRefused        = syscall.ECONNREFUSED
	errAddressInUse   = syscall.EADDRINUSE
	errAddressUnknown = syscall.EADDRNOTAVAIL
)

// shellCommand returns the arguments that run a script in the shell of this system.
func shellCommand(script string) []string { return []string{"/bin/sh", "-c", script} }

// checkDataDirSupport fails on a system where a node cannot keep its data on disk.
func checkDataDirSupport() error { return nil }
