//go:build unix

package proctree

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Tree is a running command and its descendants.
type Tree struct {
	// Events must be read until it is closed, which happens when the whole tree has exited or after
	// Detach.
	Events <-chan Event
	// PID is the process ID and process group ID of the command.
	PID int

	guardian        *os.Process
	conn            *os.File
	isAuxiliary     bool   // see Command.Output
	group           *Group // see Command.Group
	keepRunningOnce sync.Once
}

// The supervisor and the guardian exchange one line per message.
const (
	startedFormat = "started %d %d\n"     // the command's PID and an errno
	eventFormat   = "%s %d %d %d %d %q\n" // the fields of an Event
	// requestFormat is the format of an operation and its argument. The argument is a signal number
	// or a systemClock time in milliseconds.
	requestFormat = "%s %d\n"

	// guardianFinished is the last event of a guardian that exits normally.
	guardianFinished EventKind = "finished"

	opSignal = "signal"
	opRelay  = "relay"
	opStop   = "stop"
	opDrain  = "drain"
	opKill   = "kill"
	opKillIn = "kill-in"
	opDetach = "leave"
	opGroup  = "group"
)

// Start starts a command under a guardian. If the command cannot be executed, the error is a
// syscall.Errno or ErrDeadline.
func Start(c Command) (*Tree, error) {
	t, err := c.Group.startGuardian(c)
	if err != nil {
		return nil, fmt.Errorf("start guardian: %w", err)
	}
	if !c.Deadline.IsZero() { // a suspended guardian would neither respond nor kill the command
		defer time.AfterFunc(time.Until(c.Deadline), t.keepGuardianRunning).Stop()
	}
	r := bufio.NewReader(t.conn)
	var errno syscall.Errno
	if _, err := fmt.Fscanf(r, startedFormat, &t.PID, &errno); err != nil || errno != 0 {
		_ = t.conn.Close()
		state, _ := t.guardian.Wait()
		t.group.remove(t)
		if errno == errLate {
			return nil, ErrDeadline
		}
		if errno != 0 {
			return nil, errno
		}
		t.killUnguarded() // the command may have started
		return nil, fmt.Errorf("start guardian: process exited: %v", state)
	}
	if t.group != nil {
		t.sendRequest(opGroup, 0)
	}
	events := make(chan Event)
	t.Events = events
	go t.readEvents(r, events)
	return t, nil
}

func startGuardian(c Command) (*Tree, error) {
	binary, err := executablePath()
	if err != nil {
		return nil, err
	}
	streams, release, err := c.openStreams()
	if err != nil {
		return nil, err
	}
	defer release()
	local, remote, err := socketPair()
	if err != nil {
		return nil, err
	}
	t := &Tree{conn: local, isAuxiliary: c.Output != nil}
	// The guardian starts the command only after this request.
	t.KillIn(time.Until(cmp.Or(c.Deadline, time.Now().Add(noDeadline))))
	adoptOrphans() // in case the guardian is killed
	attr := &os.ProcAttr{
		Env:   c.Env,
		Files: streams,
		Sys:   &syscall.SysProcAttr{Setpgid: true},
	}
	resumeOnParentExit(attr.Sys)
	terminal := noTerminal
	if c.Terminal != nil {
		terminal = int(c.Terminal.Fd())
	}
	args := []string{
		guardianName,
		strconv.Itoa(remote),
		strconv.Itoa(terminal),
		c.Path,
		strconv.FormatBool(c.WaitForDescendants),
	}
	t.guardian, err = os.StartProcess(binary, append(args, c.Args...), attr)
	_ = syscall.Close(remote)
	if err != nil {
		_ = local.Close()
		return nil, err
	}
	return t, nil
}

// socketPair returns both ends of a new connection. The next child process inherits the remote end
// under its current descriptor number. It is not moved to a lower number such as 3, because the
// user may have opened that descriptor for the command.
func socketPair() (local *os.File, remote int, err error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, 0, err
	}
	syscall.CloseOnExec(fds[0])
	err = syscall.SetNonblock(fds[0], true) // required for deadlines
	return os.NewFile(uintptr(fds[0]), "guardian"), fds[1], err
}

