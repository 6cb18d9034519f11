//go:build !windows

package netaddr

import "syscall"

// Socket errors whose values differ between platforms.
const (
	ErrRefused      = syscall.ECONNREFUSED
	ErrInUse        = syscall.EADDRINUSE
	ErrNotAvailable = syscall.EADDRNOTAVAIL
)
