package locktable

import (
	"bytes"
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// keyRevision is the part of a key that cluster version 7 adds.
type keyRevision struct {
	// id changes with every put, renewal and confirmation.
	id uint64
	// minExpiry is the cluster time until which the senders of other commands may rely on the key.
	// KeyTrim does not go below it.
	minExpiry time.Duration
	// acquiredAt is the leader's uptime when the key was put, or 0 if that is unknown.
	acquiredAt time.Duration
}

func (t *Table) updateKeys(cmd *UpdateKeys) Reply {
	names := make([]string, len(cmd.Keys))
	for i := range cmd.Keys {
		names[i] = cmd.Keys[i].Name
	}
	if cmd.Seq == 0 {
		return t.changeKeys(nil, cmd, names)
	}
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindUpdateKeys, 0, names...))
	if !isNew {
		return reply
	}
	if !t.assignAccount(c, cmd.For) {
		return t.saveReply(c, cmd.Seq, Reply{Code: HoldQuota})
	}
	return t.saveReply(c, cmd.Seq, t.changeKeys(c, cmd, names))
}

// changeKeys executes a new request. The session c may be nil if cmd puts no key.
func (t *Table) changeKeys(c *clientSession, cmd *UpdateKeys, names []string) Reply {
	if cmd.IsLate(t.entry.term) {
		return Reply{Code: NotHeld}
	}
	t.findLocks(names)
	if code := t.checkKeys(c, cmd); code != OK {
		return Reply{Code: code}
	}
	t.markJobs(names, Exclusive, cmd.options(), nil)
	reply := Reply{Code: OK}
	if cmd.HasPut() {
		reply.Token = t.issuer.lastToken + 1
	}
	for i, l := range t.requestedLocks {
		switch u := &cmd.Keys[i]; u.Action {
		case KeyCheck:
		case KeyPut:
			t.putKey(c, u, cmd)
		case KeyRenew:
			t.renewKey(l.holder(u.Token), u, cmd)
		case KeyConfirm, KeyExtend, KeyTrim:
			t.adjustKey(l.holder(u.Token), u, cmd)
		case KeyDelete:
			t.endHold(l.holder(u.Token), Released, t.clock)
		}
	}
	t.budget.reservedBytes = 0
	t.processFreed() // last, so that no waiter takes a token between those of two keys
	return reply
}

// checkKeys returns OK if every update of cmd can be applied to the locks in t.requestedLocks.
func (t *Table) checkKeys(c *clientSession, cmd *UpdateKeys) Code {
	// All conditions are checked first, because the sender may have guessed the state. A different
	// rejection could be the result of a wrong guess.
	for i, l := range t.requestedLocks {
		if !t.isExpected(l, &cmd.Keys[i], cmd.isGuarded()) {
			return NotHeld
		}
	}
	added := 0
	for i, l := range t.requestedLocks {
		u := &cmd.Keys[i]
		switch {
		case u.Action == KeyCheck:
		case u.Action == KeyPut && t.inEmbargo():
			return Embargo
		case !u.InUse:
			added++
		default:
			h := l.holder(u.Token)
			if code := t.checkKeyChange(h, u, cmd); code != OK {
				return code
			}
			if u.Action == KeyPut && cmd.For != nil && h.extra.account == nil {
				added++ // the new key belongs to the caller's account
			}
		}
	}
	if added == 0 {
		return OK
	}
	switch account := c.Held.account; {
	case t.OwnerTotal(c.Ref(), cmd.Guard.Owner)+added > MaxSessionHolds:
		return TooManyHolds
	case cmd.For != nil && cmd.For.Holds > 0 && account.Holds+account.Waits+added > int(cmd.For.Holds):
		return HoldQuota
	}
	return OK
}

// isExpected reports whether l, which may be nil, is in the state that u expects. A lock that
// contains only obsolete records matches no state until they have been removed.
func (t *Table) isExpected(l *lock, u *KeyUpdate, isGuarded bool) bool {
	switch {
	case l == nil || !u.InUse:
		return l == nil && !u.InUse
	case u.Token == 0:
		return t.inUse(l) && !t.hasValidKey(l)
	}
	h := l.holder(u.Token)
	switch {
	case h == nil || !t.isValid(h):
		return false
	case isGuarded && u.Revision != h.extras().keyRevision().id && !u.acceptsAnyRevision(h):
		return false
	}
	return u.Deadline == 0 || u.Deadline == h.extras().expiresAt
}

// acceptsAnyRevision reports whether u may follow other writes of the key h.
func (u *KeyUpdate) acceptsAnyRevision(h *hold) bool {
	x := h.extras()
	switch u.Action {
	case KeyCheck:
		return true
	case KeyConfirm:
		return u.Revision == 0
	case KeyExtend: // must not override a shorter TTL
		return x.isKey && u.TTL <= x.ttl
	case KeyRenew: // repeats the last write, so concurrent renewals need not compete
		return x.isKey && u.Deadline == 0 && u.TTL == x.ttl && bytes.Equal(u.Value, x.value)
	default:
		return false
	}
}

// hasValidKey reports whether a key holds l. A key is exclusive, so it would be the only holder.
func (t *Table) hasValidKey(l *lock) bool {
	token := t.newestHolder(l)
	return token != 0 && l.holder(token).extras().isKey
}

