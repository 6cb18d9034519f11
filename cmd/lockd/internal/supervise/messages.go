package supervise

import "time"

const (
	// maxQueuedMessages limits the messages that wait for a blocked output. Later ones are dropped.
	maxQueuedMessages = 64
	// flushTimeout is how long a blocked output can delay the release of the lock.
	flushTimeout = time.Second
)

// startMessages starts the goroutine that calls Logf, so that a full pipe or a stopped terminal
// cannot delay a signal to the command. The returned function waits for the queued messages.
func (s *Supervisor) startMessages() (flush func()) {
	messages, done := make(chan func(), maxQueuedMessages), make(chan struct{})
	s.messages = messages
	go func() {
		defer close(done)
		for write := range messages {
			write()
		}
	}()
	return func() {
		close(messages)
		select {
		case <-done:
		case <-time.After(flushTimeout):
		}
	}
}

// logf is like Logf, but never blocks.
func (s *Supervisor) logf(format string, args ...any) {
	s.enqueue(func() { s.Logf(format, args...) })
}

// enqueue calls f after the queued messages. It never blocks.
func (s *Supervisor) enqueue(f func()) {
	select {
	case s.messages <- f:
	default:
	}
}
