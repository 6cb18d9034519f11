//go:build !windows

package main

import "syscall"

const (
	errRefused        = syscall.ECONNREFUSED
	errAddressInUse   = syscall.EADDRINUSE
	errAddressUnknown = syscall.EADDRNOTAVAIL
)

// ShellCommand returns the arguments that run script in the system shell.
func shellCommand(script string) []string { return []string{"/bin/sh", "-c", script} }

// CheckDataDirSupport returns an error if a node cannot store data on this platform.
func checkDataDirSupport() error { return nil }
