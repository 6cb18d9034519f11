package history

import (
	"slices"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// standbys counts the waiters of elections, and of jobs that have standbys. They wait by design,
// so they are not contention.
type standbys struct {
	byName map[string]int
	total  int
	// granted lists the locks that the latest entry has granted to a standby. The event of a grant
	// does not show that.
	granted []string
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
	isQueuedStandby := e.Standby && e.Kind == locktable.WaitStarted
	isGrantedStandby := e.Kind == locktable.HoldStarted && slices.Contains(s.granted, e.Name)
	return s.byName[e.Name] > 0 || isQueuedStandby || isGrantedStandby ||
		(hasWaited && wire.IsCandidate(e.Metadata))
}

// wasStandby reports whether the failed wait e was that of a job's standby.
func wasStandby(e *locktable.Event) bool { return e.Standby || wire.Code(e.Code).EndsStandby() }

func isStandby(w *locktable.Waiter) bool { return w.Standby || wire.IsCandidate(w.Metadata) }
