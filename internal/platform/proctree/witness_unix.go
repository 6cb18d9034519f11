//go:build unix

package proctree

import (
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// A Witness distinguishes a signal for the calling process alone from a signal for a whole tree of
// processes, such as a guardian or systemd sends. It is a child process that only the second kind
// reaches. See listenerName.
type Witness struct {
	process    *os.Process
	signaledAt atomic.Pointer[time.Time] // when the child last reported a signal other than probeSignal
	probed     chan struct{}             // receives a value when the child reports probeSignal
	exited     chan struct{}
}

// probeSignal checks that the child has reported all earlier signals. Its number is higher than
// that of any signal that terminates a process, so it is delivered last.
const probeSignal = syscall.SIGWINCH

// StartWitness starts a Witness. The caller must close it.
func StartWitness() (*Witness, error) {
	const ownGroup = 0
	pid, conn, err := forkListener(ownGroup, &syscall.SysProcAttr{})
	if err != nil {
		return nil, err
	}
	w := &Witness{probed: make(chan struct{}, 1), exited: make(chan struct{})}
	w.process, _ = os.FindProcess(pid) // always succeeds on Unix
	go func() {
		defer close(w.exited)
		readSignals(conn, func(s syscall.Signal) {
			if s != probeSignal {
				w.signaledAt.Store(new(time.Now()))
				return
			}
			select {
			case w.probed <- struct{}{}:
			default:
			}
		})
	}()
	return w, nil
}

// SignaledAlone reports whether a signal that the calling process has just received was sent to no
// other process. It blocks until a sender has had time to reach the child. If the child has been
// killed, the result is false.
func (w *Witness) SignaledAlone() bool {
	since := time.Now().Add(-duplicateWindow)
	time.Sleep(duplicateWindow)
	select {
	case <-w.probed: // discard the report of an earlier probe
	default:
	}
	for {
		_ = w.process.Signal(probeSignal) // repeated, because a child that is starting ignores it
		select {
		case <-w.probed:
			at := w.signaledAt.Load()
			return at == nil || at.Before(since)
		case <-w.exited:
			return false
		case <-time.After(pollInterval):
		}
	}
}

// Close ends the child process.
func (w *Witness) Close() {
	_ = w.process.Kill()
	_, _ = w.process.Wait()
}
