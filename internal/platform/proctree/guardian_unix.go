//go:build unix

package proctree

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

// guardianName is the name by which the program is started to be a guardian.
const guardianName = "(guardian)"

const (
	guardianArgs = 5 // number of arguments before those of the command, including the name
	listenerArgs = 3
	noTerminal   = -1
	signalBuffer = 100
)

// A guardian never comes to main. Packages are made ready in the order of their paths, so most of what the program needs, and a guardian
// does not, is left out.
func init() { //nolint:gochecknoinits // see above
	if len(os.Args) > guardianArgs && os.Args[0] == guardianName {
		os.Exit(guard(os.Args[1:guardianArgs], os.Args[guardianArgs:])) //nolint:forbidigo // likewise
	}
	if len(os.Args) == listenerArgs && os.Args[0] == listenerName {
		os.Exit(runListener(os.Args[1], os.Args[2])) //nolint:forbidigo // likewise
	}
}

// guardian is the parent of a command.
type guardian struct {
	program *os.File // the connection to it
	alone   bool     // the program was killed
	signals chan os.Signal

	command int  // its pid, and the number of its process group
	inside  bool // the guardian is in that group too
	running bool // the command has not been reaped

	listener   int                 // pid of the listener, 0 if there is none
	broadcasts chan syscall.Signal // signals that the listener reports

	heard map[syscall.Signal]time.Time // when somebody sent a signal to the group, or to all processes
	sent  map[syscall.Signal]time.Time // when the guardian sent one to its own group, and will hear it
	due   chan syscall.Signal          // signals to be sent

	end       *Event      // of the command, until it is told
	settled   *time.Timer // when it is told though something still runs
	stopping  bool        // everything was asked to end
	killing   bool        // there is no way back
	kill      *time.Timer // when everything is killed, for the first time or once more
	pause     time.Duration
	forbidden map[int]bool // the pids of which that was told
}

const (
	settleTime = 100 * time.Millisecond // for what ends together with the command
	otherTime  = 30 * time.Millisecond  // for a signal that is sent to all processes, one after another
	echoTime   = 500 * time.Millisecond // within which a signal is the one that was sent before
	maxPause   = time.Second            // between attempts to kill
)

// order is what the program wants done.
type order struct {
	what string
	n    int64
}

// guard runs a command to its end, and returns the exit code of the guardian, which means nothing.
func guard(given, args []string) int {
	connection, _ := strconv.Atoi(given[0]) // startGuardian wrote both
	terminal, _ := strconv.Atoi(given[1])
	syscall.CloseOnExec(connection)
	g := &guardian{
		program: os.NewFile(uintptr(connection), "program"), signals: make(chan os.Signal, signalBuffer),
		broadcasts: make(chan syscall.Signal, signalBuffer),
		heard:      map[syscall.Signal]time.Time{}, sent: map[syscall.Signal]time.Time{}, due: make(chan syscall.Signal, 100),
		settled: time.NewTimer(0), kill: time.NewTimer(0), pause: time.Millisecond, forbidden: map[int]bool{},
	}
	g.settled.Stop()
	g.kill.Stop()
	beGuardian()
	signal.Notify(g.signals, syscall.SIGCHLD)
	notifyForwarded(g.signals)
	var failed syscall.Errno
	var err error
	if g.command, err = execute(given[2], args, terminal); err != nil && !errors.As(err, &failed) {
		failed = syscall.EINVAL
	}
	fmt.Fprintf(g.program, startedLine, g.command, failed)
	if err != nil {
		return 1
	}
	g.running = true
	markProcess(g.command)
	if terminal != noTerminal {
		g.startListener()
	}
	g.run()
	return 0
}

// notifyForwarded subscribes c to the signals that are forwarded to a command. A signal that is
// ignored, as under nohup(1), stays ignored so that the command inherits that.
func notifyForwarded(c chan<- os.Signal) {
	for _, s := range []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
	} {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
}

// execute starts the command as the leader of a process group. A file that the system cannot execute and that is text is a script for
// the shell, as execvp(3) has it.
func execute(path string, args []string, terminal int) (int, error) {
	attr := &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Setpgid: true, Foreground: terminal != noTerminal, Ctty: max(terminal, 0)},
	}
	dieWithParent(attr.Sys)
	pid, err := syscall.ForkExec(path, args, attr)
	if errors.Is(err, syscall.ENOEXEC) && isText(path) {
		const shell = "/bin/sh"
		return syscall.ForkExec(shell, append([]string{shell, path}, args[1:]...), attr)
	}
	return pid, err
}

// isText reports whether a file begins as one without zero bytes does.
func isText(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	begin := make([]byte, 512)
	n, err := io.ReadFull(f, begin)
	return (err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)) && !bytes.Contains(begin[:n], []byte{0})
}

// run returns when nothing of the command runs any more, or what does is to be left alone.
func (g *guardian) run() {
	orders := make(chan order)
	go listen(g.program, orders)
	for {
		select {
		case o, ok := <-orders:
			switch {
			case !ok:
				orders, g.alone = nil, true
				g.killAll()
			case o.what == orderLeave:
				return
			default:
				g.obey(o)
			}
		case s := <-g.signals:
			if number, _ := s.(syscall.Signal); number != syscall.SIGCHLD {
				g.hear(number, g.inside)
			} else if g.reap() {
				return
			}
		case s := <-g.broadcasts:
			g.hear(s, true)
		case s := <-g.due:
			g.handOn(s)
		case <-g.settled.C:
			g.tellEnd(g.descendants())
		case <-g.kill.C:
			g.killAll()
		}
	}
}

