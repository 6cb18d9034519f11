package main

import "syscall"

// childProcAttr returns attributes that make the kernel send s to a child process when this process
// exits, even if it is killed.
func childProcAttr(s syscall.Signal) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: s}
}
