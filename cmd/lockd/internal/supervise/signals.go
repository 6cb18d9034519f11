package supervise

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// Signals buffers the signals that this process receives.
type Signals struct {
	C chan os.Signal
	// HangupReloads is true if SIGHUP is a request to reload, which does not interrupt a wait.
	HangupReloads bool
	// OnOther, if not nil, receives the signals that do not cancel the result of Context.
	OnOther func(os.Signal)
}

// signalBuffer is the number of unhandled signals to buffer. Further signals are dropped.
const signalBuffer = 16

// CatchSignals starts catching the given signals. A signal that was ignored at startup, such as
// SIGHUP under nohup, stays ignored in this process and its children.
func CatchSignals(sigs ...os.Signal) *Signals {
	s := &Signals{C: make(chan os.Signal, signalBuffer)}
	for _, sig := range sigs {
		if !signal.Ignored(sig) {
			signal.Notify(s.C, sig)
		}
	}
	return s
}

// Stop restores the default handling of the signals.
func (s *Signals) Stop() { signal.Stop(s.C) }

// Context returns a context that is canceled with an *exit.SignalError when a signal such as SIGINT
// arrives. It also returns a stop function, which ends the wait for a signal.
//
// A signal that arrives concurrently with the stop function is not lost. After the function has
// returned, the signal is either the context's cause or still buffered in s.C.
func (s *Signals) Context(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case sig := <-s.C:
				if number, ok := sig.(syscall.Signal); ok && s.interrupts(sig) {
					cancel(&exit.SignalError{Signal: number})
					if SignalCause(ctx) == nil { // ctx was already canceled for another reason
						s.requeue(sig)
					}
					return
				}
				if s.OnOther != nil {
					s.OnOther(sig)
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

// interrupts reports whether sig ends a wait.
func (s *Signals) interrupts(sig os.Signal) bool {
	if sig == syscall.SIGHUP {
		return !s.HangupReloads
	}
	return interruptsWait(sig)
}

// requeue puts a signal back into s.C for the next reader.
func (s *Signals) requeue(sig os.Signal) {
	select {
	case s.C <- sig:
	default:
	}
}

// isTermination reports whether sig is a request to exit. Other signals, such as SIGHUP, may only
// be a request to reload.
func isTermination(sig os.Signal) bool { return sig == syscall.SIGTERM || sig == os.Interrupt }

// InterruptContext returns a context that is canceled by the first SIGINT or SIGTERM. A second
// signal terminates the process.
func InterruptContext(ctx context.Context) (context.Context, func()) {
	s := CatchSignals(os.Interrupt, syscall.SIGTERM)
	ctx, stopWaiting := s.Context(ctx)
	unregister := context.AfterFunc(ctx, s.Stop)
	return ctx, func() {
		unregister()
		s.Stop()
		stopWaiting()
	}
}

// SignalCause returns the signal error that canceled ctx, or nil if there is none.
func SignalCause(ctx context.Context) *exit.SignalError {
	cause, _ := context.Cause(ctx).(*exit.SignalError) //nolint:errorlint // the cause is never wrapped
	return cause
}
