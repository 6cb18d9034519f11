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

// process is the command or its process group.
type process struct {
	pid, group int
	parent     int // always 0, because it is unknown
	name       string
	isGroup    bool
}

func readProcess(pid int) (process, bool) { return process{pid: pid, group: pid}, true }

// ignores assumes that the group has a background job, which ignores SIGINT. This system has no
// portable way to read the signal settings of another process.
func (p process) ignores(s syscall.Signal) bool { return s == syscall.SIGINT }

func (p process) isOrphan() bool { return p.isGroup }

// identifiesDaemons is false, because a process that was started with nohup(1) stays in the
// process group, where it cannot be distinguished from a worker.
const identifiesDaemons = false

func (g *guardian) assignRoles([]process) map[int]role { return nil }

// waitChild reaps a child that has exited or reports one that has stopped, without blocking.
func (g *guardian) waitChild(status *syscall.WaitStatus) (pid int, err error) {
	return syscall.Wait4(-1, status, syscall.WNOHANG|syscall.WUNTRACED, nil)
}

func (g *guardian) markAwaited([]process) {}

func (p process) signal(s syscall.Signal) error {
	if !p.isGroup {
		return syscall.Kill(p.pid, s)
	}
	// A permission error is not reported, because macOS also returns it for a group of zombies.
	_ = syscall.Kill(-p.group, s)
	return nil
}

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
	return []process{{pid: g.commandPID, group: g.commandPID, name: "process group", isGroup: true}}
}

// groupPollInterval is how often the process group is checked after the command has exited.
const groupPollInterval = 20 * time.Millisecond

// handleNoChildren returns whether the process group is empty, so that the guardian can exit. The
// remaining members are children of init, so their exits raise no SIGCHLD here. A timer takes the
// place of that signal.
func (g *guardian) handleNoChildren() (done bool) {
	if len(g.descendants()) == 0 {
		g.reportExit(nil)
		return true
	}
	time.AfterFunc(groupPollInterval, func() { g.childExits <- syscall.SIGCHLD })
	return false
}

// killOrphans kills the process group of a command whose guardian has died, if it is known, and
// waits until the group is empty.
func killOrphans(group int) {
	for group != 0 && syscall.Kill(-group, syscall.SIGKILL) == nil {
		time.Sleep(groupPollInterval)
	}
}

func (*Group) killOrphans(processGroup int) { killOrphans(processGroup) }

// systemClock always returns 0, because package syscall has no monotonic clock on this system. A
// deadline is therefore relative to the time at which the guardian receives it.
func systemClock() time.Duration { return 0 }
