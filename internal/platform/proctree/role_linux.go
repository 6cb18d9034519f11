package proctree

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// identifiesDaemons reports whether assignRoles can distinguish a daemon from a worker.
const identifiesDaemons = true

// The following files in /proc/PID serve as marks, like the directory itself; see markProcess.
const (
	successorMark = "limits"    // of a guardian, opened by a successor
	awaitedMark   = "oom_score" // of an orphan, opened by the guardian that waits for it
)

// DeclareSuccessor declares that the calling process does no work until the given number of
// enclosing trees have finished, counted from the innermost. Their guardians then neither wait for
// it nor stop it, except in the step AwaitAll. The returned function withdraws the declaration.
func DeclareSuccessor(trees int) (withdraw func()) {
	var marks []*os.File
	p, ok := readProcess(os.Getppid())
	for ; ok && trees > 0; p, ok = readProcess(p.parent) {
		if p.name != guardianProcessName {
			continue
		}
		trees--
		if f, err := os.Open(p.path(successorMark)); err == nil {
			marks = append(marks, f)
		}
	}
	return func() {
		for _, f := range marks {
			_ = f.Close()
		}
	}
}

// markAwaited marks the orphans among the awaited processes for [Ancestors.Awaited], and removes
// the marks of other processes.
func (g *guardian) markAwaited(awaited []process) {
	previous := g.drain.marks
	g.drain.marks = map[int]int{}
	for _, p := range awaited {
		if fd, ok := previous[p.pid]; ok {
			g.drain.marks[p.pid] = fd
			delete(previous, p.pid)
			continue
		}
		if !p.isOrphan() || len(g.drain.marks) >= maxAwaitedMarks {
			continue
		}
		if fd, err := syscall.Open(p.path(awaitedMark), syscall.O_RDONLY|syscall.O_CLOEXEC, 0); err == nil {
			g.drain.marks[p.pid] = fd
		}
	}
	for _, fd := range previous {
		_ = syscall.Close(fd)
	}
}

// maxAwaitedMarks leaves a guardian with many orphans the descriptors that it needs to read /proc.
const maxAwaitedMarks = 64

// assignRoles returns the roles of the descendants of this process, by PID.
func (g *guardian) assignRoles(all []process) map[int]role {
	self, _ := readProcess(os.Getpid())
	roles, children := map[int]role{}, map[int][]process{}
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
		switch {
		case slices.Contains(p.files(), self.path(successorMark)):
			roles[p.pid] = successor
		case p.session != self.session, g.usesNohup(p, self):
			roles[p.pid] = daemon
		}
	}
	// A process that only serves a daemon or a successor lives as long as that one.
	for hasChanged := len(roles) > 0; hasChanged; {
		hasChanged = false
		pipes := outputPipes(all, roles)
		for _, p := range all {
			if roles[p.pid] != worker {
				continue
			}
			r := max(roles[p.parent], p.roleAsParent(children[p.pid], roles))
			if !p.running {
				r = max(r, pipes[p.file(0)])
			}
			roles[p.pid] = r
			hasChanged = hasChanged || r != worker
		}
	}
	return roles
}

// usesNohup reports whether p, unlike the command, was started with nohup(1).
func (g *guardian) usesNohup(p, self process) bool {
	if self.ignores(syscall.SIGHUP) { // so does every descendant
		return p.namesNohup()
	}
	return !g.drain.isHangupInherited && (p.ignores(syscall.SIGHUP) || p.namesNohup())
}

// namesNohup reports whether the variable "_" refers to nohup(1). Bash and zsh set it to the
// program that they start. It identifies a server that has replaced the ignored SIGHUP with a
// handler or, like Node.js, with the default action.
func (p process) namesNohup() bool {
	entries, _ := p.environment()
	for entry := range strings.SplitSeq(entries, "\x00") {
		if path, ok := strings.CutPrefix(entry, "_="); ok {
			return filepath.Base(path) == "nohup"
		}
	}
	return false
}

// roleAsParent returns the role of the children for which p is waiting, if p is a subshell, as in
// "cd dir && nohup service &", or the wrapper of a successor. Otherwise it returns worker.
func (p process) roleAsParent(children []process, roles map[int]role) role {
	r := worker
	for _, child := range children {
		if roles[child.pid] == worker {
			return worker
		}
		r = max(r, roles[child.pid])
	}
	if r == worker || p.running || (!p.forked && r != successor) {
		return worker
	}
	blockedIn := p.waitChannels()
	if blockedIn == "" || strings.Contains(blockedIn, "do_wait") || strings.Contains(blockedIn, "sigsuspend") {
		return r
	}
	return worker
}

// outputPipes returns the pipes to which processes other than workers can write, each with the role
// of its reader.
func outputPipes(all []process, roles map[int]role) map[string]role {
	pipes := map[string]role{}
	for _, p := range all {
		r := roles[p.pid]
		if r == worker {
			continue
		}
		if r == daemon {
			r = daemonReader
		}
		entries, _ := os.ReadDir(p.path("fd"))
		for _, entry := range entries {
			const ownerWrite = 0o200 // the mode of the link reflects how the file was opened
			descriptor, _ := strconv.Atoi(entry.Name())
			name := p.file(descriptor)
			if !strings.HasPrefix(name, "pipe:") {
				continue
			}
			if info, err := entry.Info(); err == nil && info.Mode()&ownerWrite != 0 {
				pipes[name] = max(pipes[name], r)
			}
		}
	}
	return pipes
}
