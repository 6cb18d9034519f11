//go:build unix

package proctree

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// guardianName is the value of os.Args[0] that makes the binary run as a guardian.
const guardianName = "(guardian)"

const (
	guardianArgs = 5 // index in os.Args of the command's first argument
	listenerArgs = 3 // length of a listener's os.Args
	noTerminal   = -1
	signalBuffer = 100
)

// init checks whether this process was started as a guardian or a listener. If so, it runs that
// role and exits without reaching main. Packages are initialized in import path order, so this also
// skips most of the initialization that only the main program needs.
func init() { //nolint:gochecknoinits // see above
	if len(os.Args) > guardianArgs && os.Args[0] == guardianName {
		os.Exit(runGuardian(os.Args[1:guardianArgs], os.Args[guardianArgs:])) //nolint:forbidigo // see above
	}
	if len(os.Args) == listenerArgs && os.Args[0] == listenerName {
		os.Exit(runListener(os.Args[1], os.Args[2])) //nolint:forbidigo // see above
	}
}

// guardian is the state of the process that starts a command and supervises its descendants.
type guardian struct {
	supervisor       *os.File // connection to the supervisor
	supervisorExited bool
	requests         chan request // closed when the supervisor exits
	signals          chan os.Signal

	// commandPID is the PID and the process group ID of the command.
	commandPID int
	// inCommandGroup is true if the guardian has joined the command's process group.
	inCommandGroup bool
	// commandRunning is true until the command has been reaped.
	commandRunning bool
	// hasSiblings is true if the command belongs to a Group.
	hasSiblings bool

	// childExits receives SIGCHLD. It is separate from signals, which can be full.
	childExits chan os.Signal
	// events holds the events that wait for a supervisor that is not reading.
	events chan Event

	// listenerPID is 0 if there is no listener process. See listenerName.
	listenerPID int
	// groupSignals receives the signals that the listener reports.
	groupSignals chan syscall.Signal

	// receivedAt records, for each signal, when the guardian or the listener last received it from
	// another process. It is used to avoid forwarding a signal that the command has already
	// received.
	receivedAt map[syscall.Signal]time.Time
	// sentAt records when the guardian last sent each signal to the group, so that it does not
	// report its own signals as events.
	sentAt           map[syscall.Signal]time.Time
	signalsToForward chan syscall.Signal // signals that are ready to be forwarded
	pendingForwards  int                 // signals that have not arrived on signalsToForward

	drain drainState

	deadline    time.Time   // when the tree is to be killed
	exitEvent   *Event      // the command's exit, until it is reported
	exitTimer   *time.Timer // reports the exit even if descendants remain
	stopping    bool        // the tree has been sent SIGTERM or SIGKILL
	killing     bool        // the tree is being killed; never reset
	killTimer   *time.Timer // fires at the deadline, then for each retry
	killBackoff time.Duration
	deniedPIDs  map[int]bool // PIDs already reported as KillDenied
}

const (
	// exitReportDelay is how long the guardian waits before it reports the command's exit.
	// Descendants that exit during this time are not reported as still running.
	exitReportDelay = 100 * time.Millisecond
	// forwardDelay is how long the guardian waits before it forwards a signal from the supervisor.
	// A sender such as systemd signals every process in turn, including the command. The delay
	// gives the guardian time to receive that signal too, in which case it does not forward a
	// duplicate.
	forwardDelay = 30 * time.Millisecond
	// duplicateWindow is the period within which a repeated signal counts as the same signal.
	duplicateWindow = 500 * time.Millisecond
	// maxKillBackoff is the longest interval between attempts to kill the tree.
	maxKillBackoff = time.Second
	// maxQueuedEvents limits the repeatable events in guardian.events.
	maxQueuedEvents = 256
)

// request is a message from the supervisor to the guardian.
type request struct {
	op  string
	arg int64
}

// runGuardian runs the command in args to completion. params holds the connection's descriptor, the
// terminal's descriptor and the command's path. The result is the guardian's exit code.
func runGuardian(params, args []string) int {
	connFD, _ := strconv.Atoi(params[0]) // startGuardian formatted both numbers
	terminal, _ := strconv.Atoi(params[1])
	syscall.CloseOnExec(connFD)
	g := &guardian{
		supervisor:       os.NewFile(uintptr(connFD), "supervisor"),
		requests:         make(chan request),
		signals:          make(chan os.Signal, signalBuffer),
		childExits:       make(chan os.Signal, 1),
		events:           make(chan Event, maxQueuedEvents+2), // and Exited and DeadlineReached
		groupSignals:     make(chan syscall.Signal, signalBuffer),
		receivedAt:       map[syscall.Signal]time.Time{},
		sentAt:           map[syscall.Signal]time.Time{},
		signalsToForward: make(chan syscall.Signal, 100),
		drain:            drainState{deliveries: map[int]delivery{}},
		exitTimer:        time.NewTimer(0),
		killTimer:        time.NewTimer(0),
		killBackoff:      time.Millisecond,
		deniedPIDs:       map[int]bool{},
	}
	g.exitTimer.Stop()
	g.killTimer.Stop()
	becomeGuardian()
	signal.Notify(g.childExits, syscall.SIGCHLD)
	notifyForwarded(g.signals)
	go readRequests(g.supervisor, g.requests)
	errno := g.startCommand(params[2], args, terminal)
	fmt.Fprintf(g.supervisor, startedFormat, g.commandPID, errno)
	if !g.commandRunning {
		return 1
	}
	markProcess(g.commandPID)
	if terminal != noTerminal {
		g.startListener()
	}
	var writer sync.WaitGroup
	writer.Go(g.writeEvents)
	g.run()
	g.events <- Event{Kind: guardianFinished}
	close(g.events)
	writer.Wait()
	return 0
}

