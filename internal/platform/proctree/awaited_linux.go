package proctree

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// minPollDuration is how long a parent must poll, without doing other work, before it counts as
// waiting for its child.
const minPollDuration = 2 * time.Second

// Ancestors observes the ancestors of the calling process. The zero value is ready to use.
type Ancestors struct {
	lastSamples     map[int]sample // keyed by PID
	includesOrphans atomic.Bool
}

// IncludeOrphans makes Awaited also report a tree whose command has exited, and whose guardian is
// waiting for the calling process. Call it once that process cannot become a successor (see
// [DeclareSuccessor]), which would end the guardian's wait. It is safe for concurrent use.
func (a *Ancestors) IncludeOrphans() { a.includesOrphans.Store(true) }

// sample is the state of an ancestor during one call of Awaited.
type sample struct {
	// channelHidden is true if the process was asleep and the kernel did not reveal its wait
	// channel, which is the kernel function in which it sleeps.
	channelHidden bool
	activity      activity
	// sleepCount is the number of voluntary context switches of the main thread.
	sleepCount uint64
	// pollingSince is when the process started to poll. A process counts as polling if it wakes up
	// between consecutive samples but its activity counters do not change.
	pollingSince time.Time
}

// activity holds the counters of a process that change on reads, writes, forks and memory growth.
type activity struct {
	pageFaults string
	io         procfs.ProcIO
}

// Awaited reports which of the enclosing process trees are waiting for the calling process. An
// enclosing tree is one whose guardian is an ancestor of the calling process, and trees is the
// number of them to examine.
//
// The result has one element per tree, innermost first. An element is true if that tree cannot
// finish before the calling process exits. It is false if the process runs in the background of the
// tree or has left it.
//
// The result reflects what the ancestors are blocked on right now, and it can change. Call Awaited
// a few times per second, because two cases are detected only over several calls:
//
//   - A parent polls for the exit of its child.
//   - The kernel does not reveal what a parent is blocked on. A process then counts as awaited
//     unless a shell started it with "&".
func (a *Ancestors) Awaited(trees int) []bool {
	result := make([]bool, trees)
	child, ok := readProcess(os.Getpid())
	blocked, parentIsSupervisor := true, false
	for tree := 0; ok && tree < trees; {
		var parent process
		parent, ok = readProcess(child.parent)
		if !ok {
			break
		}
		switch {
		case parent.name == guardianProcessName:
			isAwaitedOrphan := a.includesOrphans.Load() && slices.Contains(parent.files(), child.path(awaitedMark))
			blocked = waitsForDescendants(parent) || (blocked && (isAwaitedOrphan || isCommand(parent, child)))
			result[tree] = blocked
			tree++
		case !parentIsSupervisor: // a supervisor always waits for its guardian
			blocked = blocked && a.waitsFor(parent, child)
		}
		child, parentIsSupervisor = parent, parent.name == guardianProcessName
	}
	return result
}

// waitsForDescendants reports whether a guardian was started with Command.WaitForDescendants.
func waitsForDescendants(guardian process) bool {
	args := readProc(guardian, procfs.Proc.CmdLine)
	return len(args) >= guardianArgs && args[guardianArgs-1] == strconv.FormatBool(true)
}