// checkKeyChange returns OK if the sender of cmd may apply u to the valid hold h.
func (t *Table) checkKeyChange(h *hold, u *KeyUpdate, cmd *UpdateKeys) Code {
	x := h.extras()
	switch {
	case !x.isKey:
		return WrongKind
	case u.Action != KeyConfirm && x.excludes(cmd.For):
		return Held
	case u.Action == KeyPut && h.details().breakMark != nil,
		u.Action != KeyDelete && t.restoredKeysAllowOnlyDelete() && t.issuer.isRestored(h),
		(u.Action == KeyRenew || u.Action == KeyExtend) && t.renewalExceedsGrace(h, u.TTL):
		return BeingBroken
	case u.Action == KeyRenew && !cmd.isGuarded() && u.Deadline == 0 && addSaturating(t.clock, u.TTL) < x.expiresAt:
		return NotHeld
	}
	return OK
}

// excludes reports whether a key belongs to another account than the caller's, which may be nil.
func (x *holdExtra) excludes(caller *Account) bool {
	return caller != nil && x.account != nil && x.account.Name != caller.Name
}

// putKey creates a key. If u replaces a key, the new one bypasses the queue, because the lock is
// never free.
func (t *Table) putKey(c *clientSession, u *KeyUpdate, cmd *UpdateKeys) {
	l := t.getOrCreateLock(u.Name, 0)
	revision := keyRevision{id: cmd.Guard.Revision, acquiredAt: cmd.Received}
	if u.InUse {
		old := l.holder(u.Token)
		revision.minExpiry = t.keptDeadline(old.extra, u)
		t.detachLease(old)
	} else {
		t.out.recordWaitTime(l.name, 0, Granted)
	}
	// The lease ID only marks the hold as a lease for readers. It grants nothing; see findLease.
	x := &holdExtra{
		isKey: true, leaseID: session.ID{15: 1}, ttl: u.TTL,
		value: slices.Clone(u.Value), metadata: slices.Clone(cmd.Metadata),
	}
	if cmd.isGuarded() {
		x.revision = &revision
	}
	h := l.holder(t.grant(c, cmd.Guard.Owner, Exclusive, []*lock{l}, x).Token)
	t.holds.countKey(h, 1)
	t.moveKeyDeadline(x, max(t.keyDeadline(u, cmd), x.keyRevision().minExpiry))
}

// keyDeadline returns the cluster time at which the TTL of u and the margin of cmd end.
func (t *Table) keyDeadline(u *KeyUpdate, cmd *UpdateKeys) time.Duration {
	return addSaturating(addSaturating(t.clock, u.TTL), cmd.Guard.Margin)
}

// keptDeadline returns the end of the TTL of u, plus the rest of the key's current margin. The
// reply to the previous write may still be in flight, and the sender of u cannot see that margin.
func (t *Table) keptDeadline(x *holdExtra, u *KeyUpdate) time.Duration {
	deadline := addSaturating(t.clock, u.TTL)
	if x.ttl != Forever {
		deadline = addSaturating(deadline, x.expiresAt-t.clock-x.keyLeft(t.clock))
	}
	if deadline == x.expiresAt { // an unguarded command detects a renewal only by its deadline
		deadline = addSaturating(deadline, 1)
	}
	return deadline
}

func (t *Table) moveKeyDeadline(x *holdExtra, at time.Duration) {
	x.expiresAt = at
	t.deadlines.move(x.deadline, at)
}

func (t *Table) renewKey(h *hold, u *KeyUpdate, cmd *UpdateKeys) {
	x := h.extra
	if t.renewalSetsKeyRevision() {
		r := keyRevision{id: t.entry.index, acquiredAt: x.keyRevision().acquiredAt}
		if cmd.isGuarded() {
			r.id, r.minExpiry = cmd.Guard.Revision, t.keptDeadline(x, u)
		}
		x.revision = &r
	}
	x.ttl = u.TTL
	t.moveKeyDeadline(x, max(t.keyDeadline(u, cmd), x.keyRevision().minExpiry))
	if bytes.Equal(x.value, u.Value) {
		t.touch(h)
		return
	}
	t.setHoldValue(h, u.Value)
}

// adjustKey applies a KeyConfirm, KeyExtend or KeyTrim.
func (t *Table) adjustKey(h *hold, u *KeyUpdate, cmd *UpdateKeys) {
	x := h.extra
	if x.excludes(cmd.For) {
		return // another account may confirm a key, but must not disturb its holder
	}
	r := x.keyRevision()
	switch u.Action {
	case KeyConfirm:
		r.id, r.minExpiry = cmd.Guard.Revision, x.expiresAt
	case KeyExtend:
		until := t.keyDeadline(u, cmd)
		if r.id != u.Revision {
			r.minExpiry = max(r.minExpiry, until)
		}
		t.moveKeyDeadline(x, max(x.expiresAt, until))
	default:
		needed := max(addSaturating(t.clock, x.ttl), r.minExpiry)
		t.moveKeyDeadline(x, min(x.expiresAt, needed))
	}
	x.revision = &r
	t.touch(h)
}

// keyRevision returns the revision of a key, or the zero value if it has none.
func (x *holdExtra) keyRevision() keyRevision {
	if x.revision == nil {
		return keyRevision{}
	}
	return *x.revision
}
