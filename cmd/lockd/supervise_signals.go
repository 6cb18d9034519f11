package main

import (
	"os"
	"slices"
	"syscall"
	"time"
)

// receive schedules a signal that this program received for forwarding.
func (s *supervisor) receive(sig os.Signal) {
	s.terminating = s.terminating || terminates(sig)
	s.received[sig] = time.Now()
	if s.arrived = append(s.arrived, sig); len(s.arrived) == 1 {
		s.settled.Reset(settleTime)
	}
}

// scheduleRelay queues a signal that the guardian received. The guardian is the command's
// parent, so "kill $PPID" reaches it instead of this program.
func (s *supervisor) scheduleRelay(sig os.Signal) {
	s.terminating = s.terminating || terminates(sig)
	if time.Since(s.received[sig]) < sameEventTime {
		return
	}
	if s.unrelayed = append(s.unrelayed, sig); len(s.unrelayed) == 1 {
		s.relayDue.Reset(relayTime)
	}
}

// forward sends the command the signals that this program received.
func (s *supervisor) forward() {
	s.deliver(s.arrived, s.child.Signal)
	s.arrived = nil
}

// relay sends the command the signals that only the guardian received. If this program received one
// too, the sender signaled every process, as systemd does, and the command already has it.
func (s *supervisor) relay() {
	s.deliver(slices.DeleteFunc(s.unrelayed, func(sig os.Signal) bool {
		return time.Since(s.received[sig]) < sameEventTime
	}), s.child.relay)
	s.unrelayed = nil
}

// deliver sends each distinct signal once. A second interrupt kills the command.
func (s *supervisor) deliver(signals []os.Signal, send func(syscall.Signal)) {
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
		if s.leaving != nil && terminates(sig) {
			s.leaving()
			s.leaving = nil
		}
		send(number(sig))
	}
}

// interrupted handles a Ctrl-C that the terminal sent to the command. A second one kills the
// command, unless it edits its own input, as an interactive shell does.
func (s *supervisor) interrupted() {
	s.terminating = true
	if !s.child.readsLines() {
		return
	}
	now := time.Now()
	if now.Sub(s.typed) < insistTime {
		s.child.Kill()
	}
	s.typed = now
}
