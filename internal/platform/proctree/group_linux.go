package proctree

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// killOrphans kills the descendants of this process that belong to no guardian of g, and waits for
// them to exit.
func (g *Group) killOrphans(int) {
	for backoff := time.Millisecond; g.killAdopted(); backoff = min(2*backoff, maxKillBackoff) {
		time.Sleep(backoff)
	}
}

// killAdopted kills or reaps the children of this process that are not guardians, and kills their
// descendants. It reports whether there were any. A zombie counts, because it may have forked
// during the scan.
func (g *Group) killAdopted() (found bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	procs, _ := procfs.AllProcs()
	for _, proc := range procs {
		p, _ := readProcess(proc.PID)
		if !p.isOrphan() || slices.ContainsFunc(g.trees, func(t *Tree) bool { return t.guardian.Pid == p.pid }) {
			continue
		}
		found = true
		for _, target := range append(descendantsOf(p.pid), p) {
			_ = target.signal(syscall.SIGKILL) // if that is not permitted, it must exit by itself
		}
		_, _ = syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil)
	}
	return found
}

// walkDescendants is like descendants, but reads only the entries of the tree itself in /proc. If
// hundreds of guardians each read all entries, their kills would be late by many seconds. It falls
// back to that on a kernel without CONFIG_PROC_CHILDREN; see proc_tid_children(5).
func walkDescendants() (found []process) {
	self := process{pid: os.Getpid()}
	if _, err := os.Stat(self.path("task/" + strconv.Itoa(self.pid) + "/children")); err != nil {
		return descendants()
	}
	seen := map[int]bool{}
	addChildren := func(parent process) {
		for _, pid := range parent.children() {
			if seen[pid] {
				continue
			}
			seen[pid] = true
			if p, ok := readProcess(pid); ok {
				found = append(found, p)
			}
		}
	}
	next := 0
	for range 2 { // the second pass finds the processes that have become orphans during the first
		addChildren(self)
		for ; next < len(found); next++ {
			addChildren(found[next])
		}
	}
	return found
}

// children returns the PIDs of the children of all threads of p.
func (p process) children() (pids []int) {
	threads, _ := os.ReadDir(p.path("task"))
	for _, thread := range threads {
		list, _ := os.ReadFile(p.path("task/" + thread.Name() + "/children"))
		for field := range strings.FieldsSeq(string(list)) {
			pid, _ := strconv.Atoi(field)
			pids = append(pids, pid)
		}
	}
	return pids
}