// notifyForwarded subscribes c to the signals that are forwarded to a command. A signal that is
// ignored, as under nohup(1), stays ignored so that the command inherits that.
func notifyForwarded(c chan<- os.Signal) {
	for _, s := range []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
	} {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
}

// run is the guardian's event loop. It returns when the whole tree has exited or the supervisor
// detaches from it.
func (g *guardian) run() {
	for requests, done := g.requests, false; !done; {
		select {
		case req, ok := <-requests:
			switch {
			case !ok:
				requests, g.supervisorExited = nil, true
				g.killAll()
			case req.op == opDetach:
				return
			case req.op == opDrain:
				g.drain.step, g.drain.interval = DrainStep(req.arg), 0
				done = g.continueDrain()
			default:
				g.handleRequest(req)
			}
		case s := <-g.signals:
			g.receiveSignal(s)
		case <-g.childExits:
			for range len(g.signals) { // the command may have sent them before it exited
				g.receiveSignal(<-g.signals)
			}
			done = g.reap() || g.continueDrain()
		case s := <-g.groupSignals:
			g.reportSignal(s, true)
		case s := <-g.signalsToForward:
			g.pendingForwards--
			g.forward(s)
			done = g.continueDrain()
		case <-g.drain.poll:
			done = g.continueDrain()
		case <-g.exitTimer.C:
			g.reportExit(g.descendants())
		case <-g.killTimer.C:
			isRetry := g.killing
			g.killAll()
			if !isRetry {
				g.sendEvent(Event{Kind: DeadlineReached})
			}
		}
	}
}

func (g *guardian) receiveSignal(s os.Signal) {
	number, _ := s.(syscall.Signal)
	g.reportSignal(number, g.inCommandGroup)
}

// readRequests sends the supervisor's requests to a channel, and closes the channel when the
// connection closes.
func readRequests(supervisor io.Reader, requests chan<- request) {
	defer close(requests)
	for r := bufio.NewReader(supervisor); ; {
		var req request
		if _, err := fmt.Fscanf(r, requestFormat, &req.op, &req.arg); err != nil {
			return
		}
		requests <- req
	}
}

func (g *guardian) handleRequest(req request) {
	switch req.op {
	case opSignal:
		g.pendingForwards++
		time.AfterFunc(forwardDelay, func() { g.signalsToForward <- syscall.Signal(req.arg) })
	case opRelay:
		delete(g.receivedAt, syscall.Signal(req.arg))
		clear(g.drain.deliveries)
		g.forward(syscall.Signal(req.arg))
	case opStop:
		g.stopping = true
		g.signalAll(syscall.SIGTERM)
		g.signalAll(syscall.SIGCONT)
		if !g.commandRunning {
			g.killAll()
		}
	case opGroup:
		g.hasSiblings = true
	case opKill:
		g.killAll()
	case opKillIn:
		if !g.killing {
			g.deadline = time.Now().Add(time.Duration(req.arg)*time.Millisecond - systemClock())
			g.killTimer.Reset(time.Until(g.deadline))
		}
		if p, ok := readProcess(g.commandPID); ok && g.commandRunning {
			// Send signal 0, which only checks permissions. If the command cannot be killed, the
			// supervisor is then notified before the deadline.
			g.signal(p, 0)
		}
	}
}

// forward sends the command a signal that the supervisor received, unless the sender signaled the
// command too.
func (g *guardian) forward(s syscall.Signal) {
	if time.Since(g.receivedAt[s]) < duplicateWindow {
		return
	}
	if g.commandRunning {
		g.recordTermination(s, commandGroup, false)
		g.signalGroup(s)
	} else {
		g.recordTermination(s, wholeTree, false)
		g.signalAll(s) // signal all descendants, which may be in other process groups
	}
}

