package proctree

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Awaited reports, for each of the given number of enclosing trees, innermost first, whether the
// tree cannot finish before the calling process exits. The value is false if the process runs in
// the background of the tree or has left it.
//
// The result is a snapshot of what the ancestors are blocked on, and it can change. Where the
// kernel does not reveal that, a process counts as awaited unless a shell started it with "&".
func Awaited(trees int) []bool {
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
			blocked = blocked && waitsFor(parent, child)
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

// isCommand distinguishes a guardian's command from the orphans that the guardian has adopted.
func isCommand(guardian, child process) bool {
	return child.group == child.pid && child.session == guardian.session
}

// waitsFor reports whether parent is blocked until child exits.
func waitsFor(parent, child process) bool {
	blockedIn := parent.waitChannels()
	in := func(functions ...string) bool {
		return slices.ContainsFunc(functions, func(f string) bool { return strings.Contains(blockedIn, f) })
	}
	switch {
	case parent.running:
		return false
	case strings.Trim(blockedIn, "0") == "":
		return !child.ignoresInterrupt()
	case in("pipe_read", "pipe_wait", "poll", "select") && readsOutput(parent, child):
		return true
	case in("do_wait", "sigsuspend"):
		return onlyObstacle(parent, child)
	case in("ep_poll", "epoll"): // an event loop; a detached child has its own session
		return child.session == parent.session && onlyObstacle(parent, child)
	}
	return false
}

// readsOutput reports whether parent captures the standard output of child, as in $(child).
func readsOutput(parent, child process) bool {
	out := child.file(1)
	if out == parent.file(1) || out == parent.file(2) {
		return false // inherited
	}
	if strings.HasPrefix(out, "socket:") {
		return true // the two ends of a socket pair have different names
	}
	descriptors, _ := filepath.Glob(parent.path("fd/*"))
	return strings.HasPrefix(out, "pipe:") && slices.ContainsFunc(descriptors, func(path string) bool {
		file, _ := os.Readlink(path)
		return file == out
	})
}

// onlyObstacle reports whether a parent that waits for some child must be waiting for this one.
// That is so if each other child is a later stage of the same pipeline, or is a background job
// while this child is not.
func onlyObstacle(parent, child process) bool {
	foreground := !child.ignoresInterrupt()
	others := slices.DeleteFunc(below(parent.pid), func(p process) bool {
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
