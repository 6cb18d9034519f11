package proctree

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

// thisProgram returns a path of the running program, also when its file was replaced since it was started.
func thisProgram() (string, error) { return "/proc/self/exe", nil }

// adoptOrphans makes the system give this process the children of its descendants that have ended, see prctl(2).
func adoptOrphans() {
	const setChildSubreaper = 36
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0)
}

// guardianProcessName differs from the program's name, so that killall(1) and pkill(1) do not kill
// both at once.
const guardianProcessName = "lock-guardian"

// nameProcess sets the name that ps(1) shows for this process.
func nameProcess(name string) { _ = os.WriteFile("/proc/self/comm", []byte(name), 0) }

// beGuardian makes this process the parent of all orphans below it.
func beGuardian() {
	adoptOrphans()
	nameProcess(guardianProcessName)
	markProcess(os.Getpid())
	// The first FindProcess probes the kernel with a child that shares this process's memory and runs its signal handlers. That must be
	// over before the guardian joins the command's process group: there both would catch one Ctrl-C, and it would count as two.
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
}

// dieWithParent makes the kernel kill a child when the thread that started it ends: for a guardian, the one that lives as long as it does.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// wakeWithoutParent makes the kernel continue a child that is stopped when its parent dies.
func wakeWithoutParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGCONT }

// process is one that runs.
type process struct {
	pid, parent, group, session int
	name, started               string
	running                     bool   // it is runnable or in uninterruptible sleep
	faults                      string // its page fault count, which every fork changes
	ignored                     uint64 // bit n-1 is set if signal n is ignored
}

// readProcess reads what the kernel tells of a process, see proc_pid_stat(5).
func readProcess(pid int) (p process, ok bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return p, false
	}
	_, named, _ := strings.Cut(string(stat), "(")
	end := strings.LastIndexByte(named, ')') // a name may hold one too
	if end < 0 {
		return p, false
	}
	const parent, group, session, faults, started, ignored = 1, 2, 3, 7, 19, 30
	fields := strings.Fields(named[end+1:])
	if len(fields) <= ignored || fields[0] == "Z" {
		return p, false
	}
	p = process{pid: pid, name: named[:end], started: fields[started], faults: fields[faults]}
	p.running = fields[0] == "R" || fields[0] == "D"
	p.parent, _ = strconv.Atoi(fields[parent])
	p.group, _ = strconv.Atoi(fields[group])
	p.session, _ = strconv.Atoi(fields[session])
	p.ignored, _ = strconv.ParseUint(fields[ignored], 10, 64)
	return p, true
}

// descendants returns what runs below this process, parents before their children.
func descendants() []process { return below(os.Getpid()) }

// below returns what runs below a process, parents before their children.
func below(pid int) []process {
	names, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	children := map[int][]process{}
	for _, name := range names {
		pid, err := strconv.Atoi(name.Name())
		if err != nil {
			continue
		}
		if p, ok := readProcess(pid); ok {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := children[pid]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return found
}

// withVariable returns the processes of this user that were started with a variable, NAME=value, in their environment.
func withVariable(variable string) []process {
	names, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var found []process
	for _, name := range names {
		pid, err := strconv.Atoi(name.Name())
		if err != nil {
			continue
		}
		environment, err := os.ReadFile("/proc/" + name.Name() + "/environ")
		if err != nil || !strings.Contains("\x00"+string(environment), "\x00"+variable+"\x00") {
			continue
		}
		if p, ok := readProcess(pid); ok {
			found = append(found, p)
		}
	}
	return found
}

// signal signals the process, and none that got its number since.
func (p process) signal(s syscall.Signal) error {
	handle, err := os.FindProcess(p.pid)
	if err != nil {
		return err
	}
	defer func() { _ = handle.Release() }()
	if now, ok := readProcess(p.pid); !ok || now.started != p.started {
		return nil
	}
	return handle.Signal(s)
}

func (g *guardian) descendants() []process { return descendants() }

// childless is called when the guardian has no children, and so nobody has: orphans would be its children.
func (g *guardian) childless() (over bool) {
	g.tellEnd(nil)
	return true
}

// endOrphans kills everything below this process, and returns when it has ended.
func endOrphans(int) {
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		for _, p := range descendants() {
			_ = p.signal(syscall.SIGKILL) // what is forbidden is waited for
		}
		for {
			pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
			if errors.Is(err, syscall.ECHILD) {
				return
			}
			if pid == 0 {
				break
			}
		}
		time.Sleep(pause)
	}
}

// systemClock reads a clock that the program shares with its guardian, so that a deadline does not move when the guardian reads it late.
func systemClock() time.Duration {
	const clockMonotonic = 1
	var now syscall.Timespec
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&now)), 0)
	return time.Duration(now.Nano())
}
