package proctree

import (
	"os"
	"syscall"
	"time"
)

// Command is a program to run with the standard streams of this one.
type Command struct {
	Path     string
	Args     []string // with the name of the program as the first of them
	Env      []string
	Terminal *os.File // the standard input or output, if that is a terminal that the command is to have

	// UntilLast declares that the caller waits for all descendants, not only for the command. See
	// Ancestors.Awaited.
	UntilLast bool

	// Deadline is when everything is killed, unless Tree.KillIn changes it; zero: none. It holds even if this program is stopped
	// before Start returns.
	Deadline time.Time
}

// What is a kind of Event.
type What string

// The kinds of events.
const (
	Stopped   What = "stopped"   // a signal stopped the command; it goes on later
	Heard     What = "heard"     // the command's parent received a signal; see Tree.Relay
	Broadcast What = "broadcast" // the process group that has the terminal received a signal
	Forbidden What = "forbidden" // the system does not let a process be ended
	Ended     What = "ended"     // the command has ended; what it started may still run, until the events end
)

// Event is something that happened to a command.
type Event struct {
	What   What
	Code   int            // of Ended, as a shell tells it
	Signal syscall.Signal // of Heard and Broadcast
	Left   int            // of Ended: how many processes still run
	PID    int            // of one of them, or of the one that is Forbidden
	Name   string         // of its program
}

// signalled is what a shell adds to the number of the signal that ended a command.
const signalled = 128
