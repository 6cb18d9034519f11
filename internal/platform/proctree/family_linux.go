package proctree

import (
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// A family tracks a script, which is a process that the caller did not start, and its descendants.
// The kernel does not record the origin of an orphan, so a process is a member if any of the
// following is true:
//
//   - It was a member in an earlier scan, or its parent is a member.
//   - It has the image of a member, which means that it was forked from that member.
//   - Its environment contains envEntry.
//
// An heir is a member that has inherited envEntry.
type family struct {
	envEntry string
	// scriptImage identifies the script's subshells. Their environment in /proc is the one with
	// which the script started, so it never contains a variable that the script has exported.
	scriptImage string
	// exports is true if the script's text or a member's environment shows an export of envEntry.
	exports bool
	// scriptFiles lists the files and pipes that the script had open before it received envEntry.
	scriptFiles []string

	members  map[processID]inheritance
	images   map[string]imageRecord
	outsider map[int]bool // PIDs that the last scan found not to be members
}

// processID identifies a process even if its PID is reused.
type processID struct {
	pid       int
	startTime string
}

func (p process) id() processID { return processID{p.pid, p.startTime} }

// inheritance is the evidence of whether a subshell has inherited envEntry. It comes from the
// environment of the programs that the subshell runs.
type inheritance int

const (
	noEvidence inheritance = iota
	notInherited
	inherited
)

// imageRecord describes the image of a member.
type imageRecord struct {
	lastSeen time.Time
	// isHeir is true if the image was started with envEntry. A program that sets its title
	// overwrites the environment in /proc, so a later scan may not find the entry.
	isHeir bool
}

// imageRetention is how long an image stays known after its last process has exited. A scan is not
// atomic, so it can miss both a parent that exits and the child that the parent has just forked.
const imageRetention = time.Minute

// newFamily starts to track the process pid. It must be called before that process has envEntry.
func newFamily(pid int, envEntry string) *family {
	f := &family{envEntry: envEntry, members: map[processID]inheritance{}, images: map[string]imageRecord{}}
	if script, ok := readProcess(pid); ok {
		f.members[script.id()], f.scriptImage = notInherited, script.image
		f.exports, f.scriptFiles = hasExportCommand(script, envEntry), script.files()
	}
	f.scan(true)
	for id := range f.members {
		f.members[id] = notInherited
	}
	return f
}

// scan finds the running members, excluding the calling process. Unless full is set, it
// skips the processes that were not members in the last scan.
func (f *family) scan(full bool) census {
	var result census
	candidates, environments := f.readCandidates(full)
	children := map[int][]process{}
	for _, p := range candidates {
		_, known := f.members[p.id()]
		_, forked := f.images[p.image]
		if known || forked || f.hasEntry(environments[p.pid]) {
			result.members = append(result.members, p)
			continue
		}
		children[p.parent] = append(children[p.parent], p)
	}
	for i := 0; i < len(result.members); i++ {
		result.members = append(result.members, children[result.members[i].pid]...)
	}
	f.remember(result.members, environments)
	for _, p := range result.members {
		mayInherit := f.isSubshell(p) && f.members[p.id()] != notInherited
		if mayInherit && !f.exports && f.readsFromProgram(p, candidates, environments) {
			// The stages of a pipeline start with the same variables, and no program has envEntry.
			f.members[p.id()], mayInherit = notInherited, false
		}
		if mayInherit || f.hasEntry(environments[p.pid]) || f.images[p.image].isHeir {
			result.heirs = append(result.heirs, p)
		}
	}
	for _, p := range candidates {
		if _, readable := environments[p.pid]; readable && p.loading {
			result.incomplete = true
			delete(f.outsider, p.pid)
		}
	}
	return result
}

// readCandidates returns the processes that may be members, and those of their environments that
// can be read. It records every PID as an outsider.
func (f *family) readCandidates(full bool) (candidates []process, environments map[int]string) {
	environments = map[int]string{}
	self, skip := os.Getpid(), f.outsider
	f.outsider = map[int]bool{}
	procs, _ := procfs.AllProcs()
	for _, proc := range procs {
		pid := proc.PID
		f.outsider[pid] = true
		if pid == self || (skip[pid] && !full) {
			continue
		}
		p, ok := readProcess(pid)
		if !ok {
			continue
		}
		if environment, readable := p.environment(); readable {
			environments[pid] = environment
			// After a concurrent exec, the environment does not belong to the image.
			if current, ok := readProcess(pid); ok && current.image != p.image {
				p.image, p.loading = "", true
			}
		}
		candidates = append(candidates, p)
	}
	return candidates, environments
}

// remember replaces the members, and records their images and the evidence of inheritance.
func (f *family) remember(members []process, environments map[int]string) {
	now, previous := time.Now(), f.members
	f.members = map[processID]inheritance{}
	for _, p := range members {
		f.members[p.id()] = previous[p.id()]
		delete(f.outsider, p.pid)
	}
	for _, p := range members {
		hasEntry := f.hasEntry(environments[p.pid])
		f.exports = f.exports || hasEntry
		// If the script is itself a subshell, it shares its image with processes that are not
		// members. An image therefore counts only if a member has loaded it.
		if record, known := f.images[p.image]; p.image != "" && (known || hasEntry || !p.forked) {
			f.images[p.image] = imageRecord{lastSeen: now, isHeir: record.isHeir || hasEntry}
		}
		parent := slices.IndexFunc(members, func(m process) bool { return m.pid == p.parent })
		if parent < 0 || p.forked || p.loading {
			continue
		}
		switch id := members[parent].id(); {
		case hasEntry:
			f.members[id] = inherited
		case strings.Contains(environments[p.pid], "="): // not cleared or overwritten
			f.members[id] = max(f.members[id], notInherited)
		}
	}
	maps.DeleteFunc(f.images, func(image string, r imageRecord) bool {
		return image != f.scriptImage && now.Sub(r.lastSeen) > imageRetention
	})
}

func (f *family) hasEntry(environment string) bool {
	return strings.Contains("\x00"+environment, "\x00"+f.envEntry+"\x00")
}
