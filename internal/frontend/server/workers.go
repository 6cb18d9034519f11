package server

import (
	"context"
	"runtime"
	"slices"
	"sync"
)

// Sizes of the workers.
const (
	workersMost = 4  // goroutines
	shiftMost   = 64 // commands, and streams, that one of them takes at a time
)

// workers are a few goroutines that do what must not delay others: they give decided commands their verdicts, and write what
// connections have queued, as far as that takes no waiting. A few goroutines do it for all connections, so that one wake-up serves
// all who are answered together.
type workers struct {
	server *Server
	wake   chan struct{} // has room for one: there is something to do

	mu      sync.Mutex // guards the fields below; the last one to be taken
	decided []*command
	ready   []*stream // have something to write, and nobody who does
	stopped bool
}

func (w *workers) init(s *Server) { w.server, w.wake = s, make(chan struct{}, 1) }

// size is how many goroutines there are: one cannot keep many processors busy.
func (w *workers) size() int { return min(workersMost, max(1, runtime.GOMAXPROCS(0)/2)) }

// settle takes a command that was decided. It does not block.
func (w *workers) settle(cmd *command) {
	w.mu.Lock()
	stopped := w.stopped
	if !stopped {
		w.decided = append(w.decided, cmd)
	}
	w.mu.Unlock()
	if stopped {
		w.server.settle(nobody(), cmd)
		return
	}
	signal(w.wake)
}

// write takes a stream that has something to write. It does not block.
func (w *workers) write(s *stream) {
	w.mu.Lock()
	stopped := w.stopped
	if !stopped {
		w.ready = append(w.ready, s)
	}
	w.mu.Unlock()
	if stopped {
		go s.run()
		return
	}
	signal(w.wake)
}

// run works until ctx ends.
func (w *workers) run(ctx context.Context) {
	var commands []*command
	var streams []*stream
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		}
		for {
			commands, streams = w.take(commands, streams)
			if len(commands)+len(streams) == 0 {
				break
			}
			for _, cmd := range commands {
				w.server.settle(ctx, cmd)
			}
			for _, s := range streams {
				s.attend()
			}
		}
	}
}

// take returns some of what is to be done, in the slices given. Streams come only when no more commands wait, so that answers which
// belong together are written together. If more is left, another goroutine is woken.
func (w *workers) take(commands []*command, streams []*stream) ([]*command, []*stream) {
	clear(commands)
	clear(streams)
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.decided), shiftMost)
	commands = append(commands[:0], w.decided[:n]...)
	w.decided = slices.Delete(w.decided, 0, n)
	n = 0
	if len(w.decided) == 0 && len(commands) == 0 {
		n = min(len(w.ready), shiftMost)
	}
	streams = append(streams[:0], w.ready[:n]...)
	w.ready = slices.Delete(w.ready, 0, n)
	if len(w.decided)+len(w.ready) > 0 && (len(commands) == shiftMost || len(streams) == shiftMost) {
		signal(w.wake)
	}
	return commands, streams
}

// stop lets nothing lie. What comes later is done by whoever brings it, and by goroutines of the streams' own.
func (w *workers) stop() {
	w.mu.Lock()
	decided, ready := w.decided, w.ready
	w.decided, w.ready, w.stopped = nil, nil, true
	w.mu.Unlock()
	for _, cmd := range decided {
		w.server.settle(nobody(), cmd)
	}
	for _, s := range ready {
		go s.run()
	}
}

// nobody is the context of what is done when nobody waits for it any more.
func nobody() context.Context { return context.Background() } //nolint:forbidigo // see above
