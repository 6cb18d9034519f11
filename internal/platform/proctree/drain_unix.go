//go:build unix

package proctree

import (
	"slices"
	"syscall"
	"time"
)

// A delivery describes whether a termination signal has reached a process.
type delivery int

const (
	notRunning delivery = iota // the process did not exist when a signal arrived
	missed
	// uncertain is for a process that ignores SIGINT. It may have done so from its start, or only
	// since the signal, to protect its cleanup.
	uncertain
	// delivered exempts a process from SIGTERM, because many programs abandon a graceful shutdown
	// at a second signal.
	delivered
	// discarded is for a process that ignored SIGTERM before the guardian sent it.
	discarded
)

// signalScope is the set of processes to which a signal was sent.
type signalScope bool

const (
	commandGroup signalScope = false
	wholeTree    signalScope = true
)

// A role describes why a descendant outlives the command. A later role is exempt from more steps.
type role int

const (
	worker role = iota
	// A daemonReader reads the output of a daemon, as a logger does, and exits after that daemon.
	daemonReader
	daemon
	// A successor waits for the end of the tree; see DeclareSuccessor.
	successor
)

// Limits of the interval at which a drain lists the descendants. It must poll, because a process
// can become a daemon or exit without a SIGCHLD for the guardian.
const (
	minDrainInterval = 10 * time.Millisecond
	maxDrainInterval = 500 * time.Millisecond
)

// drainState is the part of a guardian that handles the descendants of an exited command.
type drainState struct {
	step       DrainStep        // zero until the supervisor calls Tree.Drain
	deliveries map[int]delivery // of SIGTERM and SIGINT, by PID
	poll       <-chan time.Time
	interval   time.Duration
	lastReport Event       // the last Awaiting event
	marks      map[int]int // descriptors of the marks of awaited orphans, by PID
	// isHangupInherited is true if the command ignored SIGHUP when it exited. All its descendants
	// inherit that, so it does not identify a daemon.
	isHangupInherited bool
}

// recordTermination notes the current descendants if s is SIGTERM or SIGINT. isSent is true if the
// signal has already arrived, so that a process may have started to ignore it since.
func (g *guardian) recordTermination(s syscall.Signal, scope signalScope, isSent bool) {
	if s != syscall.SIGTERM && s != syscall.SIGINT {
		return
	}
	for _, p := range g.descendants() {
		d := delivered
		switch {
		case scope == commandGroup && p.group != g.commandPID:
			d = missed
		case !p.ignores(s):
		case s == syscall.SIGINT && p.ignores(syscall.SIGQUIT): // as in the background jobs of a script
			d = missed
		case s == syscall.SIGINT:
			d = uncertain
		case !isSent:
			d = discarded
		}
		if g.drain.deliveries[p.pid] < delivered {
			g.drain.deliveries[p.pid] = max(g.drain.deliveries[p.pid], d)
		}
	}
}

// continueDrain performs the current step, and reports whether no awaited process remains.
func (g *guardian) continueDrain() (done bool) {
	// A signal that is about to be forwarded determines which processes need SIGTERM.
	if g.drain.step == 0 || g.stopping || g.pendingForwards > 0 {
		return false
	}
	if g.drain.step != AwaitAll {
		g.drain.interval = min(max(2*g.drain.interval, minDrainInterval), maxDrainInterval)
		g.drain.poll = time.After(g.drain.interval)
	}
	// A list misses the child of a process that forks and exits during the scan, so confirm it.
	for range 2 {
		all := g.descendants()
		if len(all) == 0 {
			return false // reap detects the end of the tree without the races of a process list
		}
		roles := g.assignRoles(all)
		awaited := slices.DeleteFunc(slices.Clone(all), func(p process) bool { return !g.awaits(p, roles[p.pid]) })
		if len(awaited) > 0 {
			g.reportAwaited(awaited)
			g.terminate(awaited, roles)
			g.killRemaining(awaited, len(awaited) == len(all))
			return false
		}
	}
	return true
}

// awaits reports whether the drain continues while p is running.
func (g *guardian) awaits(p process, r role) bool {
	switch {
	case g.drain.step == AwaitAll:
		return true
	case g.drain.step == AwaitWork:
		return r == worker && identifiesDaemons
	case r == daemon:
		return !g.deniedPIDs[p.pid] // it would never exit
	}
	return r != successor
}

// reportAwaited sends an Awaiting event if the awaited processes have changed.
func (g *guardian) reportAwaited(awaited []process) {
	g.markAwaited(awaited)
	if e := newListEvent(Awaiting, awaited); e != g.drain.lastReport {
		g.drain.lastReport = e
		g.sendEvent(e)
	}
}

// newListEvent returns an event that counts the processes and names the first.
func newListEvent(kind EventKind, list []process) Event {
	if len(list) == 0 {
		return Event{Kind: kind}
	}
	return Event{Kind: kind, Remaining: len(list), PID: list[0].pid, Name: list[0].name}
}

// terminate sends SIGTERM to the orphans that the current step selects, and to their descendants.
// It leaves the children of a terminating process to that process.
func (g *guardian) terminate(awaited []process, roles map[int]role) {
	if g.drain.step < AwaitCleanup {
		return
	}
	// A worker may need a daemon for its cleanup, as ssh needs its shared connection.
	hasWorker := slices.ContainsFunc(awaited, func(p process) bool { return roles[p.pid] == worker })
	var targets []process
	isTarget := map[int]bool{}
	for _, p := range awaited {
		d := g.drain.deliveries[p.pid]
		isSelected := g.drain.step >= Terminate || d == missed || (roles[p.pid] == daemon && !hasWorker)
		if d < delivered && (isTarget[p.parent] || (p.isOrphan() && isSelected)) {
			targets, isTarget[p.pid] = append(targets, p), true
		}
	}
	for _, p := range targets {
		g.drain.deliveries[p.pid] = delivered
		if p.ignores(syscall.SIGTERM) {
			g.drain.deliveries[p.pid] = discarded
		}
		g.signal(p, syscall.SIGTERM)
		g.signal(p, syscall.SIGCONT)
	}
	if len(targets) > 0 {
		g.sendEvent(newListEvent(Terminated, targets))
	}
}

// killRemaining kills the awaited processes if the current step requires that.
func (g *guardian) killRemaining(awaited []process, isWholeTree bool) {
	isShuttingDown := func(p process) bool { return g.drain.deliveries[p.pid] == delivered }
	switch {
	case g.drain.step < KillIgnoring:
	case g.drain.step == KillIgnoring && slices.ContainsFunc(awaited, isShuttingDown):
	case isWholeTree:
		g.killAll()
	default:
		for _, p := range awaited {
			g.signal(p, syscall.SIGKILL)
		}
	}
}
