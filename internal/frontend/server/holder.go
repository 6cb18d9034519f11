package server

import (
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
)

// namesHolder reports whether an outcome with the code names a conflicting holder. That needs no
// access check, because the permission to hold a lock includes the permission to see it.
func namesHolder(code locktable.Code) bool {
	return code == locktable.Held || code == locktable.TimedOut || code == locktable.Skipped ||
		code == locktable.RunBlocked || code == locktable.RunUnfinished
}

// holderAgainstCommand returns the identity of a holder that conflicts with an Acquire, or "".
func (s *Server) holderAgainstCommand(cmd *command) (identity string) {
	decoded, _ := locktable.Decode(cmd.proposal.Data) // the table has decoded the same data
	acquire, ok := decoded.(*locktable.Acquire)
	if !ok {
		return ""
	}
	s.opts.State.View(func(t *locktable.Table) {
		for _, name := range acquire.Names {
			identity = conflictingHolder(t, name, acquire.Mode)
			if identity != "" {
				return
			}
		}
	})
	return identity
}

// holderAgainstWait returns the identity of a holder that conflicts with a failed wait, or "".
func holderAgainstWait(applied replica.Applied, e *locktable.Effect) string {
	for i := range applied.Events {
		event := &applied.Events[i]
		if event.Kind != locktable.WaitFailed || event.Session != e.Session || event.Seq != e.Seq {
			continue
		}
		if identity := conflictingHolder(applied.Table, event.Name, event.Mode); identity != "" {
			return identity
		}
	}
	return ""
}

// conflictingHolder returns the identity of the oldest holder of a lock, or "" if there is none or
// a request in the given mode could share the lock with it.
func conflictingHolder(t *locktable.Table, name string, mode locktable.Mode) string {
	lock, _ := t.Lock(name, 1)
	if len(lock.Holders) == 0 {
		return ""
	}
	holder := lock.Holders[0]
	if mode == locktable.Shared && holder.Mode == locktable.Shared {
		return ""
	}
	metadata, err := wire.DecodeMetadata(holder.Metadata)
	if err != nil {
		return ""
	}
	return metadata.Identity
}
