//go:build unix && !linux

package proctree

import (
	"os"
	"syscall"
	"time"
)

func executablePath() (string, error) { return os.Executable() }

// The following functions do nothing, because this system has no subreapers, parent-death signals
// or /proc.
func adoptOrphans()                           {}
func setProcessName(string)                   {}
func markProcess(int)                         {}
func becomeGuardian()                         {}
func killOnParentExit(*syscall.SysProcAttr)   {}
func resumeOnParentExit(*syscall.SysProcAttr) {}

// process is the command or, if pid is negative, its process group.
type process struct {
	pid, group int
	name       string
}

func readProcess(pid int) (process, bool) { return process{pid: pid, group: pid}, true }

func (p process) signal(s syscall.Signal) error { return syscall.Kill(p.pid, s) }

// descendants returns the command while it runs, and afterward its process group if that is not
// empty.
func (g *guardian) descendants() []process {
	if g.commandRunning {
		return []process{{pid: g.commandPID, group: g.commandPID}}
	}
	g.leaveGroup()
	if g.commandPID == 0 || syscall.Kill(-g.commandPID, 0) != nil {
		return nil
	}
	return []process{{pid: -g.commandPID, group: g.commandPID}}
}

// handleNoChildren reports the command's exit and returns whether the guardian can exit. It does
// not wait for the remaining members of the process group.
func (g *guardian) handleNoChildren() (done bool) {
	remaining := g.descendants()
	g.reportExit(remaining)
	return g.killing || len(remaining) == 0
}

// killOrphans kills the process group of a command whose guardian has died, if it is known.
func killOrphans(group int) {
	if group != 0 {
		_ = syscall.Kill(-group, syscall.SIGKILL)
	}
}

// systemClock always returns 0, because package syscall has no monotonic clock on this system. A
// deadline is therefore relative to the time at which the guardian receives it.
func systemClock() time.Duration { return 0 }
