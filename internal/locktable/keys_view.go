package locktable

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// KeyState is the result of [Table.Key].
type KeyState = locktypes.KeyState

// Key returns the state of the named lock, with the time that is left at the given cluster time.
func (t *Table) Key(name string, clock time.Duration) KeyState {
	v, inUse := t.Lock(name, 1)
	if !inUse {
		return KeyState{}
	}
	s := KeyState{InUse: true, Left: Forever}
	if len(v.Holders) == 0 {
		return s
	}
	first := &v.Holders[0]
	s.Breaking = first.Broken != nil
	s.Metadata = first.Metadata
	s.Account = first.Account
	if first.Until != 0 {
		s.Left = max(first.Until-clock, 0)
	}
	if first.Ended != NotEnded {
		return s
	}
	s.Token = first.Token
	if first.IsKey {
		h := t.locks.byName[name].holder(first.Token)
		s.IsKey = true
		s.Value = first.Value
		s.Restored = first.Restored
		s.Revision, s.Left = h.extra.keyRevision().id, h.extra.keyLeft(clock)
		s.Deadline, s.Age = h.extra.expiresAt, max(clock-h.since, 0)
		s.AcquiredAt, s.Owner = h.extra.keyRevision().acquiredAt, h.owner
	}
	return s
}

// keyLeft returns an upper bound for the time for which the holder still relies on a key.
func (x *holdExtra) keyLeft(clock time.Duration) time.Duration {
	if x.ttl == Forever {
		return Forever
	}
	return max(min(x.expiresAt-clock, x.ttl), 0)
}

// OwnerTotal returns the number of keys that a session has put for the given KeyGuard.Owner. For
// owner 0, it returns [Table.SessionTotal].
func (t *Table) OwnerTotal(ref session.Ref, owner uint64) int {
	if owner == 0 {
		return t.SessionTotal(ref)
	}
	return t.holds.keysByOwner[keyOwner{ref.Index, owner}]
}
