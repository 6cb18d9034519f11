//go:build unix

package proctree

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Attached is an existing process that the caller did not start, together with its descendants. On
// Linux it also includes orphans that have a given environment variable. There is no guardian, so
// the processes keep running if the caller is killed.
type Attached struct {
	// Events receives an Exited event when the process exits, and is closed when all its
	// descendants have exited too.
	Events <-chan Event

	pid       atomic.Int64 // 0 after exit, because the PID may be reused
	envEntry  string
	killTimer *time.Timer
}

// pollInterval is how often Watch checks for remaining processes. Polling is necessary because the
// kernel reports an exit only to the parent of the process.
const pollInterval = 200 * time.Millisecond

// Watch tracks the process pid and its descendants. Orphaned descendants are recognized by
// envEntry, an environment variable in the form NAME=value. The caller must close exited when the
// process exits.
func Watch(pid int, envEntry string, exited <-chan struct{}) *Attached {
	events := make(chan Event)
	a := &Attached{Events: events, envEntry: envEntry}
	a.pid.Store(int64(pid))
	a.killTimer = time.AfterFunc(time.Hour, a.Kill)
	a.killTimer.Stop()
	go func() {
		defer close(events)
		defer a.killTimer.Stop()
		<-exited
		a.pid.Store(0)
		remaining := a.processes()
		e := Event{Kind: Exited, Remaining: len(remaining)}
		if len(remaining) > 0 {
			e.PID, e.Name = remaining[0].pid, remaining[0].name
		}
		events <- e
		for ; len(remaining) > 0; remaining = a.processes() {
			time.Sleep(pollInterval)
		}
	}()
	return a
}

// processes returns the tracked processes that are running, excluding the calling process.
func (a *Attached) processes() []process {
	tracked := findByEnv(a.envEntry)
	if pid := int(a.pid.Load()); pid != 0 {
		if p, ok := readProcess(pid); ok {
			tracked = append(tracked, p)
		}
		tracked = append(tracked, descendantsOf(pid)...)
	}
	seen := map[int]bool{os.Getpid(): true}
	return slices.DeleteFunc(tracked, func(p process) bool {
		duplicate := seen[p.pid]
		seen[p.pid] = true
		return duplicate
	})
}

// Signal sends s to the process or, if it has exited, to all its remaining descendants.
func (a *Attached) Signal(s syscall.Signal) {
	pid := int(a.pid.Load())
	for _, p := range a.processes() {
		if pid == 0 || p.pid == pid {
			_ = p.signal(s) // it may have exited
		}
	}
}

// Stop sends SIGTERM to all processes, and resumes those that are suspended.
func (a *Attached) Stop() {
	for _, p := range a.processes() {
		_ = p.signal(syscall.SIGTERM)
		_ = p.signal(syscall.SIGCONT)
	}
}

// Kill kills all processes. It suspends them first, so that they cannot start new ones.
func (a *Attached) Kill() {
	stopped := map[int]bool{}
	for foundNew := true; foundNew; {
		foundNew = false
		for _, p := range a.processes() {
			if !stopped[p.pid] {
				stopped[p.pid], foundNew = true, true
				_ = p.signal(syscall.SIGSTOP)
			}
		}
	}
	for _, p := range a.processes() {
		_ = p.signal(syscall.SIGKILL)
	}
}

// KillIn calls Kill after d. It replaces the deadline of any earlier call.
func (a *Attached) KillIn(d time.Duration) { a.killTimer.Reset(d) }

// Detach cancels KillIn and lets the processes keep running. The caller must stop reading Events.
func (a *Attached) Detach() { a.killTimer.Stop() }