// readEvents forwards the guardian's events until the guardian exits.
func (t *Tree) readEvents(r *bufio.Reader, events chan<- Event) {
	defer close(events)
	var exited, finished bool
	for {
		var e Event
		_, err := fmt.Fscanf(r, eventFormat, &e.Kind, &e.Code, &e.Signal, &e.Remaining, &e.PID, &e.Name)
		if err != nil {
			break
		}
		finished = e.Kind == guardianFinished
		if finished {
			break
		}
		exited = exited || e.Kind == Exited
		events <- e
	}
	_, _ = t.guardian.Wait() // the status is unavailable if SIGCHLD is ignored
	t.group.remove(t)
	// If the guardian was killed, the kernel has killed the command too, unless it had already
	// exited. This process has adopted the command's descendants and must kill them.
	if !exited || !finished {
		t.killUnguarded()
		events <- Event{Kind: Exited, Code: signalExitBase + int(syscall.SIGKILL)}
	}
	_ = t.conn.Close()
}

// killUnguarded kills the processes that a dead guardian has left behind.
func (t *Tree) killUnguarded() {
	switch {
	case t.group != nil:
		t.group.killOrphans(t.PID)
	case !t.isAuxiliary:
		killOrphans(t.PID)
	case t.PID != 0: // the descendants of this process include the main command
		_ = syscall.Kill(-t.PID, syscall.SIGKILL)
	}
}

// Signal forwards a signal that the supervisor received to the command's process group. The
// guardian drops it if the original sender has signaled that group too.
func (t *Tree) Signal(s syscall.Signal) { t.sendRequest(opSignal, int(s)) }

// Relay sends the signal of a ParentSignaled event to the command's process group. Call it only if
// the supervisor did not receive the same signal. In that case, the sender addressed only the
// command's parent, as in "kill $PPID".
func (t *Tree) Relay(s syscall.Signal) { t.sendRequest(opRelay, int(s)) }

// Stop sends SIGTERM to every process in the tree, and resumes those that are suspended.
func (t *Tree) Stop() {
	t.sendRequest(opStop, 0)
	t.keepGuardianRunning()
}

// Drain applies a step to the descendants of an exited command, now and as further processes become
// orphans. It detaches once no process remains for which the step waits.
func (t *Tree) Drain(step DrainStep) { t.sendRequest(opDrain, int(step)) }

// Kill kills every process in the tree.
func (t *Tree) Kill() {
	t.sendRequest(opKill, 0)
	t.keepGuardianRunning()
}

// keepGuardianRunning repeatedly sends SIGCONT to the guardian until it exits. The command can
// suspend its process group at any time, and the guardian may be a member of that group.
func (t *Tree) keepGuardianRunning() {
	t.keepRunningOnce.Do(func() {
		go func() {
			for t.guardian.Signal(syscall.SIGCONT) == nil {
				time.Sleep(resumeInterval)
			}
		}()
	})
}

// KillIn makes the guardian kill the tree after d, even if the calling process hangs or is
// suspended. It replaces the deadline of any earlier call.
func (t *Tree) KillIn(d time.Duration) {
	// Use a single non-blocking write, because a guardian that is suspended together with the
	// command does not read its connection. A short write deadline would not work, because it can
	// expire before the write starts.
	if raw, err := t.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_, _ = syscall.Write(int(fd),
				fmt.Appendf(nil, requestFormat, opKillIn, (systemClock()+max(d, 0)).Milliseconds()))
		})
	}
}

// Detach stops the guardian and lets the command's remaining descendants keep running.
func (t *Tree) Detach() { t.sendRequest(opDetach, 0) }

const (
	noDeadline   = 100 * 365 * 24 * time.Hour
	writeTimeout = time.Second
	// resumeInterval is how often keepGuardianRunning sends SIGCONT. It must be shorter than the
	// safety margin by which a command is killed before its lock expires.
	resumeInterval = 50 * time.Millisecond
)

// sendRequest sends a request to the guardian. If the write times out, it kills the guardian, and
// readEvents then kills the tree.
func (t *Tree) sendRequest(op string, arg int) {
	_ = t.guardian.Signal(syscall.SIGCONT)
	_ = t.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := fmt.Fprintf(t.conn, requestFormat, op, arg); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = t.guardian.Kill()
	}
}
