package proctree

import (
	"cmp"
	"errors"
	"os"
	"syscall"
	"time"
)

// ErrDeadline is returned by Start if Command.Deadline passes before the command has started.
var ErrDeadline = errors.New("deadline passed before the start")

// Command describes a program to run.
type Command struct {
	Path string
	Args []string // includes the program name as Args[0]
	Env  []string
	// Output is nil for the main command, which inherits the standard streams. Otherwise, the
	// command is an auxiliary one that runs beside it, writes both streams to Output and has no
	// input. If its guardian is killed, only its process group is killed too.
	Output *os.File
	// Group must be set if the caller runs several main commands at a time. They have no input. If
	// one's guardian is killed, the other trees keep running.
	Group *Group
	// Terminal is standard input or output, if that is a terminal on which the command should run
	// in the foreground. Otherwise it is nil.
	Terminal *os.File

	// WaitForDescendants declares that the caller waits for all descendants, not only for the
	// command. See Ancestors.Awaited.
	WaitForDescendants bool

	// Deadline is the time at which the tree is killed, unless Tree.KillIn changes it. The zero
	// value means no deadline. It applies before Start returns, even if the calling process is
	// suspended or, on Linux, the exec stalls.
	Deadline time.Time
}

// openStreams returns the standard input, output and error of c. Call release after the start.
func (c Command) openStreams() (streams []*os.File, release func(), err error) {
	if c.Output == nil && c.Group == nil {
		return []*os.File{os.Stdin, os.Stdout, os.Stderr}, func() {}, nil
	}
	null, err := os.Open(os.DevNull)
	streams = []*os.File{null, cmp.Or(c.Output, os.Stdout), cmp.Or(c.Output, os.Stderr)}
	return streams, func() { _ = null.Close() }, err
}

// EventKind identifies the type of an Event.
type EventKind string

// The event kinds. Their values are sent over the connection to the guardian.
const (
	// Stopped means that a signal suspended the command.
	Stopped EventKind = "stopped"
	// ParentSignaled means that the command's parent received a signal. See Tree.Relay.
	ParentSignaled EventKind = "heard"
	// GroupSignaled means that the terminal's foreground process group received a signal.
	GroupSignaled EventKind = "broadcast"
	// KillDenied means that the guardian lacks permission to signal a process.
	KillDenied EventKind = "forbidden"
	// DeadlineReached means that the guardian is killing the tree because its deadline has passed.
	DeadlineReached EventKind = "deadline"
	// Exited means that the command exited. Its descendants may run until the event channel is
	// closed. If they are killed because the guardian has died, a second Exited event follows.
	Exited EventKind = "ended"
	// Awaiting means that the set of processes for which Tree.Drain waits has changed.
	Awaiting EventKind = "awaiting"
	// Terminated means that Tree.Drain has sent SIGTERM to some processes.
	Terminated EventKind = "terminated"
)

// Event reports a change in the state of a command.
type Event struct {
	Kind      EventKind
	Code      int            // Exited: exit code, as a shell reports it
	Signal    syscall.Signal // ParentSignaled and GroupSignaled: the signal
	Remaining int            // Exited: number of descendants still running; Awaiting, Terminated: of processes
	PID       int            // one of those processes; KillDenied: the process
	Name      string         // name of the process that PID identifies
	Subshell  bool           // Exited, for Attached: a subshell of the script is among those descendants
}

// A DrainStep selects what Tree.Drain does with the descendants of an exited command. A daemon is a
// descendant that has left the session or ignores SIGHUP, or that only serves such a process. No
// step sends SIGTERM to a process that a termination signal has already reached.
type DrainStep int

// The steps, in the order in which they can follow each other.
const (
	// AwaitWork waits for all processes except daemons. Only Linux can identify a daemon, so on
	// other systems it waits for no process.
	AwaitWork DrainStep = iota + 1
	// AwaitAll waits for all processes.
	AwaitAll
	// AwaitCleanup sends SIGTERM to the processes that have certainly missed a termination signal,
	// and to the daemons once no other process remains.
	AwaitCleanup
	// Terminate sends SIGTERM to all processes.
	Terminate
	// KillIgnoring kills the remaining processes once none is handling a termination signal.
	KillIgnoring
	// KillRemaining kills the remaining processes.
	KillRemaining
)

// signalExitBase is added to a signal's number to form the exit code of a command that the signal
// killed, as in a shell.
const signalExitBase = 128
