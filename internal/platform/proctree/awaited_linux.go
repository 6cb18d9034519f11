package proctree

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// pollTime is how long a parent must poll without doing other work before it counts as waiting.
const minPollDuration = 2 * time.Second

// Ancestors observes the ancestors of the calling process. The zero value is ready to use.
type Ancestors struct {
	last map[int]sample // keyed by PID
}

// sample is the state of an ancestor during one call of Awaited.
type sample struct {
	// hidden is true if the process was asleep and its wait channel was unavailable.
	hidden bool
	// work holds counters that change on reads, writes, forks and memory growth.
	work string
	// sleeps is the number of voluntary context switches of the main thread.
	sleeps int
	// pollingSince is the start of the period in which the process woke up between every two
	// samples but did no work.
	pollingSince time.Time
}

// Awaited reports, for each of the given number of enclosing trees, innermost first, whether the
// tree cannot finish before the calling process exits. The value is false if the process runs in
// the background of the tree or has left it.
//
// The result is a snapshot of what the ancestors are blocked on, and it can change. Call Awaited a
// few times per second, because two cases need several calls: a parent that polls for its child,
// and a kernel that does not reveal what a parent is blocked on. In the latter case a process
// counts as awaited unless a shell started it with "&".
func (a *Ancestors) Awaited(trees int) []bool {
	result := make([]bool, trees)
	child, ok := readProcess(os.Getpid())
	blocked, supervisor := true, false
	for tree := 0; ok && tree < trees; {
		var parent process
		if parent, ok = readProcess(child.parent); !ok {
			break
		}
		switch {
		case parent.name == guardianProcessName:
			blocked = waitsForAll(parent) || blocked && isCommand(parent, child)
			result[tree] = blocked
			tree++
		case !supervisor: // the parent of a guardian always waits for it
			blocked = blocked && a.waitsFor(parent, child)
		}
		child, supervisor = parent, parent.name == guardianProcessName
	}
	return result
}

// waitsForAll reports whether a guardian was started with Command.UntilLast.
func waitsForAll(guardian process) bool {
	args := strings.Split(guardian.read("cmdline"), "\x00")
	return len(args) > guardianArgs && args[guardianArgs-1] == strconv.FormatBool(true)
}

