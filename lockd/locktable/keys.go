package locktable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// UpdateKeys atomically checks the state of up to [MaxNames] locks and changes their keys. It
// requires cluster version 6.
//
// A key is an exclusive lease on one lock. A gateway holds it for a client whose protocol has no
// place for a lease ID, so a key is identified by its token alone. Only UpdateKeys and [Break]
// change a key, and UpdateKeys changes no other kind of hold.
//
// If the reply is OK, Token is the token of the first KeyPut, and later ones have consecutive
// tokens. Any other reply means that nothing changed:
//
//   - NotHeld: a lock is not in the expected state.
//   - WrongKind: a hold is not a key.
//   - Held: a key belongs to another account.
//   - BeingBroken: a break prevents the renewal or replacement of a key.
//   - Embargo, HoldQuota or TooManyHolds: as for [Acquire].
type UpdateKeys struct {
	Header
	Request
	Keys []KeyUpdate
	// Metadata describes the holder of the keys that the command puts.
	Metadata []byte
}

// KeyUpdate is the expected state of one lock, and the change to make to its key.
type KeyUpdate struct {
	Name string
	// InUse is whether the lock is expected to be in use.
	InUse bool
	// Token is the token of a valid hold that the lock is expected to have, or 0 for any state in
	// which the lock is in use without a valid key.
	Token uint64
	// Deadline is the cluster time at which that hold is expected to expire, or 0 for any time. A
	// KeyRenew can shorten a key only if Deadline is set. A delayed request therefore cannot undo a
	// later renewal.
	Deadline time.Duration

	Action KeyAction
	// TTL is the lifetime for KeyPut and KeyRenew: from 1 ms to MaxLeaseTTL, or Forever.
	TTL time.Duration
	// Value is the value for KeyPut and KeyRenew, at most 2 KiB long.
	Value []byte
}

// KeyAction is the change that [UpdateKeys] makes to one key.
type KeyAction = locktypes.KeyAction

// Key actions.
const (
	KeyCheck  = locktypes.KeyCheck  // no change
	KeyPut    = locktypes.KeyPut    // create or replace the key, with a new token
	KeyRenew  = locktypes.KeyRenew  // set the value and TTL, and keep the token
	KeyDelete = locktypes.KeyDelete // release the key
)

const kindUpdateKeys kind = 24

func (*UpdateKeys) kind() kind             { return kindUpdateKeys }
func (c *UpdateKeys) apply(t *Table) Reply { return t.updateKeys(c) }

// HasPut reports whether the command creates or replaces a key.
func (c *UpdateKeys) HasPut() bool {
	return slices.ContainsFunc(c.Keys, func(u KeyUpdate) bool { return u.Action == KeyPut })
}

// payloadSize returns an upper bound for the values and metadata that the command writes. They can
// exceed the margin that byteBudget leaves for a command, so the earlier phases of the entry get a
// smaller budget.
func (c *UpdateKeys) payloadSize() (n int) {
	for i := range c.Keys {
		if u := &c.Keys[i]; u.Action == KeyPut || u.Action == KeyRenew {
			// A renewal rewrites the stored metadata.
			n += min(len(u.Value), locktypes.MaxKeyValueLen) + locktypes.MaxKeyMetadataLen
		}
	}
	return n
}

func (c *UpdateKeys) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(appendRequest(b, &c.Request), uint64(len(c.Keys)))
	for i := range c.Keys {
		u := &c.Keys[i]
		b = session.AppendBool(session.AppendBytes(b, u.Name), u.InUse)
		b = session.AppendDuration(binary.AppendUvarint(b, u.Token), u.Deadline)
		b = session.AppendBytes(session.AppendDuration(append(b, byte(u.Action)), u.TTL), u.Value)
	}
	return session.AppendBytes(b, c.Metadata)
}

func (c *UpdateKeys) read(r *reader) {
	r.request(&c.Request)
	for range r.Uint(MaxNames) {
		c.Keys = append(c.Keys, KeyUpdate{
			Name: r.name(), InUse: r.Bool(), Token: r.Uint64(), Deadline: r.Duration(),
			Action: KeyAction(r.Byte()), TTL: r.Duration(), Value: r.bytes(),
		})
	}
	c.Metadata = r.bytes()
}

func (c *UpdateKeys) validate(uint64) error {
	switch {
	case c.Seq == 0:
		return errors.New("request.seq: must not be 0; sequence numbers start at 1")
	case len(c.Keys) == 0:
		return errors.New("keys: at least one key is required")
	}
	for i := range c.Keys {
		u := &c.Keys[i]
		if err := u.validate(); err != nil {
			return fmt.Errorf("keys[%d].%w", i, err)
		}
		if slices.ContainsFunc(c.Keys[:i], func(earlier KeyUpdate) bool { return earlier.Name == u.Name }) {
			return fmt.Errorf("keys[%d].name: duplicate name %q", i, u.Name)
		}
	}
	return validateLen("metadata", len(c.Metadata), locktypes.MaxKeyMetadataLen)
}

