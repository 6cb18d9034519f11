package replica

// FlushAll makes all applied entries durable.
func (r *Replica) FlushAll() error { return r.Flush() }

// Backlogged returns the number of change sets waiting to be written.
func (r *Replica) Backlogged() int {
	r.backlog.mu.Lock()
	defer r.backlog.mu.Unlock()
	return len(r.backlog.sets)
}

// Waiting returns the number of blocked calls to Wait.
func (r *Replica) Waiting() int {
	r.waiters.mu.Lock()
	defer r.waiters.mu.Unlock()
	return len(r.waiters.queue)
}

// Limits exported for tests.
const (
	MaxBacklogSets          = maxBacklogSets
	DefaultBackupInterval   = defaultBackupInterval
	SoleVoterBackupInterval = soleVoterBackupInterval
)
