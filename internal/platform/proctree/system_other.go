//go:build unix && !linux

package proctree

import (
	"os"
	"syscall"
	"time"
)

func thisProgram() (string, error) { return os.Executable() }

// Orphans go to the first process of the system here, and nobody hears of the end of its parent.
func adoptOrphans()                          {}
func nameProcess(string)                     {}
func markProcess(int)                        {}
func beGuardian()                            {}
func dieWithParent(*syscall.SysProcAttr)     {}
func wakeWithoutParent(*syscall.SysProcAttr) {}

// process is the command, or with a negative number its process group.
type process struct {
	pid, group int
	name       string
}

func readProcess(pid int) (process, bool) { return process{pid: pid, group: pid}, true }

func (p process) signal(s syscall.Signal) error { return syscall.Kill(p.pid, s) }

// descendants returns the command, and after its end its process group if somebody is left there.
func (g *guardian) descendants() []process {
	if g.running {
		return []process{{pid: g.command, group: g.command}}
	}
	g.leaveGroup()
	if syscall.Kill(-g.command, 0) != nil {
		return nil
	}
	return []process{{pid: -g.command, group: g.command}}
}

// childless is called when the command has ended. What it left in its group is not waited for.
func (g *guardian) childless() (over bool) {
	left := g.descendants()
	g.tellEnd(left)
	return g.killing || len(left) == 0
}

// endOrphans kills the process group of a command without a guardian.
func endOrphans(group int) { _ = syscall.Kill(-group, syscall.SIGKILL) }

// What is not a child is not known here.
func below(int) []process           { return nil }
func withVariable(string) []process { return nil }

// systemClock stands still: package syscall has no monotonic clock here. A deadline then counts from when the guardian reads it.
func systemClock() time.Duration { return 0 }