// listen reads orders until the program has closed the connection or was killed.
func listen(program io.Reader, orders chan<- order) {
	defer close(orders)
	for said := bufio.NewReader(program); ; {
		var o order
		if _, err := fmt.Fscanf(said, orderLine, &o.what, &o.n); err != nil {
			return
		}
		orders <- o
	}
}

func (g *guardian) obey(o order) {
	switch o.what {
	case orderSignal:
		time.AfterFunc(otherTime, func() { g.due <- syscall.Signal(o.n) })
	case orderRelay:
		delete(g.heard, syscall.Signal(o.n))
		g.handOn(syscall.Signal(o.n))
	case orderStop:
		g.stopping = true
		g.signalAll(syscall.SIGTERM)
		g.signalAll(syscall.SIGCONT)
		if !g.running {
			g.killAll()
		}
	case orderKill:
		g.killAll()
	case orderKillIn:
		if !g.killing {
			g.kill.Reset(time.Duration(o.n)*time.Millisecond - systemClock())
		}
		if p, ok := readProcess(g.command); ok && g.running {
			g.signal(p, 0) // so that it is known in time if the command cannot be killed
		}
	}
}

// handOn sends the command a signal that the program got, unless it was sent to the command as well.
func (g *guardian) handOn(s syscall.Signal) {
	if time.Since(g.heard[s]) < echoTime {
		return
	}
	if g.running {
		g.signalGroup(s)
	} else {
		g.signalAll(s) // who is left may be anywhere
	}
}

// signalAll signals everything once.
func (g *guardian) signalAll(s syscall.Signal) {
	together := g.signalGroup(s)
	for _, p := range g.descendants() {
		if !together || p.group != g.command {
			g.signal(p, s)
		}
	}
}

// signalGroup signals the process group of the command, unless its number may have been given to others: when the command has been reaped
// and the guardian is not in it.
func (g *guardian) signalGroup(s syscall.Signal) bool {
	if !g.inside && !g.running {
		return false
	}
	if g.inside || g.listener != 0 {
		g.sent[s] = time.Now()
	}
	_ = syscall.Kill(-g.command, s)
	return true
}

// signal signals one process, and tells once if that is forbidden.
func (g *guardian) signal(p process, s syscall.Signal) {
	if !errors.Is(p.signal(s), syscall.EPERM) || g.forbidden[p.pid] {
		return
	}
	g.forbidden[p.pid] = true
	if g.alone {
		fmt.Fprintf(os.Stderr, "lockd: it was killed, and process %d (%s) of its command cannot be: another user runs it\n", p.pid, p.name)
		return
	}
	g.tell(Event{What: Forbidden, PID: p.pid, Name: p.name})
}

// killAll kills the process group at one blow, also what is being started in it, then everything else, and comes again until nothing is
// left.
func (g *guardian) killAll() {
	g.stopping, g.killing = true, true
	if g.inside || g.running {
		g.leaveGroup()
		_ = syscall.Kill(-g.command, syscall.SIGKILL)
	}
	for _, p := range g.descendants() {
		g.signal(p, syscall.SIGKILL)
	}
	g.kill.Reset(g.pause)
	g.pause = min(2*g.pause, maxPause)
}

func (g *guardian) leaveGroup() {
	if g.inside {
		_ = syscall.Setpgid(0, 0) // anybody but the leader of a session may do that
		g.inside = false
	}
}

// hear reports a signal that the guardian did not send itself. If broadcast is true, the signal was
// received by a member of the command's process group.
func (g *guardian) hear(s syscall.Signal, broadcast bool) {
	if broadcast && time.Since(g.sent[s]) < echoTime {
		delete(g.sent, s)
		return
	}
	g.heard[s] = time.Now()
	if broadcast {
		g.tell(Event{What: Broadcast, Signal: s})
	} else {
		g.tell(Event{What: Heard, Signal: s})
	}
}

// reap takes note of what has ended or was stopped, and reports whether nothing is left to be done.
func (g *guardian) reap() (over bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil: // no child is left
			return g.childless()
		case pid == 0:
			return false
		case pid == g.listener && !status.Stopped():
			g.listener = 0
		case pid != g.command:
		case status.Stopped():
			g.tell(Event{What: Stopped})
		default:
			g.commandEnded(status)
		}
	}
}

func (g *guardian) commandEnded(status syscall.WaitStatus) {
	g.running = false
	g.replaceListener()
	g.end = &Event{What: Ended, Code: status.ExitStatus()}
	if status.Signaled() {
		g.end.Code = signalled + int(status.Signal())
	}
	g.settled.Reset(settleTime)
	if g.stopping {
		g.killAll()
	}
}

// tellEnd tells that the command has ended, and what it has left running.
func (g *guardian) tellEnd(left []process) {
	if g.end == nil {
		return
	}
	if len(left) > 0 {
		g.end.Left, g.end.PID, g.end.Name = len(left), left[0].pid, left[0].name
	}
	g.tell(*g.end)
	g.end = nil
}

// tell tells the program something, unless it was killed.
func (g *guardian) tell(e Event) {
	fmt.Fprintf(g.program, eventLine, e.What, e.Code, e.Signal, e.Left, e.PID, e.Name)
}
