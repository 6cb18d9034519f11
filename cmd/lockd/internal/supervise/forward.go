package supervise

import (
	"os"
	"slices"
	"syscall"
	"time"
)

// receive schedules a signal that this process received for forwarding.
func (s *Supervisor) receive(sig os.Signal) {
	s.terminating = s.terminating || isTermination(sig)
	s.received[sig] = time.Now()
	if s.pending = append(s.pending, sig); len(s.pending) == 1 {
		s.forwardTimer.Reset(coalesceWindow)
	}
}

// scheduleRelay queues a signal that the guardian received. The guardian is the command's parent,
// so "kill $PPID" reaches it instead of this process.
func (s *Supervisor) scheduleRelay(sig os.Signal) {
	s.terminating = s.terminating || isTermination(sig)
	if time.Since(s.received[sig]) < sameEventWindow {
		return
	}
	if s.unrelayed = append(s.unrelayed, sig); len(s.unrelayed) == 1 {
		s.relayTimer.Reset(relayDelay)
	}
}

// forward sends the command the signals that this process received.
func (s *Supervisor) forward() {
	s.deliver(s.pending, s.child.Signal)
	s.pending = nil
}

// relay sends the command the signals that only the guardian received. If this process received one
// too, the sender signaled every process, as systemd does, and the command already has it.
func (s *Supervisor) relay() {
	s.deliver(slices.DeleteFunc(s.unrelayed, func(sig os.Signal) bool {
		return time.Since(s.received[sig]) < sameEventWindow
	}), s.child.relay)
	s.unrelayed = nil
}

// deliver sends each distinct signal once. A second interrupt kills the command.
func (s *Supervisor) deliver(signals []os.Signal, send func(syscall.Signal)) {
	for i, sig := range signals {
		if slices.Contains(signals[:i], sig) {
			continue
		}
		if sig == os.Interrupt {
			if s.interrupts++; s.interrupts > 1 {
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

// handleCtrlC handles a Ctrl-C that the terminal sent to the command. A second one kills the
// command, unless it edits its own input, as an interactive shell does.
func (s *Supervisor) handleCtrlC() {
	s.terminating = true
	if !s.child.isCanonicalMode() {
		return
	}
	now := time.Now()
	if now.Sub(s.lastCtrlC) < doubleInterruptWindow {
		s.child.Kill()
	}
	s.lastCtrlC = now
}