// signalAll sends s to every process in the tree exactly once.
func (g *guardian) signalAll(s syscall.Signal) {
	groupSignaled := g.signalGroup(s)
	for _, p := range g.descendants() {
		if !groupSignaled || p.group != g.commandPID {
			g.signal(p, s)
		}
	}
}

// signalGroup sends s to the command's process group and reports whether it did. It does nothing if
// the group ID may have been reused. That is possible once the command has been reaped, unless the
// guardian is a member of the group.
func (g *guardian) signalGroup(s syscall.Signal) bool {
	if !g.inCommandGroup && !g.commandRunning {
		return false
	}
	if g.inCommandGroup || g.listenerPID != 0 {
		g.sentAt[s] = time.Now()
	}
	_ = syscall.Kill(-g.commandPID, s)
	return true
}

// signal sends s to one process. A permission error is reported once per process.
func (g *guardian) signal(p process, s syscall.Signal) {
	if !errors.Is(p.signal(s), syscall.EPERM) || g.deniedPIDs[p.pid] {
		return
	}
	g.deniedPIDs[p.pid] = true
	if g.supervisorExited {
		// A full pipe must not delay the signals for the other processes.
		const format = "lockd: supervisor was killed; cannot kill process %d (%s): it runs as another user\n"
		go fmt.Fprintf(os.Stderr, format, p.pid, p.name)
		return
	}
	g.sendEvent(Event{Kind: KillDenied, PID: p.pid, Name: p.name})
}

// killAll kills the tree and schedules a retry with backoff. It first kills the process group with
// a single call, which also covers processes that are being forked, and then the other descendants.
func (g *guardian) killAll() {
	g.stopping, g.killing = true, true
	if g.inCommandGroup || g.commandRunning {
		g.leaveGroup()
		_ = syscall.Kill(-g.commandPID, syscall.SIGKILL)
	}
	for _, p := range g.descendants() {
		g.signal(p, syscall.SIGKILL)
	}
	g.killTimer.Reset(g.killBackoff)
	g.killBackoff = min(2*g.killBackoff, maxKillBackoff)
}

func (g *guardian) leaveGroup() {
	if g.inCommandGroup {
		_ = syscall.Setpgid(0, 0) // fails only for a session leader
		g.inCommandGroup = false
	}
}

// reportSignal reports a signal that the guardian did not send itself. If toGroup is true, the
// signal was received by a member of the command's process group.
func (g *guardian) reportSignal(s syscall.Signal, toGroup bool) {
	if toGroup && time.Since(g.sentAt[s]) < duplicateWindow {
		delete(g.sentAt, s)
		return
	}
	g.receivedAt[s] = time.Now()
	if toGroup {
		g.recordTermination(s, commandGroup, true)
		g.sendEvent(Event{Kind: GroupSignaled, Signal: s})
	} else {
		g.recordTermination(s, wholeTree, true) // unless the supervisor requests a relay
		g.sendEvent(Event{Kind: ParentSignaled, Signal: s})
	}
}

// reap handles children that have exited or stopped, and reports whether the guardian can exit.
func (g *guardian) reap() (done bool) {
	for {
		var status syscall.WaitStatus
		pid, err := g.waitChild(&status)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil: // no children remain
			return g.handleNoChildren()
		case pid == 0:
			return false
		case pid == g.listenerPID && !status.Stopped():
			g.listenerPID = 0
		case pid != g.commandPID:
		case status.Stopped():
			g.sendEvent(Event{Kind: Stopped})
		default:
			g.handleCommandExit(status)
		}
	}
}

func (g *guardian) handleCommandExit(status syscall.WaitStatus) {
	g.commandRunning = false
	g.replaceListener()
	g.exitEvent = &Event{Kind: Exited, Code: status.ExitStatus()}
	if status.Signaled() {
		g.exitEvent.Code = signalExitBase + int(status.Signal())
	}
	g.exitTimer.Reset(exitReportDelay)
	if g.stopping {
		g.killAll()
	}
}

// reportExit sends the pending Exited event, if any, with the processes that are still running.
func (g *guardian) reportExit(remaining []process) {
	if g.exitEvent == nil {
		return
	}
	e := newListEvent(Exited, remaining)
	e.Code = g.exitEvent.Code
	g.sendEvent(e)
	g.exitEvent = nil
}

// sendEvent queues an event for the supervisor. It never blocks, because the deadline must take
// effect while the supervisor is suspended. A full queue drops the events that can repeat.
func (g *guardian) sendEvent(e Event) {
	if e.Kind == Exited || e.Kind == DeadlineReached || len(g.events) < maxQueuedEvents {
		g.events <- e
	}
}

// writeEvents sends the queued events. It ignores errors, because the supervisor may have been
// killed.
func (g *guardian) writeEvents() {
	for e := range g.events {
		fmt.Fprintf(g.supervisor, eventFormat, e.Kind, e.Code, e.Signal, e.Remaining, e.PID, e.Name)
	}
}
