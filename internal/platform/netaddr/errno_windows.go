package netaddr

import "syscall"

// Winsock error numbers, which differ from syscall.ECONNREFUSED and the like.
const (
	ErrRefused      = syscall.Errno(10061)
	ErrInUse        = syscall.Errno(10048)
	ErrNotAvailable = syscall.Errno(10049)
)