func (u *KeyUpdate) validate() error {
	if err := locktypes.ValidateName(u.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	writes := u.Action == KeyPut || u.Action == KeyRenew
	switch {
	case u.Action > KeyDelete:
		return fmt.Errorf("action: %d is not 0 (check), 1 (put), 2 (renew) or 3 (delete)", u.Action)
	case u.Token != 0 && !u.InUse:
		return errors.New("token: must be 0 unless in_use is set")
	case u.Token == 0 && (u.Deadline != 0 || u.Action != KeyCheck && (u.InUse || u.Action != KeyPut)):
		return errors.New("token: required to check a deadline or to change an existing key")
	case writes && u.TTL != Forever && (u.TTL < locktypes.MinKeyTTL || u.TTL > MaxLeaseTTL):
		return fmt.Errorf("ttl: %v is not between %v and %v", u.TTL, locktypes.MinKeyTTL, MaxLeaseTTL)
	case !writes && (u.TTL != 0 || len(u.Value) > 0):
		return fmt.Errorf("action: %v takes no TTL or value", u.Action)
	}
	return validateLen("value", len(u.Value), locktypes.MaxKeyValueLen)
}

func (t *Table) updateKeys(cmd *UpdateKeys) Reply {
	names := make([]string, len(cmd.Keys))
	for i := range cmd.Keys {
		names[i] = cmd.Keys[i].Name
	}
	c, reply, isNew := t.startRequest(&cmd.Request, t.requestFingerprint(kindUpdateKeys, 0, names...))
	if !isNew {
		return reply
	}
	if !t.assignAccount(c, cmd.For) {
		return t.saveReply(c, cmd.Seq, Reply{Code: HoldQuota})
	}
	t.findLocks(names)
	if code := t.checkKeys(c, cmd); code != OK {
		return t.saveReply(c, cmd.Seq, Reply{Code: code})
	}
	reply = Reply{Code: OK}
	if cmd.HasPut() {
		reply.Token = t.lastToken + 1
	}
	for i, l := range t.requestedLocks {
		switch u := &cmd.Keys[i]; u.Action {
		case KeyCheck:
		case KeyPut:
			t.putKey(c, u, cmd.Metadata)
		case KeyRenew:
			t.renewKey(l.holder(u.Token), u)
		case KeyDelete:
			t.endHold(l.holder(u.Token), Released, t.clock)
		}
	}
	t.reservedBytes = 0
	t.processFreed() // last, so that no waiter takes a token between those of two keys
	return t.saveReply(c, cmd.Seq, reply)
}

// checkKeys returns OK if every update of cmd can be applied to the locks in t.requestedLocks.
func (t *Table) checkKeys(c *clientSession, cmd *UpdateKeys) Code {
	// All conditions are checked first, because the sender may have guessed the state. A different
	// rejection could be the result of a wrong guess.
	for i, l := range t.requestedLocks {
		if !t.isExpected(l, &cmd.Keys[i]) {
			return NotHeld
		}
	}
	added := 0
	for i, l := range t.requestedLocks {
		u := &cmd.Keys[i]
		switch {
		case u.Action == KeyCheck:
		case u.Action == KeyPut && t.clock < t.embargoEnd:
			return Embargo
		case !u.InUse:
			added++
		default:
			h := l.holder(u.Token)
			if code := t.checkKeyChange(h, u, cmd.For); code != OK {
				return code
			}
			if u.Action == KeyPut && cmd.For != nil && h.extra.account == nil {
				added++ // the new key belongs to the caller's account
			}
		}
	}
	switch account := c.Held.account; {
	case added == 0:
	case c.Held.holds+c.Held.waiters+c.Held.leases+added > MaxSessionHolds:
		return TooManyHolds
	case cmd.For != nil && cmd.For.Holds > 0 && account.Holds+account.Waits+added > int(cmd.For.Holds):
		return HoldQuota
	}
	return OK
}

// isExpected reports whether l, which may be nil, is in the state that u expects. A lock that
// contains only obsolete records matches no state until they have been removed.
func (t *Table) isExpected(l *lock, u *KeyUpdate) bool {
	switch {
	case l == nil || !u.InUse:
		return l == nil && !u.InUse
	case u.Token == 0:
		return t.inUse(l) && !t.hasValidKey(l)
	}
	h := l.holder(u.Token)
	return h != nil && t.isValid(h) && (u.Deadline == 0 || u.Deadline == h.extras().expiresAt)
}

// hasValidKey reports whether a key holds l. A key is exclusive, so it would be the only holder.
func (t *Table) hasValidKey(l *lock) bool {
	token := t.newestHolder(l)
	return token != 0 && l.holder(token).extras().isKey
}

// checkKeyChange returns OK if the caller, which may be nil, may apply u to the valid hold h.
func (t *Table) checkKeyChange(h *hold, u *KeyUpdate, caller *Account) Code {
	x := h.extras()
	switch {
	case !x.isKey:
		return WrongKind
	case caller != nil && x.account != nil && x.account.Name != caller.Name:
		return Held
	case u.Action == KeyPut && h.details().breakMark != nil,
		u.Action == KeyRenew && t.renewalExceedsGrace(h, u.TTL):
		return BeingBroken
	case u.Action == KeyRenew && u.Deadline == 0 && addSaturating(t.clock, u.TTL) < x.expiresAt:
		return NotHeld
	}
	return OK
}

// putKey creates a key. If u replaces a key, the new one bypasses the queue, because the lock is
// never free.
func (t *Table) putKey(c *clientSession, u *KeyUpdate, metadata []byte) {
	l := t.getOrCreateLock(u.Name, 0)
	if u.InUse {
		t.detachLease(l.holder(u.Token))
	} else {
		t.recordWaitTime(l.name, 0, Granted)
	}
	// The lease ID only marks the hold as a lease for readers. It grants nothing; see findLease.
	x := &holdExtra{
		isKey: true, leaseID: session.ID{15: 1}, ttl: u.TTL,
		value: slices.Clone(u.Value), metadata: slices.Clone(metadata),
	}
	t.grant(c, 0, Exclusive, []*lock{l}, x)
}

func (t *Table) renewKey(h *hold, u *KeyUpdate) {
	x := h.extra
	x.ttl, x.expiresAt = u.TTL, addSaturating(t.clock, u.TTL)
	t.deadlines.move(x.deadline, x.expiresAt)
	if bytes.Equal(x.value, u.Value) {
		t.touch(h)
		return
	}
	t.setHoldValue(h, u.Value)
}
