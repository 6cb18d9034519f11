package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
)

// chunkSize is the maximum number of entries applied while holding Replica.mu. It is small enough
// not to delay readers noticeably.
const chunkSize = 64

// Apply implements raft.StateMachine. The result of each command is an *Outcome. If an entry cannot
// be applied, the remaining results stay nil and the node must stop; see Events.Failed.
func (r *Replica) Apply(b raft.Batch) {
	start := time.Now()
	outcomes := make([]Outcome, len(b.Entries))
	for numApplied := 0; numApplied < len(b.Entries); {
		if waited := r.backlog.wait(); waited > 0 && r.opts.Events.Delayed != nil {
			r.opts.Events.Delayed(waited)
		}
		n, err := r.applyChunk(b.Entries[numApplied:min(numApplied+chunkSize, len(b.Entries))], outcomes[numApplied:])
		if n > 0 {
			r.waiters.advance(b.Entries[numApplied+n-1].Index())
			sleep.Wake(r.changed)
		}
		numApplied += n
		if err != nil {
			r.fail(err)
			if b.Fail != nil {
				b.Fail(err)
			}
			outcomes = outcomes[:numApplied]
			break
		}
	}
	ended := time.Now()
	for i := range outcomes {
		if o := &outcomes[i]; b.Entries[i].Kind() == raft.KindCommand {
			o.Started, o.Ended = start, ended
			b.Results[i] = o
		}
	}
}

// CanApply reports whether Apply could apply a few entries now without waiting for the disk or for
// a call to View.
func (r *Replica) CanApply() bool {
	if !r.mu.TryLock() {
		return false
	}
	defer r.mu.Unlock()
	_, hasBacklog := r.backlog.first()
	return !hasBacklog
}

// applyChunk applies entries until the backlog is full, and returns the number applied.
func (r *Replica) applyChunk(entries []raft.Entry, outcomes []Outcome) (n int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure != nil {
		return 0, r.failure
	}
	r.started = true
	now := time.Now()
	for i, e := range entries {
		if err := r.applyOne(e, now, &outcomes[i]); err != nil {
			return i, err
		}
		if r.table.Full() && r.cutChangeSet() {
			return i + 1, nil
		}
	}
	return len(entries), nil
}

// applyOne applies a single entry. r.mu must be held.
func (r *Replica) applyOne(e raft.Entry, now time.Time, outcome *Outcome) error {
	event := Applied{Index: e.Index(), Term: e.Term(), Time: now, Table: r.table}
	switch e.Kind() {
	case raft.KindCommand:
		applied, err := r.table.Apply(uint64(event.Index), uint64(event.Term), e.Data())
		if err != nil {
			return fmt.Errorf("replica: %w", err)
		}
		outcome.Reply, outcome.Cycle = applied.Reply, applied.Cycle
		event.AcquiresOrReleases = applied.AcquiresOrReleases
		for i := range applied.Effects {
			if applied.Effects[i].Kind == locktable.WaitEnded {
				outcome.waitsEnded++
			}
		}
		event.Data, event.Account = e.Data(), applied.Account
		event.Effects = applied.Effects
		event.Timings = applied.Timings
		event.Events = applied.Events
	case raft.KindConfig:
		config, err := raft.DecodeConfig(e.Index(), e.Data())
		if err != nil {
			return fmt.Errorf("replica: apply entry %d: %w", e.Index(), err)
		}
		r.meta.Config = config
		fallthrough
	default:
		if err := r.table.Skip(uint64(event.Index), uint64(event.Term)); err != nil {
			return fmt.Errorf("replica: %w", err)
		}
	}
	r.meta.Position, r.meta.Installed = e.Position(), false
	r.countLogBytes(e.Size())
	if r.opts.Applied != nil {
		r.opts.Applied(event)
	}
	return nil
}

// cutChangeSet moves the table's pending changes into a new change set in the backlog, and reports
// whether the backlog is now full. r.mu must be held. Once flushing has stopped, the changes stay
// in the table; they can be recovered from the log.
func (r *Replica) cutChangeSet() (full bool) {
	if r.meta.Index == r.lastCutIndex || r.backlog.isClosed() {
		return false
	}
	s := changeSet{meta: r.meta, changes: r.table.Cut()}
	s.meta.Config = cloneConfig(s.meta.Config)
	r.lastCutIndex = r.meta.Index
	return r.backlog.add(s)
}

// cloneConfig returns a deep copy of c, which the store may retain.
func cloneConfig(c raft.Config) raft.Config {
	c.Voters = slices.Clone(c.Voters)
	c.Outgoing = slices.Clone(c.Outgoing)
	c.Learners = slices.Clone(c.Learners)
	return c
}
