package supervise

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// A Group runs several commands at a time, each under its own Supervisor. The commands get neither
// the standard input nor the terminal. The zero value is an empty group. A Group is safe for
// concurrent use.
type Group struct {
	trees proctree.Group

	mu      sync.Mutex // guards signals
	signals map[*Signals]bool
}

// Run is like [Supervisor.Run], but also shuts the command down when ctx is canceled. The command
// then receives SIGTERM as if it were forwarded, so its descendants can finish after it has exited.
// All of them are killed after StopTime. Run sets s.Signals.
func (g *Group) Run(ctx context.Context, s *Supervisor, path string, argv, env []string) (Result, error) {
	s.Signals = &Signals{C: make(chan os.Signal, signalBuffer), HangupReloads: true}
	s.group, s.shutdown.requested = &g.trees, ctx.Done()
	s.shutdown.cause = func() error { return context.Cause(ctx) }
	g.mu.Lock()
	if g.signals == nil {
		g.signals = map[*Signals]bool{}
	}
	g.signals[s.Signals] = true
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.signals, s.Signals)
	}()
	return s.Run(path, argv, env)
}

// Len returns the number of commands that are running.
func (g *Group) Len() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.signals)
}

// Forward forwards a signal to all commands.
func (g *Group) Forward(sig os.Signal) {
	g.mu.Lock()
	receivers := slices.Collect(maps.Keys(g.signals))
	g.mu.Unlock()
	for _, signals := range receivers {
		signals.requeue(sig)
	}
}

// shutdown is the state of the request to end a command of a Group.
type shutdown struct {
	requested <-chan struct{} // nil without a Group, and once the shutdown has started
	cause     func() error
	killTimer <-chan time.Time
}

// startShutdown sends SIGTERM to the command, unless it is already being stopped. The lock is still
// held, and its validity deadline still applies.
func (s *Supervisor) startShutdown() {
	s.shutdown.requested = nil
	if s.stopCause != nil || s.Hold.Err() != nil {
		return
	}
	s.logf("%v; stopping the command", s.shutdown.cause())
	s.shutdown.killTimer = time.After(s.StopTime)
	s.forwarder.scheduleForward(syscall.SIGTERM)
	if !hasSIGTERM && errors.Is(s.shutdown.cause(), client.ErrMoved) { // only the console can send a signal
		s.child.Kill()
	}
}

// endShutdown kills the processes that have not exited after SIGTERM.
func (s *Supervisor) endShutdown() {
	s.child.Kill()
	s.logf("the command or its descendants did not exit within %v and were killed", s.StopTime.Round(time.Millisecond))
}
