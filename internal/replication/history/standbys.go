package history

import (
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// standbys counts the waiters of elections, and of jobs whose first waiter is a standby. They wait
// by design, so they are not contention.
type standbys struct {
	byName map[string]int
	total  int
}

// set records the number of waiters of an election or job.
func (s *standbys) set(name string, waiting int) {
	s.total += waiting - s.byName[name]
	if waiting == 0 {
		delete(s.byName, name)
		return
	}
	if s.byName == nil {
		s.byName = make(map[string]int)
	}
	s.byName[name] = waiting
}

// includes reports whether the grant or wait event e concerns an election or the standbys of a job.
func (s *standbys) includes(e *locktable.Event) bool {
	hasWaited := e.Kind == locktable.WaitStarted || e.Kind == locktable.WaitFailed || e.Waited > 0
	return s.byName[e.Name] > 0 || (hasWaited && wire.IsCandidate(e.Metadata))
}

// NoteStandby checks whether a log entry starts the queue of a lock with a request that has
// Options.RetryFailed. That queue is not contention until it is empty or its standbys are skipped.
// Call NoteStandby before Count.
func (l *Log) NoteStandby(t Table, events []locktable.Event, command []byte) {
	for i := range events {
		if e := &events[i]; e.Kind == locktable.WaitStarted && t.Queued(e.Name) == 1 {
			decoded, _ := locktable.Decode(command) // the table has decoded the same data
			if a, ok := decoded.(*locktable.Acquire); ok && a.Options != nil && a.Options.RetryFailed {
				l.standbys.set(e.Name, 1)
			}
			return // a standby waits for only one lock
		}
	}
}
