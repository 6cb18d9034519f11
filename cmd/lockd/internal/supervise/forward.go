package supervise

import (
	"os"
	"slices"
	"syscall"
	"time"
)

// scheduleForward queues a signal that this process received, to be forwarded to the command.
func (s *Supervisor) scheduleForward(sig os.Signal) {
	s.recordSignal(sig)
	s.receivedAt[sig] = time.Now()
	s.signalsToForward = append(s.signalsToForward, sig)
	if len(s.signalsToForward) == 1 {
		s.forwardTimer.Reset(coalesceWindow)
	}
}

// scheduleRelay queues a signal that the guardian received. The guardian (see package proctree) is
// the command's parent, so "kill $PPID" reaches the guardian and not this process.
func (s *Supervisor) scheduleRelay(sig os.Signal) {
	s.recordSignal(sig)
	if time.Since(s.receivedAt[sig]) < sameEventWindow {
		return
	}
	s.signalsToRelay = append(s.signalsToRelay, sig)
	if len(s.signalsToRelay) == 1 {
		s.relayTimer.Reset(relayDelay)
	}
}

// recordSignal notes whether a signal asks the command to stop.
func (s *Supervisor) recordSignal(sig os.Signal) {
	s.interrupted = s.interrupted || s.Signals.interrupts(sig)
	if isTermination(sig) {
		s.terminating, s.shuttingDown = true, true
	}
}

// forward sends the command the signals that this process received.
func (s *Supervisor) forward() {
	s.deliver(s.signalsToForward, s.child.Signal)
	s.signalsToForward = nil
}

// relay sends the command the signals that only the guardian received. It skips a signal that this
// process received too. In that case the sender has signaled every process, as systemd does, so the
// command has already received the signal.
func (s *Supervisor) relay() {
	s.deliver(slices.DeleteFunc(s.signalsToRelay, func(sig os.Signal) bool {
		return time.Since(s.receivedAt[sig]) < sameEventWindow
	}), s.child.relay)
	s.signalsToRelay = nil
}

// deliver sends each distinct signal once. A second interrupt kills the command.
func (s *Supervisor) deliver(signals []os.Signal, send func(syscall.Signal)) {
	for i, sig := range signals {
		if slices.Contains(signals[:i], sig) {
			continue
		}
		if sig == os.Interrupt {
			s.interrupts++
			if s.interrupts > 1 {
				s.child.Kill()
				return
			}
		}
		if s.OnTerminate != nil && isTermination(sig) {
			s.OnTerminate()
			s.OnTerminate = nil
		}
		send(signalNumber(sig))
	}
}

// handleGroupSignal handles a signal that the command's process group received on a terminal.
// SIGTERM does not come from the terminal, but from a script that ends its own background jobs.
func (s *Supervisor) handleGroupSignal(sig syscall.Signal) {
	switch {
	case sig == syscall.SIGINT:
		s.handleCtrlC()
	case !isTermination(sig):
		s.recordSignal(sig)
	}
}

// handleCtrlC handles a Ctrl-C that the terminal sent to the command. A second Ctrl-C kills the
// command, unless the command does its own line editing, as an interactive shell does.
func (s *Supervisor) handleCtrlC() {
	s.terminating = true
	if !s.child.isCanonicalMode() {
		return
	}
	s.recordSignal(os.Interrupt)
	now := time.Now()
	if now.Sub(s.lastCtrlC) < doubleInterruptWindow {
		s.child.Kill()
	}
	s.lastCtrlC = now
}
