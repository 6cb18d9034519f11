package locktable

import (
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
//   - NotHeld: a lock is not in the expected state, or the command has missed its guard's deadline.
//   - WrongKind: a hold is not a key.
//   - Held: a key belongs to another account.
//   - BeingBroken: a break or a restore prevents the renewal or replacement of a key.
//   - Embargo, HoldQuota or TooManyHolds: as for [Acquire].
type UpdateKeys struct {
	Header
	Request
	Keys []KeyUpdate
	// Metadata describes the holder of the keys that the command puts.
	Metadata []byte

	// Guard requires cluster version 7. A guarded command that only checks, confirms and deletes
	// keys may have a zero Request. A retry of such a command returns NotHeld.
	Guard KeyGuard
	// Received is the leader's uptime when it received a guarded command; see [SetReceived].
	Received time.Duration
}

// KeyGuard keeps an [UpdateKeys] command from taking effect late.
type KeyGuard = locktypes.KeyGuard

// KeyUpdate is the expected state of one lock, and the change to make to its key.
type KeyUpdate struct {
	Name string
	// InUse is whether the lock is expected to be in use.
	InUse bool
	// Token is the token of a valid hold that the lock is expected to have, or 0 for any state in
	// which the lock is in use without a valid key.
	Token uint64
	// Deadline is the cluster time at which that hold is expected to expire, or 0 for any time. A
	// KeyRenew can shorten a key only with a Deadline or a guard. A delayed request therefore
	// cannot undo a later renewal.
	Deadline time.Duration

	Action KeyAction
	// TTL is the lifetime for KeyPut, KeyRenew and KeyExtend: from 1 ms to MaxLeaseTTL, or Forever.
	TTL time.Duration
	// Value is the value for KeyPut and KeyRenew, at most 2 KiB long.
	Value []byte

	// Revision is the expected revision of the key. It applies only to a guarded command.
	Revision uint64
}

// KeyAction is the change that [UpdateKeys] makes to one key.
type KeyAction = locktypes.KeyAction

// Key actions.
const (
	KeyCheck  = locktypes.KeyCheck  // no change
	KeyPut    = locktypes.KeyPut    // create or replace the key, with a new token
	KeyRenew  = locktypes.KeyRenew  // set the value and TTL, and keep the token
	KeyDelete = locktypes.KeyDelete // release the key

	// The remaining actions require a guard.
	KeyConfirm = locktypes.KeyConfirm // set only the revision
	KeyExtend  = locktypes.KeyExtend  // make the key last for at least the TTL
	KeyTrim    = locktypes.KeyTrim    // remove the unused part of the margin
)

const (
	kindUpdateKeys  kind = 24
	kindGuardedKeys kind = 26
)

func (c *UpdateKeys) kind() kind {
	if c.isGuarded() {
		return kindGuardedKeys
	}
	return kindUpdateKeys
}

func (c *UpdateKeys) isGuarded() bool { return c.Guard != KeyGuard{} }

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
		switch u := &c.Keys[i]; u.Action {
		case KeyCheck, KeyDelete:
		case KeyConfirm, KeyExtend, KeyTrim:
			if c.isGuarded() { // otherwise the action is invalid
				n += locktypes.MaxKeyValueLen + locktypes.MaxKeyMetadataLen
			}
		case KeyPut, KeyRenew:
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
	b = session.AppendBytes(b, c.Metadata)
	if !c.isGuarded() {
		return b
	}
	for i := range c.Keys {
		b = binary.AppendUvarint(b, c.Keys[i].Revision)
	}
	g := &c.Guard
	b = session.AppendDuration(binary.AppendUvarint(b, g.Term), g.NotAfter)
	b = session.AppendDuration(binary.AppendUvarint(b, g.Revision), g.Margin)
	return binary.BigEndian.AppendUint64(binary.AppendUvarint(b, g.Owner), uint64(c.Received))
}

// SetReceived sets [UpdateKeys.Received] in place, in a command that [DecodeGuarded] accepts. The
// leader also proposes a late command, because an earlier copy may have a stored reply.
func SetReceived(command []byte, uptime time.Duration) {
	binary.BigEndian.PutUint64(command[len(command)-8:], uint64(uptime))
}

// IsLate reports whether the command has a guard, and misses its deadline in the given term.
func (c *UpdateKeys) IsLate(term uint64) bool {
	return c.isGuarded() && (c.Guard.Term != term || c.Received > c.Guard.NotAfter)
}

// guardedKeys decodes an UpdateKeys of kindGuardedKeys.
type guardedKeys struct{ *UpdateKeys }

func (c guardedKeys) read(r *reader) {
	c.UpdateKeys.read(r)
	for i := range c.Keys {
		c.Keys[i].Revision = r.Uint64()
	}
	// A term of at least 1 keeps the decoded command guarded.
	c.Guard = KeyGuard{
		Term: max(r.Uint64(), 1), NotAfter: r.Duration(), Revision: r.Uint64(), Margin: r.Duration(), Owner: r.Uint64(),
	}
	var received [8]byte
	r.Fixed(received[:])
	c.Received = time.Duration(min(binary.BigEndian.Uint64(received[:]), uint64(Forever)))
}

func (c *UpdateKeys) read(r *reader) {
	r.request(&c.Request)
	c.Keys = c.Keys[:0]
	for range r.Uint(MaxNames) {
		c.Keys = append(c.Keys, KeyUpdate{
			Name: r.name(), InUse: r.Bool(), Token: r.Uint64(), Deadline: r.Duration(),
			Action: KeyAction(r.Byte()), TTL: r.Duration(), Value: r.bytes(),
		})
	}
	c.Metadata = r.bytes()
}

func (c *UpdateKeys) validate(uint64) error {
	inSession := func(u KeyUpdate) bool { return u.Action.NeedsSession() }
	needsSession := !c.isGuarded() || slices.ContainsFunc(c.Keys, inSession)
	switch {
	case c.isGuarded() && (c.Guard.Term == 0 || c.Guard.Revision == 0):
		return errors.New("guard: term and revision must not be 0")
	case c.Guard.Margin > MaxLeaseTTL:
		return fmt.Errorf("guard.margin: %v exceeds the maximum of %v", c.Guard.Margin, MaxLeaseTTL)
	case c.Seq == 0 && needsSession:
		return errors.New("request.seq: must not be 0; sequence numbers start at 1")
	case len(c.Keys) == 0:
		return errors.New("keys: at least one key is required")
	}
	for i := range c.Keys {
		u := &c.Keys[i]
		if err := u.validate(c.isGuarded()); err != nil {
			return fmt.Errorf("keys[%d].%w", i, err)
		}
		if slices.ContainsFunc(c.Keys[:i], func(earlier KeyUpdate) bool { return earlier.Name == u.Name }) {
			return fmt.Errorf("keys[%d].name: duplicate name %q", i, u.Name)
		}
	}
	return validateLen("metadata", len(c.Metadata), locktypes.MaxKeyMetadataLen)
}

func (u *KeyUpdate) validate(isGuarded bool) error {
	if err := locktypes.ValidateName(u.Name); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	writes := u.Action == KeyPut || u.Action == KeyRenew || u.Action == KeyExtend
	switch {
	case u.Action > KeyTrim && isGuarded:
		return fmt.Errorf("action: %d is not between 0 and %d", u.Action, KeyTrim)
	case u.Revision != 0 && !isGuarded:
		return errors.New("revision: requires a guard")
	case u.Action == KeyExtend && len(u.Value) > 0:
		return errors.New("value: must be empty to extend a key")
	case u.Action > KeyDelete && !isGuarded:
		return fmt.Errorf("action: %d is not 0 (check), 1 (put), 2 (renew) or 3 (delete)", u.Action)
	case u.Token != 0 && !u.InUse:
		return errors.New("token: must be 0 unless in_use is set")
	case u.Token == 0 && (u.Deadline != 0 || (u.Action != KeyCheck && (u.InUse || u.Action != KeyPut))):
		return errors.New("token: required to check a deadline or to change an existing key")
	case writes && u.TTL != Forever && (u.TTL < locktypes.MinKeyTTL || u.TTL > MaxLeaseTTL):
		return fmt.Errorf("ttl: %v is not between %v and %v", u.TTL, locktypes.MinKeyTTL, MaxLeaseTTL)
	case !writes && (u.TTL != 0 || len(u.Value) > 0):
		return fmt.Errorf("action: %v takes no TTL or value", u.Action)
	}
	return validateLen("value", len(u.Value), locktypes.MaxKeyValueLen)
}