// markProcess keeps a process's directory in /proc open until the guardian exits. A guardian marks
// itself before it starts the command, and the command afterward. See isCommand.
func markProcess(pid int) {
	_, _ = syscall.Open(process{pid: pid}.path(""), syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
}

// isCommand distinguishes a guardian's command from the orphans that the guardian has adopted. An
// orphan can lead a process group too, as timeout(1) does, so that is only the fallback for the
// guardian of another user or an earlier release. The result is false while a guardian has marked
// only itself.
func isCommand(guardian, child process) bool {
	if files := guardian.files(); slices.Contains(files, filepath.Clean(guardian.path(""))) {
		return slices.Contains(files, filepath.Clean(child.path("")))
	}
	return child.group == child.pid && child.session == guardian.session
}

// observe takes a sample of a process and returns it with the previous one.
func (a *Ancestors) observe(p process, blockedIn string) (now, before sample) {
	const minSleeps = 2 // between two samples
	before = a.last[p.pid]
	now = sample{
		hidden: !p.running && strings.Trim(blockedIn,
			"0") == "", work: p.faults + p.read("io"), pollingSince: time.Now(),
	}
	_, count, _ := strings.Cut(p.read("status"), "\nvoluntary_ctxt_switches:")
	count, _, _ = strings.Cut(count, "\n")
	now.sleeps, _ = strconv.Atoi(strings.TrimSpace(count))
	if now.work == before.work && now.sleeps-before.sleeps >= minSleeps {
		now.pollingSince = before.pollingSince
	}
	if a.last == nil {
		a.last = map[int]sample{}
	}
	a.last[p.pid] = now
	return now, before
}

// waitsFor reports whether parent is blocked until child exits.
func (a *Ancestors) waitsFor(parent, child process) bool {
	blockedIn := parent.waitChannels()
	now, before := a.observe(parent, blockedIn)
	blockedInAny := func(functions ...string) bool {
		return slices.ContainsFunc(functions, func(f string) bool { return strings.Contains(blockedIn, f) })
	}
	switch {
	case parent.running:
		return false
	// Every kernel briefly hides the wait channel when a process falls asleep or wakes up, so
	// require two samples.
	case now.hidden:
		return before.hidden && !child.ignoresInterrupt()
	case blockedInAny("pipe_read", "pipe_wait", "poll", "select") &&
		(capturesOutput(parent, child, 1) || capturesOutput(parent, child, 2)):
		return true
	case blockedInAny("do_wait", "sigsuspend"):
		return isOnlyBlocker(parent, child)
	case blockedInAny("ep_poll", "epoll"): // an event loop; a detached child has its own session
		return child.session == parent.session && isOnlyBlocker(parent, child)
	case blockedInAny("nanosleep", "select") && time.Since(now.pollingSince) >= minPollDuration:
		return child.session == parent.session && isOnlyBlocker(parent, child)
	}
	return false
}

// captures reports whether parent reads what child writes to a descriptor, as in $(child).
func capturesOutput(parent, child process, descriptor int) bool {
	out := child.file(descriptor)
	if out == parent.file(1) || out == parent.file(2) {
		return false // inherited
	}
	if strings.HasPrefix(out, "socket:") {
		return true // the two ends of a socket pair have different names
	}
	return strings.HasPrefix(out, "pipe:") && slices.Contains(parent.files(), out)
}

// isOnlyBlocker reports whether a parent that waits for some child must be waiting for this one.
// That is the case if every other child is a later stage of the same pipeline, or is a background
// job while this child is not.
func isOnlyBlocker(parent, child process) bool {
	foreground := !child.ignoresInterrupt()
	others := slices.DeleteFunc(descendantsOf(parent.pid), func(p process) bool {
		return p.parent != parent.pid || p.pid == child.pid || foreground && p.ignoresInterrupt()
	})
	for out := child.file(1); strings.HasPrefix(out, "pipe:"); {
		next := slices.IndexFunc(others, func(p process) bool { return p.file(0) == out })
		if next < 0 {
			break
		}
		out = others[next].file(1)
		others = slices.Delete(others, next, next+1)
	}
	// A parent that ran during the scan may have been between two children.
	now, ok := readProcess(parent.pid)
	return len(others) == 0 && ok && !now.running && now.faults == parent.faults
}

func (p process) path(name string) string { return "/proc/" + strconv.Itoa(p.pid) + "/" + name }

// read returns a file of the process in /proc, or "" if it cannot be read.
func (p process) read(name string) string {
	text, _ := os.ReadFile(p.path(name))
	return string(text)
}

// file returns the name of an open file, such as "pipe:[123]", or "" if it cannot be read.
func (p process) file(descriptor int) string {
	name, _ := os.Readlink(p.path("fd/" + strconv.Itoa(descriptor)))
	return name
}

// files returns the names of all open files that can be read.
func (p process) files() []string {
	var names []string
	descriptors, _ := filepath.Glob(p.path("fd/*"))
	for _, path := range descriptors {
		if name, err := os.Readlink(path); err == nil {
			names = append(names, name)
		}
	}
	return names
}

// waitChannels returns the concatenated names of the kernel functions in which the threads sleep.
// The name is "0" if it is unavailable. See proc_pid_wchan(5).
func (p process) waitChannels() string {
	threads, _ := os.ReadDir(p.path("task"))
	var names strings.Builder
	for _, thread := range threads {
		names.WriteString(p.read("task/" + thread.Name() + "/wchan"))
	}
	return names.String()
}

// ignoresInterrupt reports whether SIGINT is ignored, as it is in a script's background jobs.
func (p process) ignoresInterrupt() bool { return p.ignored&(1<<(syscall.SIGINT-1)) != 0 }
