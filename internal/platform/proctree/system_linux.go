package proctree

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// executablePath returns a path to the running binary. It works even if the file has been replaced.
func executablePath() (string, error) { return "/proc/self/exe", nil }

// adoptOrphans makes this process a subreaper, which becomes the parent of its orphaned
// descendants. See prctl(2).
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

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

	// image identifies the result of one exec, by the addresses that the kernel chose at random for
	// it. A forked child has its parent's image. It is empty if the addresses are hidden or fixed.
	image   string
	forked  bool // has not called exec since it was forked
	loading bool // has no addresses, because it is in an exec or belongs to another user
	// mainThreadExited is true if only other threads are running, as after pthread_exit(3).
	mainThreadExited bool
}

// readProcess parses /proc/PID/stat; see proc_pid_stat(5). It returns false if the process is
// missing or all its threads have exited, but p is valid until the process is reaped.
// procfs.ProcStat lacks the fields sigignore, start_brk and env_end.
func readProcess(pid int) (p process, ok bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return p, false
	}
	_, rest, _ := strings.Cut(string(stat), "(")
	name, rest, ok := strings.CutLast(rest, ")") // the name may contain parentheses
	if !ok {
		return p, false
	}
	const parent, group, session, faults, startTime, ignored = 1, 2, 3, 7, 19, 30
	const threads = 17
	fields := strings.Fields(rest)
	if len(fields) <= ignored {
		return p, false
	}
	// The state is that of the main thread, which counts as a thread until the process is reaped.
	isZombie := fields[0] == "Z"
	hasExited := isZombie && (fields[threads] == "1" || fields[threads] == "0")
	p = process{pid: pid, name: name, startTime: fields[startTime], pageFaults: fields[faults]}
	p.running = fields[0] == "R" || fields[0] == "D"
	p.parent, _ = strconv.Atoi(fields[parent])
	p.group, _ = strconv.Atoi(fields[group])
	p.session, _ = strconv.Atoi(fields[session])
	p.ignoredSignals, _ = strconv.ParseUint(fields[ignored], 10, 64)
	p.mainThreadExited = isZombie
	p.parseImage(fields)
	return p, !hasExited
}

// parseImage sets image, forked and loading from the fields of /proc/PID/stat that follow the name.
func (p *process) parseImage(fields []string) {
	const flagsField, codeStart, stackStart, heapStart, environmentEnd = 6, 23, 25, 44, 48
	const forkNoExec, kernelThread, randomize = 0x40, 0x200000, 0x400000 // PF_* in linux/sched.h
	flags, _ := strconv.ParseUint(fields[flagsField], 10, 64)
	p.forked = flags&forkNoExec != 0
	if len(fields) <= environmentEnd || flags&kernelThread != 0 || p.mainThreadExited {
		return
	}
	p.loading = fields[environmentEnd] == "0" || fields[codeStart] == "0"
	if flags&randomize != 0 && !p.loading {
		p.image = fields[codeStart] + " " + fields[stackStart] + " " + fields[heapStart]
	}
}

func (p process) ignores(s syscall.Signal) bool { return p.ignoredSignals&(1<<(s-1)) != 0 }

// isOrphan reports whether this process has adopted p.
func (p process) isOrphan() bool { return p.parent == os.Getpid() }

// environment returns the memory that held the process's environment at its last exec. Package
// procfs would return only the first MiB, and so could miss the variable of a member.
func (p process) environment() (entries string, readable bool) {
	paths := []string{p.path("environ")}
	if p.mainThreadExited {
		paths, _ = filepath.Glob(p.path("task/*/environ"))
	}
	for _, path := range paths {
		if text, err := os.ReadFile(path); err == nil {
			entries, readable = entries+string(text), true
		}
	}
	return entries, readable
}

// descendants returns the descendants of this process, parents before children.
func descendants() []process { return descendantsOf(os.Getpid()) }

// descendantsOf returns the descendants of a process, parents before children.
func descendantsOf(pid int) []process {
	children := map[int][]process{}
	procs, _ := procfs.AllProcs()
	for _, proc := range procs {
		if p, ok := readProcess(proc.PID); ok {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := children[pid]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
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

func (g *guardian) descendants() []process {
	if g.hasSiblings {
		return walkDescendants()
	}
	return descendants()
}

// waitChild reaps a child that has exited or reports one that has stopped, without blocking. It
// first inspects the command, whose signal settings are visible only until it is reaped.
func (g *guardian) waitChild(status *syscall.WaitStatus) (pid int, err error) {
	var info struct { // siginfo_t; unix.Siginfo omits the PID
		_   [3]int32
		_   [0]uintptr // aligns the union
		pid int32
		_   [112]byte
	}
	const options = unix.WEXITED | unix.WSTOPPED | unix.WNOHANG | unix.WNOWAIT
	err = unix.Waitid(unix.P_ALL, 0, (*unix.Siginfo)(unsafe.Pointer(&info)), options, nil)
	pid = int(info.pid)
	if err != nil || pid == 0 {
		return 0, err
	}
	if pid == g.commandPID && g.commandRunning {
		command, _ := readProcess(pid)
		g.drain.isHangupInherited = command.ignores(syscall.SIGHUP)
	}
	return syscall.Wait4(pid, status, syscall.WNOHANG|syscall.WUNTRACED, nil)
}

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
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now)
	return time.Duration(now.Nano())
}
