//go:build unix

package proctree

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Running is an existing process that the caller did not start, together with its descendants. On
// Linux it also includes orphans that have a given environment variable. There is no guardian, so
// the processes keep running if the caller is killed.
type Running struct {
	// Events receives an Exited event when the process exits, and is closed when all its
	// descendants have exited too.
	Events <-chan Event

	pid       atomic.Int64 // 0 after exit, because the PID may be reused
	variable  string
	killTimer *time.Timer
}

// pollInterval is how often Watch checks for remaining processes. Polling is necessary because the
// kernel only reports the exit of a child.
const pollInterval = 200 * time.Millisecond

// Watch tracks the process pid and its descendants. variable, in the form NAME=value, identifies
// orphaned descendants. The caller must close exited when the process exits.
func Watch(pid int, variable string, exited <-chan struct{}) *Running {
	events := make(chan Event)
	r := &Running{Events: events, variable: variable}
	r.pid.Store(int64(pid))
	r.killTimer = time.AfterFunc(time.Hour, r.Kill)
	r.killTimer.Stop()
	go func() {
		defer close(events)
		defer r.killTimer.Stop()
		<-exited
		r.pid.Store(0)
		remaining := r.processes()
		e := Event{Kind: Exited, Remaining: len(remaining)}
		if len(remaining) > 0 {
			e.PID, e.Name = remaining[0].pid, remaining[0].name
		}
		events <- e
		for ; len(remaining) > 0; remaining = r.processes() {
			time.Sleep(pollInterval)
		}
	}()
	return r
}

// processes returns the tracked processes that are running, excluding the calling process.
func (r *Running) processes() []process {
	found := findByEnv(r.variable)
	if pid := int(r.pid.Load()); pid != 0 {
		if p, ok := readProcess(pid); ok {
			found = append(found, p)
		}
		found = append(found, descendantsOf(pid)...)
	}
	seen := map[int]bool{os.Getpid(): true}
	return slices.DeleteFunc(found, func(p process) bool {
		duplicate := seen[p.pid]
		seen[p.pid] = true
		return duplicate
	})
}

// Signal sends s to the process or, if it has exited, to all its remaining descendants.
func (r *Running) Signal(s syscall.Signal) {
	pid := int(r.pid.Load())
	for _, p := range r.processes() {
		if pid == 0 || p.pid == pid {
			_ = p.signal(s) // it may have exited
		}
	}
}

// Stop sends SIGTERM to all processes, and resumes those that are suspended.
func (r *Running) Stop() {
	for _, p := range r.processes() {
		_ = p.signal(syscall.SIGTERM)
		_ = p.signal(syscall.SIGCONT)
	}
}

// Kill kills all processes. It suspends them first, so that they cannot start new ones.
func (r *Running) Kill() {
	stopped := map[int]bool{}
	for foundNew := true; foundNew; {
		foundNew = false
		for _, p := range r.processes() {
			if !stopped[p.pid] {
				stopped[p.pid], foundNew = true, true
				_ = p.signal(syscall.SIGSTOP)
			}
		}
	}
	for _, p := range r.processes() {
		_ = p.signal(syscall.SIGKILL)
	}
}

// KillIn calls Kill after d. It replaces the deadline of any earlier call.
func (r *Running) KillIn(d time.Duration) { r.killTimer.Reset(d) }

// Leave cancels KillIn and lets the processes keep running. The caller must stop reading Events.
func (r *Running) Leave() { r.killTimer.Stop() }
