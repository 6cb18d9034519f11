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

// executablePath returns a path to the running binary. It works even if the file has been replaced.
func executablePath() (string, error) { return "/proc/self/exe", nil }

// adoptOrphans makes this process a subreaper, which becomes the parent of its orphaned
// descendants. See prctl(2).
func adoptOrphans() {
	const setChildSubreaper = 36
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0)
}

// guardianProcessName is the name that ps(1) shows for a guardian. It differs from the supervisor's
// name, so that killall(1) and pkill(1) do not kill both processes.
const guardianProcessName = "lock-guardian"

// setProcessName sets the name that ps(1) shows for this process.
func setProcessName(name string) { _ = os.WriteFile("/proc/self/comm", []byte(name), 0) }

// becomeGuardian makes this process a subreaper and identifies it as a guardian in /proc.
func becomeGuardian() {
	adoptOrphans()
	setProcessName(guardianProcessName)
	markProcess(os.Getpid())
	// The first call to os.FindProcess tests for kernel support by starting a temporary child,
	// which shares this process's memory and signal handlers. Make that call now. Once the guardian
	// has joined the command's process group, both the guardian and the temporary child would catch
	// a Ctrl-C, and it would be counted twice.
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
}

// killOnParentExit makes the kernel kill a child when the thread that started it exits. In a
// guardian, that thread lasts as long as the process.
func killOnParentExit(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// resumeOnParentExit makes the kernel resume a suspended child when its parent exits.
func resumeOnParentExit(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGCONT }

// process is a snapshot of a live process.
type process struct {
	pid, parent, group, session int
	name, startTime             string
	running                     bool   // runnable or in uninterruptible sleep
	pageFaults                  string // page fault count, which changes on every fork
	ignoredSignals              uint64 // bit n-1 is set if signal n is ignored
}

// readProcess parses /proc/PID/stat; see proc_pid_stat(5). It returns false for a missing or zombie
// process.
func readProcess(pid int) (p process, ok bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return p, false
	}
	_, rest, _ := strings.Cut(string(stat), "(")
	end := strings.LastIndexByte(rest, ')') // the name may contain parentheses
	if end < 0 {
		return p, false
	}
	const parent, group, session, faults, startTime, ignored = 1, 2, 3, 7, 19, 30
	fields := strings.Fields(rest[end+1:])
	if len(fields) <= ignored || fields[0] == "Z" {
		return p, false
	}
	p = process{pid: pid, name: rest[:end], startTime: fields[startTime], pageFaults: fields[faults]}
	p.running = fields[0] == "R" || fields[0] == "D"
	p.parent, _ = strconv.Atoi(fields[parent])
	p.group, _ = strconv.Atoi(fields[group])
	p.session, _ = strconv.Atoi(fields[session])
	p.ignoredSignals, _ = strconv.ParseUint(fields[ignored], 10, 64)
	return p, true
}

// descendants returns the descendants of this process, parents before children.
func descendants() []process { return descendantsOf(os.Getpid()) }

// descendantsOf returns the descendants of a process, parents before children.
func descendantsOf(pid int) []process {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	children := map[int][]process{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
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

// findByEnv returns the current user's processes whose initial environment contains envEntry, in
// the form NAME=value.
func findByEnv(envEntry string) []process {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var found []process
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		environment, err := os.ReadFile("/proc/" + entry.Name() + "/environ")
		if err != nil || !strings.Contains("\x00"+string(environment), "\x00"+envEntry+"\x00") {
			continue
		}
		if p, ok := readProcess(pid); ok {
			found = append(found, p)
		}
	}
	return found
}

// signal sends s to the process. It does nothing if the PID has been reused.
func (p process) signal(s syscall.Signal) error {
	handle, err := os.FindProcess(p.pid)
	if err != nil {
		return err
	}
	defer func() { _ = handle.Release() }()
	if current, ok := readProcess(p.pid); !ok || current.startTime != p.startTime {
		return nil
	}
	return handle.Signal(s)
}

func (g *guardian) descendants() []process { return descendants() }

// handleNoChildren reports the command's exit and returns true. A subreaper without children has no
// descendants either.
func (g *guardian) handleNoChildren() (done bool) {
	g.reportExit(nil)
	return true
}

// killOrphans kills all descendants of this process and waits for them to exit.
func killOrphans(int) {
	for backoff := time.Millisecond; ; backoff = min(2*backoff, maxKillBackoff) {
		for _, p := range descendants() {
			// If the signal is not permitted, wait for the process to exit by itself.
			_ = p.signal(syscall.SIGKILL)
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
		time.Sleep(backoff)
	}
}

// systemClock reads a monotonic clock that the supervisor and the guardian share, so that a
// deadline stays the same even if the guardian receives it late.
func systemClock() time.Duration {
	const clockMonotonic = 1
	var now syscall.Timespec
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&now)), 0)
	return time.Duration(now.Nano())
}
