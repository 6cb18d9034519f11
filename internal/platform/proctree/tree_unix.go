//go:build unix

package proctree

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Tree is a running command with all that it started.
type Tree struct {
	Events <-chan Event // to be read until it is closed: when nothing of the command runs any more, or after Leave
	PID    int          // of the command, and the number of its process group

	guardian *os.Process
	orders   *os.File
	ending   sync.Once
}

// What the program and its guardian tell each other, a line each.
const (
	startedLine = "started %d %d\n"     // the pid of the command, or the number of the error
	eventLine   = "%s %d %d %d %d %q\n" // the fields of an Event
	orderLine   = "%s %d\n"             // an order, and its signal or its time in milliseconds of systemClock

	orderSignal = "signal"
	orderRelay  = "relay"
	orderStop   = "stop"
	orderKill   = "kill"
	orderKillIn = "kill-in"
	orderLeave  = "leave"
)

// Start starts a command under a guardian. The error of a command that cannot be executed is a syscall.Errno.
func Start(c Command) (*Tree, error) {
	t, err := startGuardian(c)
	if err != nil {
		return nil, fmt.Errorf("start a guardian: %w", err)
	}
	said := bufio.NewReader(t.orders)
	var failed syscall.Errno
	if _, err := fmt.Fscanf(said, startedLine, &t.PID, &failed); err != nil || failed != 0 {
		_ = t.orders.Close()
		state, _ := t.guardian.Wait()
		if failed != 0 {
			return nil, failed
		}
		return nil, fmt.Errorf("start a guardian: it ended: %v", state)
	}
	events := make(chan Event)
	t.Events = events
	go t.watch(said, events)
	return t, nil
}

func startGuardian(c Command) (*Tree, error) {
	program, err := thisProgram()
	if err != nil {
		return nil, err
	}
	ours, theirs, err := connection()
	if err != nil {
		return nil, err
	}
	t := &Tree{orders: ours}
	if !c.Deadline.IsZero() {
		t.KillIn(time.Until(c.Deadline))
	}
	adoptOrphans() // should the guardian be killed, they are ours
	attr := &os.ProcAttr{Env: c.Env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}, Sys: &syscall.SysProcAttr{Setpgid: true}}
	wakeWithoutParent(attr.Sys)
	terminal := noTerminal
	if c.Terminal != nil {
		terminal = int(c.Terminal.Fd())
	}
	args := []string{guardianName, strconv.Itoa(theirs), strconv.Itoa(terminal), c.Path, strconv.FormatBool(c.UntilLast)}
	t.guardian, err = os.StartProcess(program, append(args, c.Args...), attr)
	_ = syscall.Close(theirs)
	if err != nil {
		_ = ours.Close()
		return nil, err
	}
	return t, nil
}

// connection returns two ends of a connection. Theirs is inherited by the next program that is started, under the same number: the
// numbers below it may be files that somebody has opened for the command.
func connection() (ours *os.File, theirs int, err error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, 0, err
	}
	syscall.CloseOnExec(ends[0])
	err = syscall.SetNonblock(ends[0], true) // for time limits
	return os.NewFile(uintptr(ends[0]), "guardian"), ends[1], err
}

// watch passes on what the guardian tells.
func (t *Tree) watch(said *bufio.Reader, events chan<- Event) {
	defer close(events)
	var ended bool
	for {
		var e Event
		if _, err := fmt.Fscanf(said, eventLine, &e.What, &e.Code, &e.Signal, &e.Left, &e.PID, &e.Name); err != nil {
			break
		}
		ended = ended || e.What == Ended
		events <- e
	}
	_, _ = t.guardian.Wait()
	if !ended { // it was killed, and the command with it. What the command started is ours now
		endOrphans(t.PID)
		events <- Event{What: Ended, Code: signalled + int(syscall.SIGKILL)}
	}
	_ = t.orders.Close()
}

// Signal sends a signal to the process group of the command, unless whoever sent it to this program has sent it there too.
func (t *Tree) Signal(s syscall.Signal) { t.order(orderSignal, int(s)) }

// Relay sends the signal of a Heard event to the process group of the command. Call it if this
// program did not receive the signal too, which means that the sender addressed only the command's
// parent, as in "kill $PPID".
func (t *Tree) Relay(s syscall.Signal) { t.order(orderRelay, int(s)) }

// Stop asks everything to end, also what is stopped.
func (t *Tree) Stop() {
	t.order(orderStop, 0)
	t.ending.Do(t.stayAwake)
}

// Kill ends everything.
func (t *Tree) Kill() {
	t.order(orderKill, 0)
	t.ending.Do(t.stayAwake)
}

// stayAwake continues the guardian until it has ended: the command can stop its process group at any time, and the guardian with it.
func (t *Tree) stayAwake() {
	go func() {
		for t.guardian.Signal(syscall.SIGCONT) == nil {
			time.Sleep(wakeTime)
		}
	}()
}

// KillIn ends everything after a time, unless it is called again before that. So everything ends too when this program hangs or is stopped.
func (t *Tree) KillIn(d time.Duration) {
	// It writes once and never waits: a guardian that is stopped with the command does not read. A short write deadline would not do,
	// because it can pass before the write begins.
	if raw, err := t.orders.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_, _ = syscall.Write(int(fd), fmt.Appendf(nil, orderLine, orderKillIn, (systemClock()+max(d, 0)).Milliseconds()))
		})
	}
}

// Leave lets what the command has left behind go on without a guardian.
func (t *Tree) Leave() { t.order(orderLeave, 0) }

const (
	answerTime = time.Second
	wakeTime   = 50 * time.Millisecond // less than what a command is killed before its time
)

// order tells the guardian what to do. One that does not listen is killed, and watch does the rest.
func (t *Tree) order(what string, n int) {
	_ = t.guardian.Signal(syscall.SIGCONT)
	_ = t.orders.SetWriteDeadline(time.Now().Add(answerTime))
	if _, err := fmt.Fprintf(t.orders, orderLine, what, n); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = t.guardian.Kill()
	}
}
