package main

import (
	"errors"
	"syscall"
)

// Winsock error numbers, which differ from syscall.ECONNREFUSED and the like.
const (
	errRefused        = syscall.Errno(10061)
	errAddressInUse   = syscall.Errno(10048)
	errAddressUnknown = syscall.Errno(10049)
)

// ShellCommand returns the arguments that run script in PowerShell. It avoids cmd.exe, which does
// not understand Go's argument quoting.
func shellCommand(script string) []string {
	return []string{"powershell", "-NoProfile", "-Command", script}
}

// CheckDataDirSupport returns an error, because the log and the checkpoint need to sync and lock
// directories in ways that Windows does not support.
func checkDataDirSupport() error {
	return errors.New("data directories are not supported on Windows; use --dev, or run the node on Linux")
}
