package main

import (
	"errors"
	"syscall"
)

// Winsock has error numbers of its own, which do not match syscall.ECONNREFUSED and the like.
const (
	errRefused        = syscall.Errno(10061)
	errAddressInUse   = syscall.Errno(10048)
	errAddressUnknown = syscall.Errno(10049)
)

// shellCommand uses PowerShell, because cmd.exe does not understand how Go quotes an argument.
func shellCommand(script string) []string {
	return []string{"powershell", "-NoProfile", "-Command", script}
}

// checkDataDirSupport fails: the log and the checkpoint flush and lock directories in ways that Windows lacks.
func checkDataDirSupport() error {
	return errors.New("a node cannot keep its data on Windows: use --dev, or run the node on Linux")
}
