//go:build unix && !linux

package proctree

import "syscall"

// A family tracks only the script itself, because processes cannot be listed on this system.
type family struct {
	pid    int
	exited bool // the PID may have been reused
}

func newFamily(pid int, _ string) *family { return &family{pid: pid} }

// scan returns the script if it is running.
func (f *family) scan(bool) census {
	f.exited = f.exited || syscall.Kill(f.pid, 0) != nil
	if f.exited {
		return census{}
	}
	return census{members: []process{{pid: f.pid}}}
}

func (*family) isSubshell(process) bool { return false }
