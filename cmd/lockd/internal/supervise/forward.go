package supervise

import (
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// coalesceWindow is the period within which duplicate signals are merged. For example,
	// timeout(1) signals lockd and then lockd's process group, so lockd receives the signal twice.
	coalesceWindow = 20 * time.Millisecond
	// relayDelay is how long to wait before relaying a signal that the guardian received. If this
	// process receives the same signal in the meantime, it is not relayed.
	relayDelay = 100 * time.Millisecond
	// sameEventWindow is used to match signals. If this process and the guardian receive the same
	// signal within this period, the two are assumed to have one sender.
	sameEventWindow = 500 * time.Millisecond
	// doubleInterruptWindow is the period within which a second Ctrl-C kills the command.
	doubleInterruptWindow = 3 * time.Second
)

// A forwarder delivers signals to a running command, and records whether they have asked it to
// stop. A signal that reaches both this process and the guardian is delivered at most once.
//
// The owner calls forward and relay when their timers fire.
type forwarder struct {
	signals     *Signals
	child       *child
	onTerminate func() // see Supervisor.OnTerminate; nil once it has been called

	terminating bool // SIGTERM or SIGINT has arrived
	// shuttingDown is like terminating, but excludes a Ctrl-C for a command that edits its own
	// input. An interactive shell keeps running after that, so a later exit is an ordinary one.
	shuttingDown bool
	// interrupted is like shuttingDown, but includes SIGQUIT and a SIGHUP that is not a reload.
	interrupted bool

	receivedAt       map[os.Signal]time.Time // when each signal was last received
	signalsToForward []os.Signal             // received and not yet forwarded
	forwardTimer     *time.Timer             // fires when it is time to forward signals
	signalsToRelay   []os.Signal             // received by the guardian and not yet relayed
	relayTimer       *time.Timer             // fires when it is time to relay signals
	interrupts       int                     // number of SIGINTs delivered so far
	lastCtrlC        time.Time
}

func newForwarder(signals *Signals, c *child, onTerminate func()) forwarder {
	f := forwarder{
		signals: signals, child: c, onTerminate: onTerminate,
		receivedAt: map[os.Signal]time.Time{}, forwardTimer: time.NewTimer(0), relayTimer: time.NewTimer(0),
	}
	f.forwardTimer.Stop()
	f.relayTimer.Stop()
	return f
}

// hasPending reports whether a signal is waiting to be forwarded or relayed.
func (f *forwarder) hasPending() bool { return len(f.signalsToForward)+len(f.signalsToRelay) > 0 }

// handleSignal handles a signal that this process received.
func (f *forwarder) handleSignal(sig os.Signal) {
	if f.child.interrupt != nil && interruptsWait(sig) {
		f.terminating = true
		f.child.interrupt()
	} else {
		f.scheduleForward(sig)
	}
}

// scheduleForward queues a signal that this process received, to be forwarded to the command.
func (f *forwarder) scheduleForward(sig os.Signal) {
	f.recordSignal(sig)
	f.receivedAt[sig] = time.Now()
	f.signalsToForward = append(f.signalsToForward, sig)
	if len(f.signalsToForward) == 1 {
		f.forwardTimer.Reset(coalesceWindow)
	}
}

// scheduleRelay queues a signal that the guardian received. The guardian (see package proctree) is
// the command's parent, so "kill $PPID" reaches the guardian and not this process.
func (f *forwarder) scheduleRelay(sig os.Signal) {
	f.recordSignal(sig)
	if time.Since(f.receivedAt[sig]) < sameEventWindow {
		return
	}
	f.signalsToRelay = append(f.signalsToRelay, sig)
	if len(f.signalsToRelay) == 1 {
		f.relayTimer.Reset(relayDelay)
	}
}

// recordSignal notes whether a signal asks the command to stop.
func (f *forwarder) recordSignal(sig os.Signal) {
	f.interrupted = f.interrupted || f.signals.interrupts(sig)
	if isTermination(sig) {
		f.terminating, f.shuttingDown = true, true
	}
}

// forward sends the command the signals that this process received.
func (f *forwarder) forward() {
	f.deliver(f.signalsToForward, f.child.Signal)
	f.signalsToForward = nil
}

// relay sends the command the signals that only the guardian received. It skips a signal that this
// process received too. In that case the sender has signaled every process, as systemd does, so the
// command has already received the signal.
func (f *forwarder) relay() {
	f.deliver(slices.DeleteFunc(f.signalsToRelay, func(sig os.Signal) bool {
		return time.Since(f.receivedAt[sig]) < sameEventWindow
	}), f.child.relay)
	f.signalsToRelay = nil
}

// deliver sends each distinct signal once. A second interrupt kills the command.
func (f *forwarder) deliver(signals []os.Signal, send func(syscall.Signal)) {
	for i, sig := range signals {
		if slices.Contains(signals[:i], sig) {
			continue
		}
		if sig == os.Interrupt {
			f.interrupts++
			if f.interrupts > 1 {
				f.child.Kill()
				return
			}
		}
		if f.onTerminate != nil && isTermination(sig) {
			f.onTerminate()
			f.onTerminate = nil
		}
		send(signalNumber(sig))
	}
}

// handleGroupSignal handles a signal that the command's process group received on a terminal.
// SIGTERM does not come from the terminal, but from a script that ends its own background jobs.
func (f *forwarder) handleGroupSignal(sig syscall.Signal) {
	switch {
	case sig == syscall.SIGINT:
		f.handleCtrlC()
	case !isTermination(sig):
		f.recordSignal(sig)
	}
}

// handleCtrlC handles a Ctrl-C that the terminal sent to the command. A second Ctrl-C kills the
// command, unless the command does its own line editing, as an interactive shell does.
func (f *forwarder) handleCtrlC() {
	f.terminating = true
	if !f.child.isCanonicalMode() {
		return
	}
	f.recordSignal(os.Interrupt)
	now := time.Now()
	if now.Sub(f.lastCtrlC) < doubleInterruptWindow {
		f.child.Kill()
	}
	f.lastCtrlC = now
}
