package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Signals buffers the signals that this process receives.
type signals struct{ c chan os.Signal }

// SignalBuffer is the number of unhandled signals to buffer. Further signals are dropped.
const manySignals = 16

// CatchSignals starts catching the given signals. A signal that was ignored at startup, such as
// SIGHUP under nohup, stays ignored in this process and its children.
func catchSignals(sigs ...os.Signal) *signals {
	s := &signals{c: make(chan os.Signal, manySignals)}
	for _, sig := range sigs {
		if !signal.Ignored(sig) {
			signal.Notify(s.c, sig)
		}
	}
	return s
}

// Stop restores the default handling of the signals.
func (s *signals) stop() { signal.Stop(s.c) }

// Context returns a context that is canceled with an *exit.SignalError when a signal interrupts the
// wait. After the returned function has been called, each such signal is either the context's cause
// or still buffered in s.
func (s *signals) ending(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case sig := <-s.c:
				if number, ok := sig.(syscall.Signal); ok && interruptsWait(sig) {
					cancel(&signalError{number})
					if stoppedBy(ctx) == nil { // ctx ended first
						s.putBack(sig)
					}
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}

// putBack returns a signal to c for the next reader.
func (s *signals) putBack(sig os.Signal) {
	select {
	case s.c <- sig:
	default:
	}
}

// isTermination reports whether sig asks the program to exit. Other signals, such as SIGHUP, may
// only ask a command to reload.
func isTermination(sig os.Signal) bool { return sig == syscall.SIGTERM || sig == os.Interrupt }

// InterruptContext returns a context that is canceled by the first SIGINT or SIGTERM. A second
// signal terminates the process.
func untilSignal(ctx context.Context) (context.Context, func()) {
	s := catchSignals(os.Interrupt, syscall.SIGTERM)
	ctx, release := s.ending(ctx)
	unregister := context.AfterFunc(ctx, s.stop)
	return ctx, func() {
		unregister()
		s.stop()
		release()
	}
}

// A SignalError reports that a signal interrupted the program.
type signalError struct{ signal syscall.Signal }

func (e *signalError) Error() string { return e.signal.String() }

// SignalCause returns the signal error that canceled ctx, or nil if there is none.
func stoppedBy(ctx context.Context) *signalError {
	cause, _ := context.Cause(ctx).(*signalError) //nolint:errorlint // the cause is never wrapped
	return cause
}
