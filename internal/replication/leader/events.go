package leader

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// Events holds optional callbacks that report a Leader's activity. They must not block.
type Events struct {
	// Started is called when the first entry of the term has been applied and the leader starts
	// serving.
	Started func(term raft.Term, sessions int)
	// Ended is called when the node stops being the leader of term.
	Ended func(term raft.Term)
	// Expired is called with the number of sessions that one entry expired.
	Expired func(sessions int)
	// Round is called when a quorum round completes.
	Round func(elapsed time.Duration, err error)
	// Stalled is called after a late iteration of the loop, with the time since the previous
	// iteration. That time does not count toward session deadlines.
	Stalled func(elapsed time.Duration)
	// TooSlow is called when the node transfers leadership because its loop stalls repeatedly.
	TooSlow func()
	// Command is called when a client's command has been applied. The commit argument is the time
	// from the submission until Raft started to apply the batch that contains the command. The
	// apply argument is the time taken to apply that batch.
	Command func(commit, apply time.Duration)
}

func (e *Events) started(term raft.Term, sessions int) {
	if e.Started != nil {
		e.Started(term, sessions)
	}
}

func (e *Events) ended(term raft.Term) {
	if e.Ended != nil {
		e.Ended(term)
	}
}

func (e *Events) expired(sessions int) {
	if e.Expired != nil {
		e.Expired(sessions)
	}
}

func (e *Events) round(elapsed time.Duration, err error) {
	if e.Round != nil {
		e.Round(elapsed, err)
	}
}

func (e *Events) stalled(elapsed time.Duration) {
	if e.Stalled != nil {
		e.Stalled(elapsed)
	}
}

func (e *Events) command(commit, apply time.Duration) {
	if e.Command != nil {
		e.Command(commit, apply)
	}
}

func (e *Events) tooSlow() {
	if e.TooSlow != nil {
		e.TooSlow()
	}
}
