//go:build !linux

package main

import "syscall"

// childProcAttr returns nil. On this system, child processes keep running if the demo is killed.
func childProcAttr(syscall.Signal) *syscall.SysProcAttr { return nil }
