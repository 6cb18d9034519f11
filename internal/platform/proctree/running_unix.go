//go:build unix

package proctree

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Running is a process that this program has not started, with what belongs to it: what runs below it, and on Linux also what has lost its
// parents, if it was started with a certain variable in its environment. There is no guardian: nothing is ended when this program is killed.
type Running struct {
	Events <-chan Event // Ended when the process has, closed when nothing that belongs to it runs any more

	pid      atomic.Int64 // 0 when it has ended: its number may be given to another
	variable string
	kill     *time.Timer
}

// lookTime is how often it is looked whether somebody is left: nobody tells of the end of what others have started.
const lookTime = 200 * time.Millisecond

// Watch returns the process that has a pid. The variable is NAME=value; the caller tells when the process has ended.
func Watch(pid int, variable string, ended <-chan struct{}) *Running {
	events := make(chan Event)
	r := &Running{Events: events, variable: variable}
	r.pid.Store(int64(pid))
	r.kill = time.AfterFunc(time.Hour, r.Kill)
	r.kill.Stop()
	go func() {
		defer close(events)
		defer r.kill.Stop()
		<-ended
		r.pid.Store(0)
		left := r.all()
		e := Event{What: Ended, Left: len(left)}
		if len(left) > 0 {
			e.PID, e.Name = left[0].pid, left[0].name
		}
		events <- e
		for ; len(left) > 0; left = r.all() {
			time.Sleep(lookTime)
		}
	}()
	return r
}

// all returns what runs, but not this program.
func (r *Running) all() []process {
	found := withVariable(r.variable)
	if pid := int(r.pid.Load()); pid != 0 {
		if p, ok := readProcess(pid); ok {
			found = append(found, p)
		}
		found = append(found, below(pid)...)
	}
	seen := map[int]bool{os.Getpid(): true}
	return slices.DeleteFunc(found, func(p process) bool {
		again := seen[p.pid]
		seen[p.pid] = true
		return again
	})
}

// Signal signals the process, or when it has ended all that is left of it.
func (r *Running) Signal(s syscall.Signal) {
	pid := int(r.pid.Load())
	for _, p := range r.all() {
		if pid == 0 || p.pid == pid {
			_ = p.signal(s) // it may have ended
		}
	}
}

// Stop asks everything to end, also what is stopped.
func (r *Running) Stop() {
	for _, p := range r.all() {
		_ = p.signal(syscall.SIGTERM)
		_ = p.signal(syscall.SIGCONT)
	}
}

// Kill ends everything. All of it is stopped first, so that nothing new is started meanwhile.
func (r *Running) Kill() {
	stopped := map[int]bool{}
	for news := true; news; {
		news = false
		for _, p := range r.all() {
			if !stopped[p.pid] {
				stopped[p.pid], news = true, true
				_ = p.signal(syscall.SIGSTOP)
			}
		}
	}
	for _, p := range r.all() {
		_ = p.signal(syscall.SIGKILL)
	}
}

// KillIn ends everything after a time, unless it is called again before that.
func (r *Running) KillIn(d time.Duration) { r.kill.Reset(d) }

// Leave lets everything go on: KillIn is forgotten, and no more events are to be read.
func (r *Running) Leave() { r.kill.Stop() }
