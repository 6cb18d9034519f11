//go:build unix

package proctree

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Attached is an existing process that the caller did not start. On Linux it includes the
// descendants that can be traced to that process; see family. There is no guardian, so the
// processes keep running if the caller is killed.
type Attached struct {
	// Events receives an Exited event when the process exits. It is closed when the descendants
	// that inherited the environment variable have exited too or, after Stop, Kill or AwaitAll,
	// when all descendants have.
	Events <-chan Event

	pid       int
	killTimer *time.Timer
	awaitAll  atomic.Bool
	killing   atomic.Bool
	known     atomic.Pointer[[]process] // the members in the last scan

	mu     sync.Mutex // guards family
	family *family
}

// census is the result of a scan of a family.
type census struct {
	members, heirs []process
	// incomplete is true if a process was in the middle of an exec, which hides its environment.
	incomplete bool
}

const (
	// pollInterval is how often Watch checks for new and remaining processes. Polling is necessary
	// because the kernel reports neither forks nor exits to an unrelated process.
	pollInterval = 200 * time.Millisecond
	// rescanDelay is the time between the scans that confirm that no process remains.
	rescanDelay = 5 * time.Millisecond
	// maxRescans limits those scans, because a busy host may always have a process in an exec.
	maxRescans = 50
)

// Watch tracks the process pid and its descendants. envEntry is an environment variable in the form
// NAME=value, which the process may export after Watch has returned. The caller must close exited
// when the process exits.
func Watch(pid int, envEntry string, exited <-chan struct{}) *Attached {
	events := make(chan Event)
	a := &Attached{Events: events, pid: pid, family: newFamily(pid, envEntry)}
	a.scan(false) // sets known
	a.killTimer = time.AfterFunc(time.Hour, a.Kill)
	a.killTimer.Stop()
	go func() {
		defer close(events)
		defer a.killTimer.Stop()
		a.pollUntil(exited)
		remaining := a.remaining()
		if len(remaining) > 0 {
			// A subshell may be about to run a program without the environment variable.
			time.Sleep(exitReportDelay)
			a.scan(true) // an untraced orphan can be evidence about a subshell
			remaining = a.remaining()
		}
		e := Event{Kind: Exited, Remaining: len(remaining)}
		if len(remaining) > 0 {
			e.PID, e.Name = remaining[0].pid, remaining[0].name
			e.Subshell = !a.awaitAll.Load() && slices.ContainsFunc(remaining, a.family.isSubshell)
		}
		events <- e
		for ; len(remaining) > 0; remaining = a.remaining() {
			if a.killing.Load() {
				a.Kill()
			}
			time.Sleep(pollInterval)
		}
	}()
	return a
}

// pollUntil records the descendants while their parents are alive, until exited is closed.
func (a *Attached) pollUntil(exited <-chan struct{}) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-exited:
			return
		case <-ticker.C:
			a.scan(false)
		}
	}
}

func (a *Attached) scan(full bool) census {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.family.scan(full)
	a.known.Store(&c.members)
	return c
}

// remaining returns the processes that keep Events open. A scan is not atomic, so an empty result
// must be confirmed by a second scan.
func (a *Attached) remaining() []process {
	for i := range maxRescans {
		c := a.scan(i > 0)
		switch {
		case a.awaitAll.Load() && len(c.members) > 0:
			return c.members
		case len(c.heirs) > 0:
			return c.heirs
		case i > 0 && !c.incomplete:
			return nil
		case i == 0 && len(c.members) > 0:
			// The signal that ended the process may not have caused a call of AwaitAll yet.
			time.Sleep(exitReportDelay)
		default:
			time.Sleep(rescanDelay)
		}
	}
	return nil
}

// AwaitAll keeps Events open until all descendants have exited, whatever their environment.
func (a *Attached) AwaitAll() { a.awaitAll.Store(true) }

// Signal sends s to the process or, if it has exited, to the descendants that inherited the
// environment variable.
func (a *Attached) Signal(s syscall.Signal) {
	c := a.scan(true)
	targets := c.heirs
	if i := slices.IndexFunc(c.members, func(p process) bool { return p.pid == a.pid }); i >= 0 {
		targets = c.members[i : i+1]
	}
	for _, p := range targets {
		_ = p.signal(s) // it may have exited
	}
}

// Stop sends SIGTERM to all processes, and resumes those that are suspended.
func (a *Attached) Stop() {
	a.AwaitAll()
	for _, p := range a.scan(true).members {
		_ = p.signal(syscall.SIGTERM)
		_ = p.signal(syscall.SIGCONT)
	}
}

// Kill kills all processes.
func (a *Attached) Kill() {
	a.AwaitAll()
	a.killing.Store(true)
	for _, p := range a.suspend() {
		_ = p.signal(syscall.SIGKILL)
	}
}

// suspend suspends and returns all processes. Otherwise a process could start a child after the
// scan, and that child would be an unknown orphan once its parent has been killed.
func (a *Attached) suspend() []process {
	// Do not wait for a scan, which any stalled process on the host can block.
	for _, p := range *a.known.Load() {
		_ = p.signal(syscall.SIGSTOP)
	}
	var suspended []process
	seen := map[int]bool{}
	for foundNew := true; foundNew; {
		foundNew = false
		for _, p := range a.scan(true).members {
			if seen[p.pid] {
				continue
			}
			seen[p.pid] = true
			// A process of another user cannot be suspended, and may start children forever.
			if p.signal(syscall.SIGSTOP) == nil {
				suspended, foundNew = append(suspended, p), true
			}
		}
	}
	return suspended
}

// KillIn calls Kill after d. It replaces the deadline of any earlier call.
func (a *Attached) KillIn(d time.Duration) { a.killTimer.Reset(d) }

// Detach cancels KillIn and lets the processes keep running. The caller must stop reading Events.
func (a *Attached) Detach() { a.killTimer.Stop() }