// markProcess marks a process by opening its /proc directory and keeping it open until the guardian
// exits. Other processes can find the mark in the guardian's list of open files; see isCommand. A
// guardian marks itself before it starts the command, and marks the command afterward.
func markProcess(pid int) {
	_, _ = syscall.Open(process{pid: pid}.path(""), syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
}

// isCommand reports whether child is the guardian's command, as opposed to an orphan that the
// guardian has adopted. It uses the marks from markProcess, and returns false while the guardian
// has marked only itself.
//
// No marks are visible if the guardian belongs to another user. isCommand then checks whether
// child leads a process group. That check is less reliable, because an orphan such as timeout(1)
// can lead a process group too.
func isCommand(guardian, child process) bool {
	if files := guardian.files(); slices.Contains(files, filepath.Clean(guardian.path(""))) {
		return slices.Contains(files, filepath.Clean(child.path("")))
	}
	return child.group == child.pid && child.session == guardian.session
}

// observe takes a sample of a process and returns it with the previous one.
func (a *Ancestors) observe(p process, blockedIn string) (current, previous sample) {
	const minWakeups = 2 // per sampling interval, to count as polling
	previous = a.lastSamples[p.pid]
	current = sample{
		channelHidden: !p.running && blockedIn == "",
		activity:      activity{p.pageFaults, readProc(p, procfs.Proc.IO)},
		sleepCount:    readProc(p, procfs.Proc.NewStatus).VoluntaryCtxtSwitches,
		pollingSince:  time.Now(),
	}
	if current.activity == previous.activity && current.sleepCount >= previous.sleepCount+minWakeups {
		current.pollingSince = previous.pollingSince
	}
	if a.lastSamples == nil {
		a.lastSamples = map[int]sample{}
	}
	a.lastSamples[p.pid] = current
	return current, previous
}

// waitsFor reports whether parent is blocked until child exits.
func (a *Ancestors) waitsFor(parent, child process) bool {
	blockedIn := parent.waitChannels()
	current, previous := a.observe(parent, blockedIn)
	blockedInAny := func(functions ...string) bool {
		return slices.ContainsFunc(functions, func(f string) bool { return strings.Contains(blockedIn, f) })
	}
	switch {
	case parent.running:
		return false
	// Every kernel briefly hides the wait channel when a process falls asleep or wakes up, so
	// require it to be hidden in two consecutive samples.
	case current.channelHidden:
		return previous.channelHidden && !child.ignoresInterrupt()
	case blockedInAny("pipe_read", "pipe_wait", "poll", "select") &&
		(capturesOutput(parent, child, 1) || capturesOutput(parent, child, 2)):
		return true
	case blockedInAny("do_wait", "sigsuspend"):
		return isOnlyBlocker(parent, child)
	// The parent runs an event loop. It does not wait for a child that it has detached into a
	// separate Unix session.
	case blockedInAny("ep_poll", "epoll"):
		return child.session == parent.session && isOnlyBlocker(parent, child)
	case blockedInAny("nanosleep", "select") && time.Since(current.pollingSince) >= minPollDuration:
		return child.session == parent.session && isOnlyBlocker(parent, child)
	}
	return false
}

// capturesOutput reports whether parent reads the output that child writes to a descriptor, as in
// $(child).
func capturesOutput(parent, child process, descriptor int) bool {
	out := child.file(descriptor)
	if out == parent.file(1) || out == parent.file(2) {
		return false // the child inherited the parent's own output
	}
	if strings.HasPrefix(out, "socket:") {
		// The two ends of a socket pair have different names in /proc and cannot be matched. Assume
		// that the parent has the other end.
		return true
	}
	return strings.HasPrefix(out, "pipe:") && slices.Contains(parent.files(), out)
}

// isOnlyBlocker reports whether child is the only process that parent can be waiting for. It
// ignores two kinds of siblings: later stages of child's pipeline and, if child runs in the
// foreground, background jobs.
func isOnlyBlocker(parent, child process) bool {
	foreground := !child.ignoresInterrupt()
	siblings := slices.DeleteFunc(descendantsOf(parent.pid), func(p process) bool {
		return p.parent != parent.pid || p.pid == child.pid || (foreground && p.ignoresInterrupt())
	})
	for out := child.file(1); strings.HasPrefix(out, "pipe:"); {
		next := slices.IndexFunc(siblings, func(p process) bool { return p.file(0) == out })
		if next < 0 {
			break
		}
		out = siblings[next].file(1)
		siblings = slices.Delete(siblings, next, next+1)
	}
	// Discard the result if the parent ran during the scan, because it may have been about to start
	// its next child.
	current, ok := readProcess(parent.pid)
	return len(siblings) == 0 && ok && !current.running && current.pageFaults == parent.pageFaults
}

func (p process) path(name string) string { return "/proc/" + strconv.Itoa(p.pid) + "/" + name }

// readProc returns the result of a procfs method for p. The result is zero if p has exited or the
// file cannot be read.
func readProc[T any](p process, read func(procfs.Proc) (T, error)) (result T) {
	if proc, err := procfs.NewProc(p.pid); err == nil {
		result, _ = read(proc)
	}
	return result
}

// file returns the name of an open file, such as "pipe:[123]", or "" if it cannot be read.
func (p process) file(descriptor int) string {
	name, _ := os.Readlink(p.path("fd/" + strconv.Itoa(descriptor)))
	return name
}

// files returns the names of all open files. A name is "" if it cannot be read.
func (p process) files() []string { return readProc(p, procfs.Proc.FileDescriptorTargets) }

// waitChannels returns the concatenated names of the kernel functions in which the threads sleep.
// It omits the names that are unavailable. See proc_pid_wchan(5).
func (p process) waitChannels() string {
	threads, _ := procfs.AllThreads(p.pid)
	var names strings.Builder
	for _, thread := range threads {
		name, _ := thread.Wchan()
		names.WriteString(name)
	}
	return names.String()
}

// ignoresInterrupt reports whether SIGINT is ignored, as it is in a script's background jobs.
func (p process) ignoresInterrupt() bool { return p.ignores(syscall.SIGINT) }
